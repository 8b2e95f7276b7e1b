use bytes::Bytes;
use http::StatusCode;
use http_body_util::Full;
use onrush_kv::fake::FakeKeyValueStore;
use onrush_seams::SystemClock;

use super::*;

/// The access of a function in the namespace `shop` that lists the store `sessions`.
fn guest_state() -> GuestState {
    let state = ClusterState {
        keys: Arc::new(FakeKeyValueStore::default()),
        objects: None,
        clock: Arc::new(SystemClock),
        platform: onrush_store_api::PlatformHandle::default(),
    };
    let scope = StoreScope::Listed(vec!["sessions".parse().unwrap()]);
    let name = onrush_types::FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap());
    let artifact = onrush_types::ArtifactRef { digest: onrush_types::Digest([1; 32]), size: 1 };
    let spec = Arc::new(onrush_types::FunctionSpec::new(onrush_types::RuntimeKind::Wasm, artifact));
    let platform = PlatformAccess::new(state.platform.clone(), name.clone(), spec);
    GuestState { stores: Ok(StateAccess { state, namespace: name.namespace, scope }), platform, has_variable: true }
}

fn request(method: &str, path: &str, body: &'static str) -> Request<WasiBody> {
    let body = Full::new(Bytes::from_static(body.as_bytes())).map_err(|never| match never {}).boxed_unsync();
    Request::builder().method(method).uri(format!("{STATE_URL}{path}")).body(body).unwrap()
}

#[tokio::test]
async fn the_http_interface_stores_the_body_of_a_request() {
    let state = guest_state();
    let instance = Arc::new(());
    let stored = state
        .answer(request("PUT", "/keys/sessions/a", "hello"), Arc::downgrade(&instance), ParentCall::default(), None)
        .await
        .unwrap();
    assert_eq!(stored.status(), StatusCode::NO_CONTENT);
    let read = state
        .answer(request("GET", "/keys/sessions/a", ""), Arc::downgrade(&instance), ParentCall::default(), None)
        .await
        .unwrap();
    assert_eq!(read.into_body().collect().await.unwrap().to_bytes(), "hello");
    let refused = state
        .answer(request("GET", "/keys/sessions.blog/a", ""), Arc::downgrade(&instance), ParentCall::default(), None)
        .await
        .unwrap();
    assert_eq!(refused.status(), StatusCode::FORBIDDEN, "a store of another namespace");
}

#[tokio::test]
async fn a_body_that_ends_with_its_instance_is_not_stored() {
    let state = guest_state();
    let refused = state
        .answer(request("PUT", "/keys/sessions/a", "half"), Weak::new(), ParentCall::default(), None)
        .await
        .unwrap();
    assert_eq!(refused.status(), StatusCode::BAD_REQUEST);
    assert!(!state.open("sessions").unwrap().exists("a".to_owned()).await.unwrap());
}

#[test]
fn only_requests_to_the_address_of_the_state_stay_on_the_node() {
    for (uri, expected) in [
        (STATE_URL, true),
        ("http://STATE.onrush.internal/v1/keys/a", true),
        ("http://onrush.internal/", false),
        ("http://state.onrush.internal.example/", false),
        ("/state.onrush.internal", false),
    ] {
        assert_eq!(is_state_request(&uri.parse().unwrap()), expected, "{uri}");
    }
}

#[test]
fn the_address_is_in_the_environment_unless_the_function_has_set_the_variable() {
    let variable = |value: &str| ("ONRUSH_STATE_URL".to_owned(), value.to_owned());
    let mut environment = Vec::new();
    guest_state().add_variable(&mut environment);
    assert_eq!(environment, [variable(STATE_URL)]);
    let mut environment = vec![variable("own")];
    guest_state().add_variable(&mut environment);
    assert_eq!(environment, [variable("own")]);
}

#[test]
fn everything_but_computing_and_reading_stores_files_or_caches_is_an_effect() {
    let check = |request: &str| {
        let (method, url) = request.split_once(' ').unwrap();
        let url = if url.contains("://") { url.to_owned() } else { format!("{STATE_URL}/{url}") };
        is_effect(&method.parse().unwrap(), &url.parse().unwrap())
    };
    for request in
        ["GET keys/a/b", "HEAD objects/a/b", "GET assets/a", "GET cache", "POST pictures/info", "DELETE bodies/1"]
    {
        assert!(!check(request), "{request}");
    }
    for request in [
        "PUT keys/a/b",
        "POST keys/a",
        "DELETE objects/a/b",
        "PUT cache",
        "POST wait-until",
        "GET functions/a",
        "POST sql/a",
        "GET http://a.example/v1/keys/a/b",
    ] {
        assert!(check(request), "{request}");
    }
}
