use async_trait::async_trait;
use onrush_catalog::{CatalogStore as _, Command};
use onrush_runtime::{CommandIo, CommandResult, Inspection, PrepareError, Prepared, Runtime};
use onrush_types::{ArtifactRef, Digest, FunctionName, NodeId, RequestId};
use tokio::sync::mpsc;

use super::*;
use crate::{
    ApiDependencies, Config,
    operations::{CommandJob, CommandPeers},
    testing::{bench, commit},
};

type Trial = Result<TrialReport, TrialDeclined>;

/// The runtime of a node that lacks the program's interpreter.
struct NoInterpreter;

#[async_trait]
impl Runtime for NoInterpreter {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Process
    }

    async fn inspect(&self, _path: PathBuf) -> Result<Inspection, PrepareError> {
        unreachable!("programs are not inspected")
    }

    async fn prepare(&self, _artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        Err(PrepareError::Unfit("no interpreter".to_owned()))
    }
}

/// The results of the nodes from 2 on.
struct Workers(Vec<Trial>);

#[async_trait]
impl CommandPeers for Workers {
    async fn run(&self, _node: NodeId, _job: &CommandJob, _io: &mut CommandIo) -> CommandResult {
        unreachable!("there is no command")
    }

    async fn try_start(&self, node: NodeId, _job: &TrialJob) -> Trial {
        self.0[usize::try_from(node.0).unwrap() - 2].clone()
    }
}

/// Deploys a program through node 1, which has these roles. Returns the warnings.
async fn deploy_through(roles: &str, workers: Vec<Trial>) -> Result<Vec<String>, ApiError> {
    let bench = bench();
    let peer = |number| format!("10.0.0.{number}:7071");
    commit(&bench, Command::UpdateNode { node: NodeId(1), peer: peer(1), roles: roles.parse().unwrap() }).await;
    for number in 2..workers.len() + 2 {
        let name = format!("node-{number}").parse().unwrap();
        let roles = "worker".parse().unwrap();
        commit(&bench, Command::AllocateNode { name, peer: peer(number), roles, token: None }).await;
    }
    let parts = ApiDependencies {
        runtimes: vec![Arc::new(NoInterpreter)],
        command_peers: Some(Arc::new(Workers(workers))),
        ..ApiDependencies::clone(&bench.api.deps)
    };

    let name = FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap());
    let spec = FunctionSpec::new(RuntimeKind::Process, bench.artifacts.add(b"package"));
    let request = DeployRequest { name, spec, expected: None, is_engine_named: false, request: RequestId::new() };
    let (sender, mut steps) = mpsc::channel(64);
    let deployed = Api::new(Config::default(), parts).deploy(request, Progress::new(sender)).await;
    assert_eq!(bench.store.watch().borrow().functions.len(), usize::from(deployed.is_ok()));
    let warnings = std::iter::from_fn(|| steps.try_recv().ok()).filter(|step| step.step == WARNING_STEP);
    deployed.map(|_| warnings.map(|step| step.detail).collect())
}

fn exited() -> TrialReport {
    let failure = Some(CodedError::new(Code::BadRequest, "it has exited"));
    TrialReport { failure, output: vec!["no database".to_owned()], warnings: Vec::new() }
}

#[tokio::test]
async fn a_program_that_fails_on_two_workers_is_refused_through_any_node() {
    let behind = Err(TrialDeclined::Unavailable("no quorum".to_owned()));
    let workers = vec![behind, Ok(exited()), Ok(exited()), Ok(TrialReport::default())];
    let refusal = deploy_through("gateway,control", workers).await.unwrap_err();
    assert_eq!(refusal.message, "it has exited (tried on node node-3 and on node node-4); it wrote:\n  no database");
}

#[tokio::test]
async fn a_program_that_starts_on_the_second_worker_is_deployed_with_a_warning() {
    let warnings = deploy_through("worker,control", vec![Ok(TrialReport::default())]).await.unwrap();
    assert_eq!(warnings, ["it does not start on node node-1: no interpreter"]);
    assert_eq!(deploy_through("control", vec![Ok(TrialReport::default())]).await, Ok(Vec::new()));
}

#[tokio::test]
async fn a_program_is_not_deployed_untried_while_a_worker_could_try_it_later() {
    let behind = Err(TrialDeclined::Unavailable("no quorum".to_owned()));
    assert_eq!(deploy_through("control", vec![behind]).await.unwrap_err().code, Code::Unavailable);
    for workers in [vec![], vec![Err(TrialDeclined::Unsupported)]] {
        let checked_here = deploy_through("control", workers).await.unwrap_err();
        assert_eq!(checked_here.message, "no interpreter");
    }
}

#[test]
fn a_script_with_a_syntax_error_gets_the_remedy_for_typescript() {
    let spec = FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([1; 32]), size: 1 });
    let refusal = explain(&spec, &CodedError::new(Code::BadRequest, "SyntaxError: expecting ','"), "", &[]);
    assert!(refusal.message.contains("TypeScript"), "{refusal}");
}

#[tokio::test]
async fn a_package_with_credentials_has_a_warning() {
    let package = tempfile::NamedTempFile::new().unwrap();
    let mut zip = zip::ZipWriter::new(package.as_file());
    for name in ["bootstrap", ".env"] {
        zip.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
    }
    zip.finish().unwrap();

    let (sender, mut steps) = mpsc::channel(1);
    warn_of_credentials(package.path().to_owned(), &Progress::new(sender)).await;
    assert!(steps.try_recv().unwrap().detail.contains("download: .env. "));
}
