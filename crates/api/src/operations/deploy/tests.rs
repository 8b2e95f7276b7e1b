use std::sync::atomic::Ordering;

use futures::FutureExt as _;
use onrush_catalog::CatalogStore as _;
use onrush_types::{ArtifactRef, NodeId, VersionNumber};
use tokio::sync::mpsc;

use super::{trial::report_preparation, *};
use crate::testing::{Bench, bench};

fn request_for(artifact: ArtifactRef) -> DeployRequest {
    DeployRequest {
        name: FunctionName::new("default".parse().unwrap(), "hello".parse().unwrap()),
        spec: FunctionSpec::new(RuntimeKind::Wasm, artifact),
        expected: None,
        is_engine_named: false,
        request: RequestId::new(),
    }
}

async fn deploy(bench: &Bench, request: DeployRequest) -> Result<Deployed, ApiError> {
    bench.api.deploy(request, Progress::default()).await
}

/// The message of a refused deploy, which must not change the catalog.
async fn refused(bench: &Bench, request: DeployRequest, code: Code) -> String {
    let before = bench.store.watch().borrow().revision;
    let error = deploy(bench, request).await.unwrap_err();
    assert_eq!(error.code, code, "{error}");
    assert_eq!(bench.store.watch().borrow().revision, before, "a refusal changed the catalog");
    error.message
}

#[tokio::test]
async fn a_deploy_reports_its_steps_in_order_and_returns_the_new_version() {
    let bench = bench();
    bench.control.behind.lock().unwrap().extend([NodeId(1), NodeId(9)]);
    let (steps, mut listener) = mpsc::channel(16);
    let request = request_for(bench.artifacts.add(b"component"));
    let digest = request.spec.artifact.digest;
    let done = bench.api.deploy(request, Progress::new(steps)).await.unwrap();
    let mut seen = Vec::new();
    while let Some(step) = listener.recv().await {
        seen.push(step.step);
    }
    assert_eq!(seen, ["inspecting", "compiling", "copying", "committing", "preparing"]);
    assert!(done.changed);
    assert_eq!(done.function.latest.number, VersionNumber(1));
    assert_eq!(done.function.latest.created_ms, 1_000);
    let missing: Vec<_> = done.not_ready.iter().map(|missing| missing.node.as_str()).collect();
    assert_eq!(missing, ["node-1", "9"], "nodes without a name are represented by their ids");
    assert_eq!(*bench.artifacts.secured.lock().unwrap(), [digest]);
}

#[test]
fn a_program_is_reported_as_unpacked_and_not_as_compiled() {
    let (steps, mut listener) = mpsc::channel(1);
    let artifact = onrush_types::ArtifactRef { digest: onrush_types::Digest([1; 32]), size: 1 };
    report_preparation(&Progress::new(steps), &FunctionSpec::new(RuntimeKind::Process, artifact), "a world".to_owned());
    assert_eq!(listener.try_recv().unwrap().step, "unpacking");
}

#[tokio::test]
async fn a_repeated_request_returns_the_first_outcome_without_compiling_again() {
    let bench = bench();
    let request = request_for(bench.artifacts.add(b"component"));
    let first = deploy(&bench, request.clone()).await.unwrap();
    let again = deploy(&bench, request).await.unwrap();
    assert_eq!((again.revision, again.changed), (first.revision, true));
    assert_eq!(bench.runtime.prepared(), 1);
    assert_eq!(again.function.versions.len(), 1);
}

#[tokio::test]
async fn the_same_spec_under_a_new_request_changes_nothing() {
    let bench = bench();
    let artifact = bench.artifacts.add(b"component");
    deploy(&bench, request_for(artifact)).await.unwrap();
    assert!(!deploy(&bench, request_for(artifact)).await.unwrap().changed);
}

#[tokio::test]
async fn a_request_id_of_another_change_is_a_conflict() {
    let bench = bench();
    let request = RequestId::new();
    bench.api.set_voters(3, request).await.unwrap();
    let request = DeployRequest { request, ..request_for(bench.artifacts.add(b"component")) };
    assert!(refused(&bench, request, Code::Conflict).await.contains("another change"));
}

#[tokio::test]
async fn functions_that_can_never_run_are_refused() {
    let bench = bench();
    let artifact = bench.artifacts.add(b"component");
    let mut process = request_for(artifact);
    process.spec.runtime = RuntimeKind::Process;
    bench.control.lacks.lock().unwrap().extend([IsolationLayer::Landlock, IsolationLayer::Cgroups]);
    let why = refused(&bench, process.clone(), Code::BadRequest).await;
    assert!(why.contains("the node node-1 lacks landlock") && why.contains("Delegate=yes"), "{why}");
    assert!(why.contains("--process-isolation available"), "{why}");
    bench.control.lacks.lock().unwrap().push(IsolationLayer::Namespaces);
    let why = refused(&bench, process.clone(), Code::BadRequest).await;
    assert!(why.contains("--process-isolation none") && !why.contains("available"), "{why}");
    let mut script = request_for(artifact);
    (script.spec.runtime, script.spec.engine) = (RuntimeKind::Js, onrush_types::ScriptEngine::V8);
    assert!(refused(&bench, script, Code::BadRequest).await.contains("engine: \"v8\" needs isolation"));
    bench.control.lacks.lock().unwrap().clear();
    assert!(refused(&bench, process, Code::Unavailable).await.contains("runs no process functions"));

    let mut secretive = request_for(artifact);
    secretive.spec.secrets.push("s3-key".to_owned());
    assert!(refused(&bench, secretive.clone(), Code::NotFound).await.contains("secrets"));
    secretive.spec.environment.insert("S3_KEY".to_owned(), "x".to_owned());
    assert!(refused(&bench, secretive, Code::BadRequest).await.contains("S3_KEY"));

    let mut greedy = request_for(artifact);
    greedy.spec.limits.memory = 1;
    assert!(refused(&bench, greedy, Code::BadRequest).await.contains("memory"));

    bench.runtime.refuse();
    assert_eq!(refused(&bench, request_for(artifact), Code::BadRequest).await, "not a component");
    assert!(bench.artifacts.secured.lock().unwrap().is_empty(), "copied before it was checked");
}

#[tokio::test]
async fn a_missing_artifact_is_refused_with_instructions() {
    let bench = bench();
    let missing = ArtifactRef { digest: onrush_types::Digest([1; 32]), size: 5 };
    assert!(refused(&bench, request_for(missing), Code::NotFound).await.contains("upload it first"));
    let unsized_one = ArtifactRef { size: 0, ..missing };
    assert!(refused(&bench, request_for(unsized_one), Code::NotFound).await.contains("say its size"));
}

#[tokio::test]
async fn a_missing_size_is_that_of_the_upload() {
    let bench = bench();
    let artifact = bench.artifacts.add(b"component");
    let done = deploy(&bench, request_for(ArtifactRef { size: 0, ..artifact })).await.unwrap();
    assert_eq!(done.function.latest.spec.artifact, artifact);
}

#[tokio::test]
async fn too_few_copies_stop_a_deploy() {
    let bench = bench();
    let artifact = bench.artifacts.add(b"component");
    bench.artifacts.insecure.store(true, Ordering::SeqCst);
    refused(&bench, request_for(artifact), Code::Unavailable).await;
}

#[tokio::test]
async fn an_outdated_revision_is_a_conflict_before_anything_is_compiled() {
    let bench = bench();
    let expected = Some(Revision(99));
    refused(&bench, DeployRequest { expected, ..request_for(bench.artifacts.add(b"component")) }, Code::Conflict).await;
    assert_eq!(bench.runtime.prepared(), 0);
}

#[tokio::test]
async fn without_a_quorum_a_deploy_is_unavailable_and_reads_go_on() {
    let bench = bench();
    deploy(&bench, request_for(bench.artifacts.add(b"one"))).await.unwrap();
    bench.store.set_down(true);
    refused(&bench, request_for(bench.artifacts.add(b"two")), Code::Unavailable).await;
    assert_eq!(bench.runtime.prepared(), 1, "compiled what could not be committed");
    assert_eq!(bench.api.list(None, false).await.unwrap().len(), 1);
    assert_eq!(bench.api.list(None, true).await.unwrap_err().code, Code::Unavailable);
}

#[tokio::test]
async fn only_a_node_without_isolation_warns_that_egress_is_not_enforced() {
    for (lacks_isolation, egress) in [(true, true), (true, false), (false, true)] {
        let bench = crate::testing::bench_with(crate::Config { lacks_isolation, ..crate::Config::default() });
        let mut request = request_for(bench.artifacts.add(b"package"));
        request.spec.runtime = RuntimeKind::Process;
        request.spec.egress.extend(egress.then(|| "https://example.com".to_owned()));
        let (sender, mut steps) = mpsc::channel(8);
        bench.api.deploy(request, Progress::new(sender)).await.expect_err("the fake has no runtime for programs");
        let has_warning = steps.try_recv().is_ok_and(|step| step.step == WARNING_STEP);
        assert_eq!(has_warning, lacks_isolation && egress);
    }
}

#[tokio::test]
async fn a_slow_reader_misses_no_warning_after_a_long_output() {
    let (sender, mut steps) = mpsc::channel(STEP_BUFFER);
    let progress = Progress::new(sender);
    let mut lines = 0;
    while tokio::task::unconstrained(progress.deliver("line", String::new())).now_or_never().is_some() {
        lines += 1;
    }
    progress.report(WARNING_STEP, "late");
    assert!((1..1_000).contains(&lines), "the output must wait for the reader: {lines}");
    assert_eq!(std::iter::from_fn(|| steps.try_recv().ok()).last().unwrap().detail, "late");
}
