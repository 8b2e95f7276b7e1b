//! What a node reports if it cannot isolate programs. These tests run on every host.

use std::time::Duration;

use onrush_sandbox::{Config, Confinement, Isolation, Sandbox, SandboxError, SandboxFiles};
use onrush_types::IsolationLayer;

use super::bench::{INIT, function_spec};

/// Why the node refuses a program.
fn refusal(confinement: &Confinement) -> String {
    let folder = tempfile::tempdir().unwrap();
    match confinement.create_sandbox(&function_spec(), SandboxFiles::default(), folder.path()) {
        Err(SandboxError::Failed(why)) => why,
        Err(SandboxError::Unfit(why)) => panic!("the function is not at fault: {why}"),
        Ok(_) => panic!("not refused"),
    }
}

#[tokio::test]
async fn without_bubblewrap_programs_are_refused_with_instructions() {
    for isolation in [Isolation::Full, Isolation::Available] {
        let config = Config { bubblewrap: "/nowhere/bwrap".into(), ..Config::default() };
        let confinement = Confinement::probe(isolation, config, INIT.into()).await;
        assert!(confinement.refusal_reasons().contains(&IsolationLayer::Namespaces));
        let why = refusal(&confinement);
        assert!(why.contains("/nowhere/bwrap: No such file") && why.contains("apt-get install bubblewrap"), "{why}");
    }
}

#[tokio::test]
async fn probes_with_a_wrong_init_executable_time_out() {
    let start_timeout = Duration::from_millis(200);
    let config = Config { start_timeout, bubblewrap: "/nowhere/bwrap".into(), ..Config::default() };
    let confinement = Confinement::probe(Isolation::Full, config, "/usr/bin/yes".into()).await;
    for layer in [IsolationLayer::Namespaces, IsolationLayer::Seccomp, IsolationLayer::Landlock] {
        assert!(confinement.refusal_reasons().contains(&layer), "{layer}");
    }
}

#[tokio::test]
async fn full_isolation_requires_every_layer() {
    let confinement = Confinement::probe(Isolation::Full, Config::default(), INIT.into()).await;
    let missing: Vec<_> = confinement.missing_layers().iter().map(|missing| missing.layer).collect();
    assert_eq!(confinement.refusal_reasons(), missing);
    let why = if missing.is_empty() { String::new() } else { refusal(&confinement) };
    for layer in missing {
        assert!(why.contains(layer.how_to_enable()), "{layer}: {why}");
    }
}

#[tokio::test]
async fn egress_that_a_sandbox_cannot_provide_is_refused_unless_programs_are_not_isolated() {
    let available = Confinement::probe(Isolation::Available, Config::default(), INIT.into()).await;
    let mut spec = function_spec();
    spec.egress.push("postgres://*.example.com".to_owned());
    let folder = tempfile::tempdir().unwrap();
    for confinement in [available, Confinement::inspect_only(Isolation::Full)] {
        let refused = confinement.create_sandbox(&spec, SandboxFiles::default(), folder.path());
        assert!(matches!(&refused, Err(SandboxError::Unfit(why)) if why.contains("egress")));
    }
    let unconfined = Confinement::none().create_sandbox(&spec, SandboxFiles::default(), folder.path());
    assert!(matches!(unconfined, Ok(Sandbox::Unconfined)));
}
