//! Programs in sandboxes, and their output.

use std::{path::Path, process::Stdio};

use onrush_sandbox::{Config, Confinement, Isolation, RunningProgram, Sandbox, SandboxFiles};
use onrush_tests::skip;
use onrush_types::{ArtifactRef, Digest, FunctionSpec, IsolationLayer, RuntimeKind};
use tokio::{io::AsyncReadExt, process::Command};

pub(crate) const INIT: &str = env!("CARGO_BIN_EXE_onrush-confine");

/// A function with 64 MiB of memory.
pub(crate) fn function_spec() -> FunctionSpec {
    let mut spec = FunctionSpec::new(RuntimeKind::Process, ArtifactRef { digest: Digest([7; 32]), size: 1 });
    spec.limits.memory = 64 << 20;
    spec
}

pub(crate) struct Bench {
    pub(crate) sandbox: Sandbox,
    pub(crate) confinement: Confinement,
    /// Contains a package and, beside it, a file of the node.
    pub(crate) folder: tempfile::TempDir,
}

/// The output of a program, and its exit code.
pub(crate) struct ProgramOutput {
    pub(crate) text: String,
    pub(crate) code: Option<i32>,
}

impl Bench {
    /// None if this host does not support namespaces. The tests of refusals run on every host.
    pub(crate) async fn new(change_config: impl FnOnce(&mut Config)) -> Option<Self> {
        let mut config = Config { processes: 40, tmp_bytes: 8 << 20, ..Config::default() };
        change_config(&mut config);
        let confinement = Confinement::probe(Isolation::Available, config, INIT.into()).await;
        for missing in confinement.missing_layers() {
            eprintln!("this host lacks {missing}");
        }
        if confinement.refusal_reasons().contains(&IsolationLayer::Namespaces) {
            skip::no_sandbox("this host does not support namespaces; `./x isolation` tests them");
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        let package = folder.path().join("package");
        std::fs::create_dir(&package).unwrap();
        std::fs::write(package.join("file"), "of the package").unwrap();
        std::fs::write(folder.path().join("secret"), "of the node").unwrap();
        let files = SandboxFiles { package: Some(&package), ..SandboxFiles::default() };
        let sandbox = confinement.create_sandbox(&function_spec(), files, folder.path()).unwrap();
        Some(Self { sandbox, confinement, folder })
    }

    /// Whether this host has the layer. If not, the test is recorded as skipped.
    pub(crate) fn has(&self, layer: IsolationLayer) -> bool {
        let is_missing = self.confinement.missing_layers().iter().any(|missing| missing.layer == layer);
        if is_missing {
            skip::unsupported(&format!("ran without {}, which `./x isolation` tests", layer.name()));
        }
        !is_missing
    }

    pub(crate) async fn start(
        &self,
        program: &str,
        arguments: &[&str],
        is_server: bool,
    ) -> Result<RunningProgram, String> {
        let mut command = Command::new(program);
        command.args(arguments).env_clear().env("PATH", "/usr/bin:/bin:/usr/sbin:/sbin").env("LC_ALL", "C");
        command.current_dir(self.sandbox.task_root(Path::new("/"))).stdout(Stdio::piped()).stderr(Stdio::piped());
        self.sandbox.prepare_launch().await?.start(command, is_server).await
    }

    /// Runs a shell script. The output includes errors.
    pub(crate) async fn run(&self, script: &str) -> ProgramOutput {
        let script = format!("exec 2>&1\n{script}");
        let mut program = self.start("/bin/bash", &["-c", &script], false).await.unwrap();
        let mut text = String::new();
        program.child.stdout.take().unwrap().read_to_string(&mut text).await.unwrap();
        let status = program.child.wait().await.unwrap();
        ProgramOutput { text, code: status.code() }
    }

    /// The output of a script that succeeds.
    pub(crate) async fn output_of(&self, script: &str) -> String {
        let ProgramOutput { text, code } = self.run(script).await;
        assert_eq!(code, Some(0), "{text}");
        text
    }
}
