use std::sync::atomic::Ordering;

use onrush_proto::{
    status_code,
    v1::{
        BackupRequest, CordonRequest, DeleteKeyRequest, DeployRequest, DescribeRequest, DescribeRouteRequest,
        DrainRequest, FunctionSpec, GetKeyRequest, InvokeRequest, ListFiltersRequest, ListKeysRequest, ListRequest,
        ListRoutesRequest, ListStoresRequest, LogsRequest, RemoveRequest, RemoveRouteRequest, Route, RouteFilter,
        SetKeyRequest, SetRouteRequest, StatusRequest, UploadHead, UploadRequest, cluster_client::ClusterClient,
        deploy_event::Event, functions_client::FunctionsClient, invocations_client::InvocationsClient,
        routes_client::RoutesClient, set_key_request::Condition, stores_client::StoresClient, upload_request::Part,
    },
};
use onrush_types::{Code, NodeId};
use tonic::{
    codec::CompressionEncoding,
    transport::{Channel, Endpoint},
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::{v1, v1alpha};

use crate::testing::{Bench, bench};

/// Serves on loopback and connects to it. The server stops with the test's runtime.
async fn connect(bench: &Bench) -> Channel {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let router = bench.api.router().unwrap();
    tokio::spawn(async move { axum::serve(listener, router).await });
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap()
}

fn part(part: Part) -> UploadRequest {
    UploadRequest { part: Some(part) }
}

async fn upload(functions: &mut FunctionsClient<Channel>, bytes: &'static [u8]) -> String {
    let head = part(Part::Head(UploadHead { digest: String::new(), size: bytes.len() as u64 }));
    let messages = [head, part(Part::Data(bytes.into()))];
    functions.upload(futures::stream::iter(messages)).await.unwrap().into_inner().digest
}

async fn deploy(functions: &mut FunctionsClient<Channel>, digest: String) -> Result<Vec<Event>, tonic::Status> {
    let spec = Some(FunctionSpec { digest, ..FunctionSpec::default() });
    let request = DeployRequest { name: "hello".to_owned(), spec, ..DeployRequest::default() };
    let mut events = functions.deploy(request).await?.into_inner();
    let mut seen = Vec::new();
    while let Some(event) = events.message().await? {
        seen.extend(event.event);
    }
    Ok(seen)
}

#[tokio::test]
async fn a_function_is_uploaded_deployed_listed_and_removed() {
    let bench = bench();
    let mut functions = FunctionsClient::new(connect(&bench).await);
    let digest = upload(&mut functions, b"component").await;
    let events = deploy(&mut functions, digest.clone()).await.unwrap();
    let (last, steps) = events.split_last().unwrap();
    assert!(steps.iter().all(|event| matches!(event, Event::Step(_))), "the outcome comes last");
    assert_eq!(steps.len(), 5);
    let Event::Done(done) = last else { panic!("no outcome") };
    assert!(done.changed);

    let listed = functions.list(ListRequest::default()).await.unwrap().into_inner().functions;
    let spec = listed[0].latest.as_ref().and_then(|latest| latest.spec.clone()).unwrap();
    assert_eq!((spec.digest, spec.timeout_ms, spec.memory_bytes), (digest, 30_000, 128 << 20));
    let name = || "hello".to_owned();
    let one = DescribeRequest { name: name(), ..DescribeRequest::default() };
    assert_eq!(functions.describe(one.clone()).await.unwrap().into_inner().versions.len(), 1);
    functions.remove(RemoveRequest { name: name(), ..RemoveRequest::default() }).await.unwrap();
    assert_eq!(status_code(&functions.describe(one).await.unwrap_err()), Code::NotFound);
}

#[tokio::test]
async fn refusals_have_an_error_code() {
    let bench = bench();
    let mut functions = FunctionsClient::new(connect(&bench).await);
    let digest = upload(&mut functions, b"component").await;
    bench.runtime.refuse();
    assert_eq!(status_code(&deploy(&mut functions, digest).await.unwrap_err()), Code::BadRequest);
    let wrong = part(Part::Head(UploadHead { digest: "00".repeat(32), size: 1 }));
    let messages = [wrong, part(Part::Data(b"x".as_slice().into()))];
    let refused = functions.upload(futures::stream::iter(messages)).await.unwrap_err();
    assert_eq!(status_code(&refused), Code::BadRequest);
    let request = ListRequest { namespace: "No_Name".to_owned(), ..ListRequest::default() };
    assert_eq!(status_code(&functions.list(request).await.unwrap_err()), Code::BadRequest);
}

#[tokio::test]
async fn a_brief_status_has_the_version_and_the_nodes_but_no_reports() {
    let bench = bench();
    let mut cluster = ClusterClient::new(connect(&bench).await);
    let full = cluster.status(StatusRequest { brief: false }).await.unwrap().into_inner();
    let brief = cluster.status(StatusRequest { brief: true }).await.unwrap().into_inner();
    assert_eq!((brief.level, &brief.nodes[0].name, brief.nodes[0].alive), (full.level, &full.nodes[0].name, true));
    assert_eq!((full.objects_missing_copies, brief.objects_missing_copies), (Some(0), None));
}

#[tokio::test]
async fn nodes_are_found_by_name_and_by_id() {
    let bench = bench();
    let mut cluster = ClusterClient::new(connect(&bench).await);
    cluster.drain(DrainRequest { node: "node-1".to_owned(), undo: false }).await.unwrap();
    cluster.drain(DrainRequest { node: "1".to_owned(), undo: true }).await.unwrap();
    assert_eq!(*bench.control.draining.lock().unwrap(), [(NodeId(1), true), (NodeId(1), false)]);
    let cordon = |node: &str| CordonRequest { node: node.to_owned(), ..CordonRequest::default() };
    cluster.cordon(cordon("1")).await.unwrap();
    let status = cluster.status(StatusRequest::default()).await.unwrap().into_inner();
    assert!(status.nodes[0].cordoned);
    let refused = cluster.cordon(cordon("node-7")).await.unwrap_err();
    assert_eq!(status_code(&refused), Code::NotFound);
    assert!(refused.message().contains("node-1"), "{}", refused.message());
}

#[tokio::test]
async fn a_call_echoes_through_the_api() {
    let bench = bench();
    let channel = connect(&bench).await;
    let mut functions = FunctionsClient::new(channel.clone());
    let digest = upload(&mut functions, b"component").await;
    deploy(&mut functions, digest).await.unwrap();
    let mut invocations = InvocationsClient::new(channel);
    let request = InvokeRequest {
        function: "hello@1".to_owned(),
        path: "/a?b=c".to_owned(),
        body: b"ping".as_slice().into(),
        ..InvokeRequest::default()
    };
    let reply = invocations.invoke(request).await.unwrap().into_inner();
    assert_eq!((reply.status, &reply.body[..], reply.node.as_str()), (200, &b"ping"[..], "fake"));
    let seen = bench.invoke.seen().await;
    assert_eq!(seen[0].2, http::Method::POST, "a body makes it a POST");
    assert_eq!(seen[0].3.to_string(), "http://hello.default/a?b=c");
    let unknown = InvokeRequest { function: "unknown".to_owned(), ..InvokeRequest::default() };
    assert_eq!(status_code(&invocations.invoke(unknown).await.unwrap_err()), Code::NotFound);
}

#[tokio::test]
async fn an_unreachable_node_is_one_line_of_the_log() {
    let bench = bench();
    let mut functions = FunctionsClient::new(connect(&bench).await);
    let digest = upload(&mut functions, b"component").await;
    deploy(&mut functions, digest).await.unwrap();
    let request = LogsRequest { name: "hello".to_owned(), ..LogsRequest::default() };
    let mut lines = functions.logs(request).await.unwrap().into_inner();
    assert_eq!(lines.message().await.unwrap().unwrap().text, "tail 100");
    let lost = lines.message().await.unwrap().unwrap();
    assert_eq!((lost.stream.as_str(), lost.text.as_str()), ("platform", "node-2 does not answer"));
    assert!(lines.message().await.unwrap().is_none());
}

#[tokio::test]
async fn a_followed_log_ends_with_an_error_when_the_node_stops() {
    let bench = bench();
    let mut functions = FunctionsClient::new(connect(&bench).await);
    let digest = upload(&mut functions, b"component").await;
    deploy(&mut functions, digest).await.unwrap();
    let request = LogsRequest { name: "hello".to_owned(), follow: true, ..LogsRequest::default() };
    let mut lines = functions.logs(request).await.unwrap().into_inner();
    for _ in 0..2 {
        lines.message().await.unwrap().unwrap();
    }
    bench.api.end_watches();
    assert_eq!(status_code(&lines.message().await.unwrap_err()), Code::Unavailable);
}

#[tokio::test]
async fn routes_are_set_listed_and_removed() {
    let bench = bench();
    let channel = connect(&bench).await;
    let mut functions = FunctionsClient::new(channel.clone());
    let digest = upload(&mut functions, b"component").await;
    deploy(&mut functions, digest).await.unwrap();
    let mut routes = RoutesClient::new(channel);
    let route = Route {
        name: "thumb".to_owned(),
        host: "*.example.com".to_owned(),
        path: "/{*rest}".to_owned(),
        function: "hello".to_owned(),
        qualifier: "1".to_owned(),
        ..Route::default()
    };
    let set = |route: Route| SetRouteRequest { route: Some(route), ..SetRouteRequest::default() };
    let reply = routes.set(set(route.clone())).await.unwrap().into_inner();
    assert!(reply.changed);
    let shown = Route { namespace: "default".to_owned(), revision: reply.revision, ..route.clone() };
    assert_eq!(reply.route.as_ref(), Some(&shown));
    assert_eq!(
        routes.list(ListRoutesRequest::default()).await.unwrap().into_inner().routes,
        std::slice::from_ref(&shown)
    );
    let name = || "thumb".to_owned();
    let one = DescribeRouteRequest { name: name(), ..DescribeRouteRequest::default() };
    assert_eq!(routes.describe(one.clone()).await.unwrap().into_inner(), shown);

    let filter = RouteFilter { r#use: "no-such-filter".to_owned(), parameters: String::new() };
    let refused = routes.set(set(Route { filters: vec![filter.clone()], ..route.clone() })).await.unwrap_err();
    assert_eq!(status_code(&refused), Code::BadRequest);
    assert!(refused.message().contains("route \"thumb\": filters[0].use: "), "{}", refused.message());
    let filter = RouteFilter { parameters: "[]".to_owned(), ..filter };
    let refused = routes.set(set(Route { filters: vec![filter], ..route })).await.unwrap_err();
    assert!(refused.message().contains("filters[0].parameters"), "{}", refused.message());
    let refused = routes.set(SetRouteRequest::default()).await.unwrap_err();
    assert!(refused.message().contains("route: missing"), "{}", refused.message());

    routes.remove(RemoveRouteRequest { name: name(), ..RemoveRouteRequest::default() }).await.unwrap();
    assert_eq!(status_code(&routes.describe(one).await.unwrap_err()), Code::NotFound);
    let filters = routes.list_filters(ListFiltersRequest {}).await.unwrap().into_inner().filters;
    assert_eq!(filters.len(), onrush_filters::documentation().len());
}

#[tokio::test]
async fn keys_are_set_on_a_condition_listed_and_deleted() {
    let bench = bench();
    let mut stores = StoresClient::new(connect(&bench).await);
    let set = |key: &str, ttl_ms: u64, condition: Option<Condition>| SetKeyRequest {
        store: "sessions".to_owned(),
        key: key.to_owned(),
        value: b"\xff\n".as_slice().into(),
        ttl_ms,
        condition,
        ..SetKeyRequest::default()
    };
    let first = stores.set(set("a", 0, Some(Condition::IfAbsent(true)))).await.unwrap().into_inner().revision;
    let exists = stores.set(set("a", 0, Some(Condition::IfAbsent(true)))).await.unwrap_err();
    assert_eq!((exists.code(), status_code(&exists)), (tonic::Code::Aborted, Code::Conflict));
    stores.set(set("a", 0, Some(Condition::IfRevision(first)))).await.unwrap();
    assert!(stores.set(set("a", 0, Some(Condition::IfRevision(first)))).await.is_err());
    stores.set(set("b", 500, None)).await.unwrap();

    let get = |key: &str, consistency: &str| GetKeyRequest {
        store: "sessions".to_owned(),
        key: key.to_owned(),
        consistency: consistency.to_owned(),
        ..GetKeyRequest::default()
    };
    let found = stores.get(get("b", "")).await.unwrap().into_inner();
    assert_eq!((&found.value[..], found.expires_ms), (&b"\xff\n"[..], Some(1_500)));
    let list = ListKeysRequest { store: "sessions".to_owned(), limit: 1, ..ListKeysRequest::default() };
    let page = stores.list(list.clone()).await.unwrap().into_inner();
    assert_eq!((page.keys[0].key.as_str(), page.keys[0].size, page.more), ("a", 2, true));
    let page = stores.list(ListKeysRequest { after: "a".to_owned(), ..list }).await.unwrap().into_inner();
    assert_eq!((page.keys[0].key.as_str(), page.more), ("b", false));
    let all = stores.list_stores(ListStoresRequest::default()).await.unwrap().into_inner().stores;
    assert_eq!((all[0].name.as_str(), all[0].namespace.as_str(), all[0].keys), ("sessions", "default", 2));

    let delete = DeleteKeyRequest { store: "sessions".to_owned(), key: "a".to_owned(), ..DeleteKeyRequest::default() };
    stores.delete(delete).await.unwrap();
    let missing = stores.get(get("a", "")).await.unwrap_err();
    assert_eq!(status_code(&missing), Code::NotFound);
    assert!(missing.message().contains("onrush kv list"), "{}", missing.message());
    bench.keys.set_down(true);
    assert_eq!(status_code(&stores.get(get("b", "fresh")).await.unwrap_err()), Code::Unavailable);
    assert!(stores.get(get("b", "local")).await.is_ok());
    assert_eq!(status_code(&stores.get(get("b", "soon")).await.unwrap_err()), Code::BadRequest);
}

#[tokio::test]
async fn conflicts_that_a_retry_cannot_solve_are_failed_preconditions() {
    let bench = bench();
    let channel = connect(&bench).await;
    let mut functions = FunctionsClient::new(channel.clone());
    let digest = upload(&mut functions, b"component").await;
    deploy(&mut functions, digest.clone()).await.unwrap();
    let mut routes = RoutesClient::new(channel);
    let set = |name: &str, expected_revision: Option<u64>| {
        let route = Route { name: name.into(), path: "/a".into(), function: "hello".into(), ..Route::default() };
        SetRouteRequest { route: Some(route), expected_revision, ..SetRouteRequest::default() }
    };
    routes.set(set("first", None)).await.unwrap();
    let same_path = routes.set(set("second", None)).await.unwrap_err();
    let in_use = RemoveRequest { name: "hello".to_owned(), ..RemoveRequest::default() };
    let in_use = functions.remove(in_use).await.unwrap_err();
    let stale_route = routes.set(set("first", Some(0))).await.unwrap_err();
    let spec = Some(FunctionSpec { digest, ..FunctionSpec::default() });
    let stale =
        DeployRequest { name: "hello".to_owned(), spec, expected_revision: Some(0), ..DeployRequest::default() };
    let stale_deploy = functions.deploy(stale).await.unwrap().into_inner().message().await.unwrap_err();
    for (refused, expected) in [
        (same_path, tonic::Code::FailedPrecondition),
        (in_use, tonic::Code::FailedPrecondition),
        (stale_route, tonic::Code::Aborted),
        (stale_deploy, tonic::Code::Aborted),
    ] {
        assert_eq!((refused.code(), status_code(&refused)), (expected, Code::Conflict), "{refused}");
    }
}

#[tokio::test]
async fn health_follows_readiness() {
    let bench = bench();
    let mut health = HealthClient::new(connect(&bench).await);
    let ask = |service: &str| HealthCheckRequest { service: service.to_owned() };
    for service in SERVICES.into_iter().chain([""]) {
        assert_eq!(health.check(ask(service)).await.unwrap().into_inner().status, 1, "{service}");
    }
    bench.ready.store(false, Ordering::SeqCst);
    assert_eq!(health.check(ask("")).await.unwrap().into_inner().status, 2);
    assert_eq!(health.check(ask("unknown")).await.unwrap_err().code(), tonic::Code::NotFound);
    let mut watch = health.watch(ask("")).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().status, 2);
}

#[tokio::test]
async fn a_watch_of_the_health_ends_when_the_node_stops() {
    let bench = bench();
    let mut health = HealthClient::new(connect(&bench).await);
    let mut watch = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().unwrap().status, 1);
    bench.api.end_watches();
    assert_eq!(watch.message().await.unwrap().unwrap().status, 2);
    assert_eq!(watch.message().await.unwrap_err().code(), tonic::Code::Unavailable);
}

#[tokio::test]
async fn compressed_requests_list_functions_in_pages_that_fit_into_a_message() {
    let bench = bench();
    let mut spec = onrush_types::FunctionSpec::new(onrush_types::RuntimeKind::Wasm, bench.artifacts.add(b"code"));
    spec.environment.extend((0..15).map(|number| (format!("V{number}"), "x".repeat(4_000))));
    let names: Vec<_> = (0..80).map(|number| format!("f{number:02}")).collect();
    for name in &names {
        let name = crate::parse::function_name("shop", name).unwrap();
        crate::testing::commit(
            &bench,
            onrush_catalog::Command::PutFunction { name, spec: spec.clone(), expected: None },
        )
        .await;
    }
    let mut functions = FunctionsClient::new(connect(&bench).await).send_compressed(CompressionEncoding::Gzip);

    for (page_size, expected_pages) in [(40, 2), (30, 3), (1_000, 2)] {
        let mut request = ListRequest { page_size, ..ListRequest::default() };
        let mut pages = Vec::new();
        while pages.is_empty() || !request.page_token.is_empty() {
            let page = functions.list(request.clone()).await.unwrap().into_inner();
            request.page_token = page.next_page_token;
            pages.push(page.functions.into_iter().map(|function| function.name).collect::<Vec<_>>());
        }
        assert_eq!((pages.len(), &pages.concat()), (expected_pages, &names));
    }
    let mut functions = functions.max_decoding_message_size(8 << 20);
    assert_eq!(functions.list(ListRequest::default()).await.unwrap().into_inner().functions.len(), 80);
    let invalid = ListRequest { page_token: "x".to_owned(), ..ListRequest::default() };
    assert_eq!(functions.list(invalid).await.unwrap_err().code(), tonic::Code::InvalidArgument);
}

#[tokio::test]
async fn a_stream_has_all_lines_of_an_error_that_is_too_long_for_its_status() {
    let bench = bench();
    let message = "a long line of the program\n".repeat(1_000);
    let error = crate::ApiError::bad_request(message);
    let events = super::progress::stream_progress(&bench.api, |step| step.detail, |_, _| async { Err(error) });
    let events: Vec<_> = futures::StreamExt::collect(events).await;
    assert_eq!(events.iter().flatten().count(), 1_000);
    assert_eq!(events.last().unwrap().as_ref().unwrap_err().code(), tonic::Code::InvalidArgument);
}

const SERVICES: [&str; 14] = [
    "grpc.health.v1.Health",
    "onrush.v1.Aliases",
    "onrush.v1.Apps",
    "onrush.v1.Calls",
    "onrush.v1.Cluster",
    "onrush.v1.Functions",
    "onrush.v1.Hosts",
    "onrush.v1.Invocations",
    "onrush.v1.Routes",
    "onrush.v1.Secrets",
    "onrush.v1.Stores",
    "onrush.v1.Tokens",
    "onrush.v1.Triggers",
    "onrush.v1.Workflows",
];

#[tokio::test]
async fn reflection_lists_the_services_in_both_versions() {
    let bench = bench();
    let channel = connect(&bench).await;

    let list = v1::server_reflection_request::MessageRequest::ListServices(String::new());
    let request = v1::ServerReflectionRequest { host: String::new(), message_request: Some(list) };
    let mut client = v1::server_reflection_client::ServerReflectionClient::new(channel.clone());
    let answers = client.server_reflection_info(futures::stream::iter([request])).await.unwrap();
    let answer = answers.into_inner().message().await.unwrap().unwrap().message_response.unwrap();
    let v1::server_reflection_response::MessageResponse::ListServicesResponse(list) = answer else { panic!() };
    let names: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    assert!(SERVICES.iter().all(|service| names.iter().any(|name| name == service)), "{names:?}");

    let list = v1alpha::server_reflection_request::MessageRequest::ListServices(String::new());
    let request = v1alpha::ServerReflectionRequest { host: String::new(), message_request: Some(list) };
    let mut client = v1alpha::server_reflection_client::ServerReflectionClient::new(channel);
    let answers = client.server_reflection_info(futures::stream::iter([request])).await.unwrap();
    let answer = answers.into_inner().message().await.unwrap().unwrap().message_response.unwrap();
    let v1alpha::server_reflection_response::MessageResponse::ListServicesResponse(list) = answer else { panic!() };
    let names: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    assert!(SERVICES.iter().all(|service| names.iter().any(|name| name == service)), "{names:?}");
}

#[tokio::test]
async fn a_deploy_is_logged_with_its_outcome_and_without_its_environment() {
    let bench = bench();
    let mut functions = FunctionsClient::new(connect(&bench).await);
    let digest = upload(&mut functions, b"component").await;
    let environment = [("PASSWORD".to_owned(), "hunter2".to_owned())].into();
    let spec = Some(FunctionSpec { digest: digest.clone(), environment, ..FunctionSpec::default() });
    let request = DeployRequest { name: "hello".to_owned(), spec, ..DeployRequest::default() };
    let mut events = functions.deploy(request).await.unwrap().into_inner();
    while events.message().await.unwrap().is_some() {}
    bench.runtime.refuse();
    deploy(&mut functions, digest).await.unwrap_err();
    let log = std::fs::read_to_string(bench.folder.path().join("audit/changes.jsonl")).unwrap();
    let ended: Vec<_> = log.lines().filter(|line| line.contains(r#""on":"default/hello""#)).collect();
    assert!(ended.len() == 4 && ended[1].contains(r#""outcome":"done","revision":"#), "{log}");
    assert!(ended[3].contains(r#""outcome":"bad_request""#) && !log.contains("hunter2"), "{log}");
}

#[tokio::test]
async fn a_backup_is_logged_before_its_first_byte() {
    let bench = bench();
    let mut cluster = ClusterClient::new(connect(&bench).await);
    let log = bench.folder.path().join("audit");
    std::fs::write(&log, "in the way").unwrap();
    let refused = cluster.backup(BackupRequest::default()).await.unwrap_err();
    assert_eq!(status_code(&refused), Code::Unavailable);
    std::fs::remove_file(&log).unwrap();
    let mut pieces = cluster.backup(BackupRequest::default()).await.unwrap().into_inner();
    let log = std::fs::read_to_string(log.join("changes.jsonl")).unwrap();
    assert!(log.lines().count() == 1 && log.contains("Cluster/Backup") && log.contains(r#""outcome":"done""#), "{log}");
    assert_eq!(pieces.message().await.unwrap().unwrap().file, "catalog");
}

#[tokio::test]
async fn an_upload_must_have_its_announced_size() {
    let mut functions = FunctionsClient::new(connect(&bench()).await);
    for size in [3, 9] {
        let messages = [part(Part::Head(UploadHead { digest: String::new(), size })), part(Part::Data("half".into()))];
        let refused = functions.upload(futures::stream::iter(messages)).await.unwrap_err();
        assert!(refused.message().contains(&format!("announced {size} bytes")), "{refused}");
    }
}
