//! The gateway of a private cluster: calls need a token, and functions do not see it.

use std::sync::Arc;

use http::header::AUTHORIZATION;
use http_body_util::Full;
use onrush_catalog::CatalogStore as _;
use onrush_trust::{Authenticator, OidcIssuer};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use super::harness::{echo, spawn, start_private_gateway, wait_until};
use crate::Config;

/// Signed with `crates/filters/src/filter/auth/keys/ec.pem`, a key made for tests, and good until the year 2100: for
/// `onrush`, and for another service of the same provider.
const OURS: &str = "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoib25ydXNoIiwiZXhwIjo0MTAyNDQ0ODAwL\
                    CJncm91cHMiOiJvcHMifQ.jaf7frDiVf5RATlYImBwfuC_cWSq7EVueLR6vMKYzmbIHtlJsnysSZCh3rWkwumv1om_8XjakcH83gYBjAeqqQ";
const ELSEWHERE: &str = "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoic2hvcCIsImV4cCI6NDEwMjQ0NDgwMCwi\
                         Z3JvdXBzIjoib3BzIn0.acMBtYEDY9fDjOc7DEOL5HRYNnX3vjZrQS5PjiOh-6sra_ziTkgS4wqfjaF49nG3N8pl5Gir6P-qtxL7CmEztw";

/// An identity provider with the key of these tokens.
async fn provider() -> Arc<OidcIssuer> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = json!({
        "issuer": "https://id.example.com",
        "audience": "onrush",
        "jwks-url": format!("http://{}/keys", listener.local_addr().unwrap()),
        "rules": [{ "claim": "groups", "value": "ops", "allow": ["*:admin"] }],
    });
    let key = json!({
        "kty": "EC",
        "crv": "P-256",
        "x": "PFIWS9_zin_bFb0fW_Hc6_qdSU9ZAjM8ymQr-gik5JE",
        "y": "Fmbpa0UqnMd46bNaHOiwI6-qmSqUi2r2tfHb70lQjGQ",
    });
    let keys = json!({ "keys": [key] }).to_string();
    spawn(async move {
        let (mut connection, _) = listener.accept().await.unwrap();
        assert!(connection.read(&mut [0; 4_096]).await.unwrap() > 0);
        let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{keys}", keys.len());
        connection.write_all(answer.as_bytes()).await.unwrap();
    });
    let issuer = OidcIssuer::new(serde_json::from_value(config).unwrap()).unwrap();
    issuer.spawn_for_test();
    issuer
}

#[tokio::test]
async fn functions_see_credentials_unless_the_cluster_accepts_them() {
    let authenticator = Arc::new(Authenticator::new(Some(provider().await)));
    let gateway = start_private_gateway(Some(Arc::clone(&authenticator)), Config::default(), echo).await;
    let route = json!({ "path": "/open", "function": "hello", "filters": [{ "use": "public" }] });
    gateway.set_route("open", route).await;
    let key = include_str!("../../../filters/src/filter/auth/keys/ec.pub.pem");
    let auth = json!({ "use": "auth", "jwt": { "algorithm": "ES256", "key": key } });
    gateway.set_route("own", json!({ "path": "/own", "function": "hello", "filters": [auth] })).await;
    // That of `key`.
    let hash = "sha256:2c70e12b7a0646f92279f427c7b38e7334d8e5389cff167a1dc30e73f826b683";
    let keyed = json!({ "path": "/keyed", "function": "hello", "filters": [{ "use": "auth", "keys": [hash] }] });
    gateway.set_route("keyed", keyed).await;
    wait_until(|| authenticator.authenticate(&gateway.store.watch().borrow(), OURS, 0).is_ok()).await;
    let token = format!("onrush-token.ci.{0}.{0}", "A".repeat(43));
    // `anybody:` and the same token.
    let basic = "YW55Ym9keTpvbnJ1c2gtdG9rZW4uY2kuQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQS5BQUFBQUFBQUFBQUFBQUFB\
                 QUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFB";
    for (path, credentials, is_passed_on) in [
        ("/open", format!("Bearer {token}"), false),
        ("/open", format!("Basic {basic}"), false),
        ("/open", format!("Bearer {OURS}"), false),
        ("/open", format!("Bearer {ELSEWHERE}"), true),
        ("/open", "Bearer of news".to_owned(), true),
        // `ann:hunter2`
        ("/open", "Basic YW5uOmh1bnRlcjI=".to_owned(), true),
        ("/open", "Digest username=ann".to_owned(), true),
        // The route's own authentication uses the header and passes it on.
        ("/own", format!("Bearer {OURS}"), true),
        // The route's own authentication uses another header.
        ("/keyed", format!("Bearer {OURS}"), false),
        ("/keyed", format!("Bearer {ELSEWHERE}"), true),
    ] {
        let request = gateway.request("GET", path).header(AUTHORIZATION, &credentials).header("x-api-key", "key");
        assert_eq!(gateway.send(request.body(Full::default()).unwrap()).await.status, 200, "{credentials}");
        let headers = gateway.take_last_call().parts.headers;
        assert_eq!(headers.contains_key(AUTHORIZATION), is_passed_on, "{credentials}");
    }
}

#[tokio::test]
async fn a_401_says_how_to_authenticate() {
    let gateway = start_private_gateway(Some(Arc::default()), Config::default(), echo).await;
    gateway.set_route("shop", json!({ "path": "/shop", "function": "hello" })).await;
    let bearer = r#"Bearer realm="onrush""#;
    let invalid = r#"Bearer realm="onrush", error="invalid_token""#;
    for (credentials, challenge) in [("", bearer), ("Basic YTpi", bearer), ("Bearer nonsense", invalid)] {
        for path in ["/function/hello", "/shop"] {
            let request = gateway.request("GET", path).header(AUTHORIZATION, credentials);
            let response = gateway.send(request.body(Full::default()).unwrap()).await;
            let answer = (response.status.as_u16(), response.header("www-authenticate"));
            assert_eq!(answer, (401, challenge), "{path} {credentials:?}");
        }
    }
}

#[tokio::test]
async fn other_spellings_of_a_route_without_public_need_a_token() {
    let authenticator = Arc::new(Authenticator::new(Some(provider().await)));
    let gateway = start_private_gateway(Some(Arc::clone(&authenticator)), Config::default(), echo).await;
    let public = json!({ "path": "/{*rest}", "function": "hello", "filters": [{ "use": "public" }] });
    gateway.set_route("all", public).await;
    gateway.set_route("admin", json!({ "path": "/admin/{*rest}", "methods": ["GET"], "function": "hello" })).await;
    wait_until(|| authenticator.authenticate(&gateway.store.watch().borrow(), OURS, 0).is_ok()).await;
    assert_eq!(gateway.get("/About/").await.status, 200);
    for (method, path) in [("GET", "/admin"), ("GET", "/Admin/x"), ("POST", "/admin/x")] {
        let request = || gateway.request(method, path);
        assert_eq!(gateway.send(request().body(Full::default()).unwrap()).await.status, 401, "{method} {path}");
        let with_token = request().header(AUTHORIZATION, format!("Bearer {OURS}"));
        assert_eq!(gateway.send(with_token.body(Full::default()).unwrap()).await.status, 200, "{method} {path}");
        assert!(!gateway.take_last_call().parts.headers.contains_key(AUTHORIZATION));
    }
}
