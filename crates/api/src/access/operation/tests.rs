//! Each REST endpoint and each gRPC method is requested with each kind of token.

mod grpc_requests;

use axum::body::Body;
use http::{Method, Request, header::AUTHORIZATION};
use http_body_util::BodyExt as _;
use onrush_types::AccessRule;
use serde_json::json;
use tower::ServiceExt as _;

use self::grpc_requests::grpc_requests;
use super::*;
use crate::{
    rest::openapi::describe_operation,
    rest::{self, endpoint::Endpoint},
    testing::{private_bench, token},
};

const NAMESPACE: &str = "shop";
const ID: &str = "0190163d-8694-739b-aea5-966c26f8ad91";
const DIGEST: &str = "0000000000000000000000000000000000000000000000000000000000000000";

const RULES: [&str; 11] = [
    "other:admin",
    "shop:read",
    "shop:invoke",
    "shop:logs",
    "shop:deploy",
    "shop:admin",
    "*:read",
    "*:invoke",
    "*:logs",
    "*:deploy",
    "*:admin",
];

/// A valid request about objects that do not exist.
struct TestRequest {
    operation: Operation,
    method: Method,
    path: String,
    content_type: &'static str,
    body: Vec<u8>,
}

impl TestRequest {
    fn is_granted_by(&self, rule: &AccessRule) -> bool {
        let names_namespace = self.path.contains(NAMESPACE) || String::from_utf8_lossy(&self.body).contains(NAMESPACE);
        match self.operation.requirement() {
            Public | AnyToken => true,
            InNamespace(permission) if names_namespace => rule.allows(NAMESPACE.parse().ok().as_ref(), permission),
            // The response has only what the token may see.
            InNamespace(permission) => rule.allows(rule.namespace.as_ref(), permission),
            InCluster(permission) => rule.allows(None, permission),
        }
    }

    /// The refusal as an HTTP status; none if the request has passed the check of its permission.
    async fn refusal(&self, router: &axum::Router, token: Option<&str>) -> Option<u16> {
        let mut request = Request::builder().method(&self.method).uri(&self.path);
        request = request.header("content-type", self.content_type);
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let response = router.clone().oneshot(request.body(Body::from(self.body.clone())).unwrap()).await.unwrap();
        let (head, body) = response.into_parts();
        let trailers = body.collect().await.unwrap().trailers().cloned().unwrap_or(head.headers);
        match trailers.get("grpc-status").map(|status| status.to_str().unwrap()) {
            Some("16") => Some(401),
            Some("7") => Some(403),
            Some(_) => None,
            None => Some(head.status.as_u16()).filter(|status| [401, 403].contains(status)),
        }
    }
}

async fn check_permissions(requests: Vec<TestRequest>) {
    let bench = private_bench();
    let router = bench.api.router().unwrap();
    let mut tokens = Vec::new();
    for (index, rule) in RULES.into_iter().enumerate() {
        tokens.push((rule.parse::<AccessRule>().unwrap(), token(&bench, &format!("token-{index}"), &[rule]).await));
    }

    let mut differences = Vec::new();
    for request in requests {
        let TestRequest { method, path, .. } = &request;
        let expected = (request.operation.requirement() != Public).then_some(401);
        if request.refusal(&router, None).await != expected {
            differences.push(format!("{method} {path} without a token: expected {expected:?}"));
        }
        for (rule, token) in &tokens {
            let expected = (!request.is_granted_by(rule)).then_some(403);
            if request.refusal(&router, Some(token)).await != expected {
                differences.push(format!("{method} {path} with {rule}: expected {expected:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

fn rest_request(endpoint: Endpoint) -> TestRequest {
    let (method, description) = describe_operation(&endpoint);
    let id = description["operationId"].as_str().unwrap();
    let parameters = description["parameters"].as_array().unwrap();
    let path = endpoint.path.replace("{namespace}", NAMESPACE).replace("{store}", "sessions.shop");
    let path = path.replace("{*channel}", "live.shop/score");
    let path = path.replace("{id}", ID).replace("{digest}", DIGEST).replace("{release}", "1");
    let path: Vec<_> = path.split('/').map(|part| if part.starts_with('{') { "hello" } else { part }).collect();
    let query = match id {
        "start_call" => "?function=hello.shop",
        _ if parameters.iter().any(|one| one["name"] == "namespace" && one["in"] == "query") => "?namespace=shop",
        _ => "",
    };
    let document = match id {
        "create_release" => json!({ "functions": { "hello": { "digest": DIGEST } } }),
        "create_token" => json!({ "name": "hello", "join": 1 }),
        "deploy_function" => json!({ "digest": DIGEST }),
        "find_missing_artifacts" => json!({ "artifacts": [] }),
        "set_alias" => json!({ "to": "1" }),
        "set_route" => json!({ "path": "/", "function": "hello" }),
        "set_secret" => json!({ "value": "1" }),
        "set_triggers" => json!({ "triggers": {} }),
        "set_voters" => json!({ "wanted": 3 }),
        "set_workflow" => json!({ "steps": ["hello"] }),
        _ => json!({}),
    };
    TestRequest {
        operation: endpoint.operation,
        method: method.to_uppercase().parse().unwrap(),
        path: path.join("/") + query,
        content_type: "application/json",
        body: document.to_string().into(),
    }
}

#[tokio::test(start_paused = true)]
async fn each_rest_endpoint_needs_the_permission_of_its_operation() {
    check_permissions(rest::endpoints().map(rest_request).collect()).await;
}

#[tokio::test(start_paused = true)]
async fn each_grpc_method_needs_the_permission_of_its_operation() {
    check_permissions(grpc_requests()).await;
}

#[test]
fn each_operation_has_a_rest_endpoint() {
    for (operation, _) in Operation::ALL {
        assert!(rest::endpoints().any(|endpoint| endpoint.operation == *operation), "{operation:?}");
    }
}

#[test]
fn the_manual_has_the_table() {
    let manual =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operate/security.md")).unwrap();
    let row = |(operation, description): &(Operation, &str)| {
        format!("| {} | {} |\n", description.trim().trim_end_matches('.'), operation.requirement())
    };
    let rows: String = Operation::ALL.iter().map(row).collect();
    let table = format!("| operation | needs |\n|---|---|\n{rows}\n");
    assert!(manual.contains(&table), "docs/operate/security.md must have this table:\n{table}");
}
