use onrush_catalog::{CatalogStore as _, Grant, ReleaseContent, ReleaseRoute};
use onrush_types::{
    AliasTarget, ClusterVersion, FunctionName, FunctionSpec, Label, RouteName, RuntimeKind, SecretName, SecretValue,
    VersionNumber,
};

use super::*;
use crate::{
    access::as_platform,
    operations::{
        AliasName, AliasRequest, DeployRequest, Deployed, Progress, ReleaseOptions, ReleaseRequest, Released,
        RouteRequest, SecretRequest, TokenRequest,
    },
    parse::{self, RouteText},
    testing::{self, Bench, commit},
};

const LEVELS: [ClusterVersion; 2] = [ClusterVersion::OLDEST, ClusterVersion::NEWEST];

async fn bench_at(level: ClusterVersion) -> Bench {
    let bench = testing::bench();
    commit(&bench, Command::SetLevel { level, held: false }).await;
    bench
}

fn label(text: &str) -> Label {
    text.parse().unwrap()
}

fn web() -> FunctionName {
    FunctionName::new(label("shop"), label("web"))
}

fn spec(bench: &Bench, code: &'static str) -> FunctionSpec {
    FunctionSpec::new(RuntimeKind::Wasm, bench.artifacts.add(code.as_bytes()))
}

fn put(bench: &Bench, code: &'static str) -> Command {
    Command::PutFunction { name: web(), spec: spec(bench, code), expected: None }
}

fn remove() -> Command {
    Command::RemoveFunction { name: web(), with_routes: true }
}

fn route(path: &str, request: RequestId) -> RouteRequest {
    let name = RouteName::new(label("shop"), label("home"));
    let text = RouteText {
        host: None,
        path: path.to_owned(),
        methods: Vec::new(),
        function: "web".to_owned(),
        qualifier: String::new(),
        filters: Vec::new(),
    };
    RouteRequest { spec: parse::route_spec(&name, text).unwrap(), name, expected: None, request }
}

async fn deploy(bench: &Bench, code: &'static str, request: RequestId) -> Result<Deployed, ApiError> {
    let deploy =
        DeployRequest { name: web(), spec: spec(bench, code), expected: None, is_engine_named: false, request };
    bench.api.deploy(deploy, Progress::default()).await
}

/// Releases `web` with a route whose path is the code.
async fn release(bench: &Bench, code: &'static str, request: RequestId) -> Result<Released, ApiError> {
    let mut content = ReleaseContent { functions: [(label("web"), spec(bench, code))].into(), ..Default::default() };
    let home = ReleaseRoute { spec: route(&format!("/{code}"), request).spec, needs_idempotence: false };
    content.bindings.routes.insert(label("home"), home);
    let release = ReleaseRequest {
        namespace: label("shop"),
        app: Some(label("store")),
        content,
        named_engines: Default::default(),
        migrations: Default::default(),
        commit: String::new(),
        prune: false,
        expected: None,
        options: options(request),
    };
    bench.api.release(release, Progress::default()).await
}

fn options(request: RequestId) -> ReleaseOptions {
    ReleaseOptions { user: String::new(), is_dry_run: false, request }
}

fn revision(bench: &Bench) -> Revision {
    bench.store.watch().borrow().revision
}

/// Polls a change until it has its task, which has not run then.
async fn begin<F: Future>(bench: &Bench, change: F) -> std::pin::Pin<Box<F>> {
    let mut change = Box::pin(change);
    loop {
        assert!(futures::poll!(&mut change).is_pending(), "the change has ended without a task");
        if !bench.api.tasks.is_empty() {
            return change;
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_change_whose_client_has_gone_is_not_committed() {
    for kind in ["deploy", "release", "route", "remove"] {
        let bench = bench_at(ClusterVersion::NEWEST).await;
        commit(&bench, put(&bench, "one")).await;
        let before = revision(&bench);
        let id = RequestId::new();
        match kind {
            "deploy" => drop(begin(&bench, deploy(&bench, "two", id)).await),
            "release" => drop(begin(&bench, release(&bench, "two", id)).await),
            "route" => drop(begin(&bench, bench.api.set_route(route("/", id))).await),
            _ => drop(begin(&bench, bench.api.remove(web(), false, id)).await),
        }
        bench.api.drained().await;
        assert_eq!(revision(&bench), before, "{kind}");
    }
}

#[tokio::test]
async fn a_deploy_or_release_does_not_undo_what_has_happened_since_it_began() {
    for (level, is_release) in LEVELS.into_iter().flat_map(|level| [(level, false), (level, true)]) {
        for (meanwhile, is_accepted) in [("fix", false), ("remove", false), ("slow", true)] {
            let bench = bench_at(level).await;
            commit(&bench, put(&bench, "one")).await;
            let id = RequestId::new();
            let slow = async {
                if is_release {
                    release(&bench, "slow", id).await.map(drop)
                } else {
                    deploy(&bench, "slow", id).await.map(drop)
                }
            };
            let slow = begin(&bench, slow).await;
            commit(&bench, if meanwhile == "remove" { remove() } else { put(&bench, meanwhile) }).await;

            let outcome = slow.await.map_err(|error| (error.code, error.is_outdated()));
            let expected = if is_accepted { Ok(()) } else { Err((Code::Conflict, true)) };
            assert_eq!(outcome, expected, "level {level}, release: {is_release}, {meanwhile}");
        }
    }
}

#[tokio::test]
async fn a_repeated_deploy_returns_its_own_version() {
    for level in LEVELS {
        let bench = bench_at(level).await;
        let id = RequestId::new();
        let first = deploy(&bench, "one", id).await.unwrap();
        deploy(&bench, "two", RequestId::new()).await.unwrap();
        let again = deploy(&bench, "one", id).await.unwrap();
        assert_eq!(again.function.latest, first.function.latest, "the reply has the version of another deploy");
        assert_eq!(again.function.changed, first.revision);

        commit(&bench, remove()).await;
        let again = deploy(&bench, "one", id).await.map(|again| again.function).map_err(|error| error.code);
        assert_eq!(again, if level == ClusterVersion::NEWEST { Ok(first.function) } else { Err(Code::Conflict) });
        assert!(bench.store.watch().borrow().functions.is_empty());
    }
}

#[tokio::test]
async fn repeated_changes_of_aliases_and_routes_return_the_state_that_they_made() {
    let bench = bench_at(ClusterVersion::NEWEST).await;
    for code in ["one", "two", "three"] {
        commit(&bench, put(&bench, code)).await;
    }
    let name = AliasName { function: web(), alias: label("live") };
    let set = async |version, request| {
        let target = AliasTarget::at(VersionNumber(version));
        let alias = AliasRequest { name: name.clone(), target, annotations: None, expected: None, request };
        bench.api.set_alias(alias).await.unwrap().alias
    };
    let [set_id, rollback_id, route_id, remove_id] = [(); 4].map(|()| RequestId::new());
    set(1, RequestId::new()).await;
    let first_set = set(2, set_id).await;
    let first_rollback = bench.api.rollback(name.clone(), rollback_id).await.unwrap().alias;
    let first_route = bench.api.set_route(route("/a", route_id)).await.unwrap().route;
    set(3, RequestId::new()).await;
    bench.api.set_route(route("/b", RequestId::new())).await.unwrap();
    let removed = bench.api.remove(web(), true, remove_id).await.unwrap();

    assert_eq!(set(2, set_id).await, first_set);
    assert_eq!(bench.api.rollback(name.clone(), rollback_id).await.unwrap().alias, first_rollback);
    assert_eq!(bench.api.set_route(route("/a", route_id)).await.unwrap().route, first_route);
    assert_eq!((removed.1.len(), bench.api.remove(web(), true, remove_id).await.unwrap()), (1, removed));
}

#[tokio::test]
async fn a_repeated_release_or_rollback_has_its_first_reply() {
    let bench = bench_at(ClusterVersion::NEWEST).await;
    let [release_id, rollback_id] = [(); 2].map(|()| RequestId::new());
    let roll_back = async || {
        let app = onrush_catalog::AppName { namespace: label("shop"), name: label("store") };
        bench.api.roll_back_app(app, None, options(rollback_id), Progress::default()).await.unwrap()
    };
    let wire = |released: Released| crate::convert::release_done(&released);
    release(&bench, "one", RequestId::new()).await.unwrap();
    let released = wire(release(&bench, "two", release_id).await.unwrap());
    let rolled_back = wire(roll_back().await);
    assert_eq!((released.release, released.changed, rolled_back.restores), (2, true, Some(1)));

    release(&bench, "three", RequestId::new()).await.unwrap();
    assert_eq!(wire(release(&bench, "two", release_id).await.unwrap()), released);
    assert_eq!(wire(roll_back().await), rolled_back);
}

#[tokio::test]
async fn an_id_with_another_request_is_refused() {
    let bench = bench_at(ClusterVersion::NEWEST).await;
    let set_secret = async |value, request| {
        let name = SecretName::new(label("shop"), label("key"));
        bench.api.set_secret(SecretRequest { name, value: SecretValue::new(value).unwrap(), request }).await
    };
    let [deploy_id, secret_id] = [(); 2].map(|()| RequestId::new());
    deploy(&bench, "one", deploy_id).await.unwrap();
    let first = set_secret("old", secret_id).await;
    assert_eq!(set_secret("old", secret_id).await, first, "each encryption differs, but the request is the same");

    let before = revision(&bench);
    for refusal in [
        deploy(&bench, "two", deploy_id).await.err(),
        release(&bench, "one", deploy_id).await.err(),
        bench.api.remove(web(), false, deploy_id).await.err(),
        bench.api.set_route(route("/", deploy_id)).await.err(),
        bench.api.set_voters(3, deploy_id).await.err(),
        set_secret("old", deploy_id).await.err(),
        set_secret("new", secret_id).await.err(),
    ] {
        assert!(refusal.as_ref().is_some_and(|it| it.message.contains("another change")), "accepted: {refusal:?}");
    }
    assert_eq!(revision(&bench), before);
}

#[tokio::test]
async fn of_two_concurrent_requests_with_one_id_only_one_gets_the_text_of_a_token() {
    let bench = testing::private_bench();
    let request =
        TokenRequest { name: label("ci"), grant: Grant::Join(1), life: None, rate: None, request: RequestId::new() };
    let create = || as_platform(bench.api.create_token(request.clone()));
    let (one, other) = tokio::join!(create(), create());
    assert_ne!(one.is_ok(), other.is_ok());
    assert!(create().await.unwrap_err().message.contains("shown only once"));
}
