//! Requests as SDKs send them, against the API over fakes.

use std::io::{Cursor, Write as _};

use axum::body::{Body as HttpBody, to_bytes};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{Request, Response};
use onrush_api::{
    Config,
    testing::{Bench, answer, ask as ask_api, commit, token},
};
use onrush_invoke::{Body, EVENT_ANSWERED, EVENT_FAILED, EVENT_OUTCOME, InvokeError};
use onrush_types::Code;
use serde_json::{Value, json};
use tower::ServiceExt as _;
use zip::{ZipWriter, write::SimpleFileOptions};

use crate::testing::{bench, bench_with, bench_with_keys, private_bench};

mod calls;
mod links;
mod releases;
mod retries;
mod settings;
mod terraform;

/// SDKs send this header even when signatures are not checked.
const SIGNED: &str =
    "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20261123/eu-west-1/lambda/aws4_request, SignedHeaders=host, Signature=0";
const FUNCTIONS: &str = "/2015-03-31/functions";
const ARN: &str = "arn:aws:lambda:eu-west-1:000000000000:function:hello";

async fn send(bench: &Bench, request: http::request::Builder, body: impl Into<HttpBody>) -> Response<HttpBody> {
    let request = request.header("authorization", SIGNED).header("host", "127.0.0.1:7070");
    bench.api.router().unwrap().oneshot(request.body(body.into()).unwrap()).await.unwrap()
}

async fn read(response: Response<HttpBody>) -> (u16, Value) {
    let status = response.status().as_u16();
    let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, serde_json::from_slice(&bytes).unwrap_or(Value::Null))
}

async fn ask(bench: &Bench, line: &str, document: Value) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let body = if document.is_null() { String::new() } else { document.to_string() };
    read(send(bench, Request::builder().method(method).uri(path), body).await).await
}

/// Status, exception and text.
async fn refused(bench: &Bench, line: &str, document: Value) -> (u16, String, String) {
    let (method, path) = line.split_once(' ').unwrap();
    let body = if document.is_null() { String::new() } else { document.to_string() };
    let response = send(bench, Request::builder().method(method).uri(path), body).await;
    let kind = response.headers()["x-amzn-errortype"].to_str().unwrap().to_owned();
    let (status, document) = read(response).await;
    let text = document.get("Message").or(document.get("message")).and_then(Value::as_str);
    (status, kind, text.unwrap_or_default().to_owned())
}

fn package(content: &[u8]) -> String {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    zip.start_file("f.wasm", SimpleFileOptions::default()).unwrap();
    zip.write_all(&[b"\0asm", content].concat()).unwrap();
    STANDARD.encode(zip.finish().unwrap().into_inner())
}

fn hello() -> Value {
    json!({
        "FunctionName": "hello", "Runtime": "provided.al2023", "Handler": "main",
        "Role": "arn:aws:iam::000000000000:role/x", "Code": { "ZipFile": package(b"1") },
        "Environment": { "Variables": { "A": "b" } }, "Tags": { "team": "images" },
    })
}

/// An API with one function.
async fn created() -> Bench {
    let bench = bench();
    let (status, configuration) = ask(&bench, &format!("POST {FUNCTIONS}"), hello()).await;
    assert_eq!(status, 201, "{configuration}");
    bench
}

#[tokio::test]
async fn a_function_is_created_read_updated_and_deleted() {
    let bench = created().await;
    let (status, function) = ask(&bench, &format!("GET {FUNCTIONS}/hello"), Value::Null).await;
    let configuration = &function["Configuration"];
    assert_eq!((status, &function["Tags"]), (200, &json!({ "team": "images" })));
    for (member, value) in [
        ("FunctionArn", json!(ARN)),
        ("State", json!("Active")),
        ("LastUpdateStatus", json!("Successful")),
        ("Version", json!("$LATEST")),
        ("Handler", json!("main")),
        ("Timeout", json!(3)),
        ("MemorySize", json!(128)),
        ("Environment", json!({ "Variables": { "A": "b" } })),
        ("EphemeralStorage", json!({ "Size": 512 })),
    ] {
        assert_eq!(configuration[member], value, "{member}");
    }
    let change = json!({ "Timeout": 9, "Description": "{}", "RevisionId": configuration["RevisionId"] });
    let update = format!("PUT {FUNCTIONS}/hello/configuration");
    let (status, changed) = ask(&bench, &update, change.clone()).await;
    assert_eq!((status, &changed["Timeout"], &changed["Description"]), (200, &json!(9), &json!("{}")));
    assert_eq!(changed["Environment"], configuration["Environment"], "missing members stay as they are");
    assert_eq!(refused(&bench, &update, change).await.1, "PreconditionFailedException");

    let code = json!({ "ZipFile": package(b"2"), "Publish": true });
    let (_, updated) = ask(&bench, &format!("PUT {FUNCTIONS}/hello/code"), code).await;
    assert_ne!(updated["CodeSha256"], changed["CodeSha256"]);
    assert_eq!((&updated["Version"], &updated["FunctionArn"]), (&json!("1"), &json!(format!("{ARN}:1"))));
    let (status, _) = ask(&bench, &format!("DELETE {FUNCTIONS}/hello"), Value::Null).await;
    assert_eq!(status, 204);
    let missing = refused(&bench, &format!("GET {FUNCTIONS}/hello"), Value::Null).await;
    assert_eq!(missing, (404, "ResourceNotFoundException".to_owned(), format!("Function not found: {ARN}")));
}

#[tokio::test]
async fn names_that_are_not_dns_labels_are_accepted() {
    let bench = bench();
    let mut function = hello();
    function["FunctionName"] = json!("My_Function");
    assert_eq!(ask(&bench, &format!("POST {FUNCTIONS}/"), function).await.0, 201);
    let path =
        format!("{FUNCTIONS}/arn%3Aaws%3Alambda%3Aeu-west-1%3A000000000000%3Afunction%3AMy_Function/configuration");
    let (_, configuration) = ask(&bench, &format!("GET {path}"), Value::Null).await;
    assert_eq!(configuration["FunctionName"], "My_Function");
    let (_, all) = ask(&bench, &format!("GET {FUNCTIONS}"), Value::Null).await;
    assert_eq!(all["Functions"][0]["FunctionArn"], ARN.replace("hello", "My_Function"));
}

#[tokio::test]
async fn invalid_functions_are_refused_as_by_aws_and_change_nothing() {
    let bench = created().await;
    let create = format!("POST {FUNCTIONS}");
    let exists = refused(&bench, &create, hello()).await;
    assert_eq!(exists, (409, "ResourceConflictException".to_owned(), "Function already exist: hello".to_owned()));
    let before = onrush_catalog::CatalogStore::watch(&*bench.store).borrow().clone();
    for (member, value, kind, words) in [
        ("Role", json!("r1"), "ValidationException", "at 'role'"),
        ("Timeout", json!(0), "ValidationException", "at 'timeout'"),
        ("FunctionName", json!("a b"), "ValidationException", "at 'functionName'"),
        ("Layers", json!(["arn:aws:lambda:::layer"]), "InvalidParameterValueException", "Layers"),
        ("PackageType", json!("Image"), "InvalidParameterValueException", "expected Zip"),
        ("Code", json!({ "ZipFile": "eA==" }), "InvalidParameterValueException", "Could not unzip"),
        ("Code", json!({ "S3Bucket": "b" }), "InvalidParameterValueException", "ZipFile"),
        ("Code", json!({ "SourceKMSKeyArn": "arn:aws:kms:::k" }), "InvalidParameterValueException", "SourceKMSKeyArn"),
        (
            "Environment",
            json!({ "Variables": { "A": "x".repeat(5_000) } }),
            "InvalidParameterValueException",
            "4KB limit",
        ),
        ("Environment", json!({ "Variables": { "_HANDLER": "x" } }), "InvalidParameterValueException", "reserved keys"),
    ] {
        let mut function = hello();
        function["FunctionName"] = json!("other");
        function[member] = value;
        let (status, exception, text) = refused(&bench, &create, function).await;
        assert_eq!((status, exception.as_str()), (400, kind), "{member}: {text}");
        assert!(text.contains(words), "{member}: {text}");
    }
    bench.runtime.refuse();
    let mut unfit = hello();
    unfit["FunctionName"] = json!("other");
    assert!(refused(&bench, &create, unfit).await.2.contains("not a component"));
    assert_eq!(**onrush_catalog::CatalogStore::watch(&*bench.store).borrow(), *before);
    assert_eq!(refused(&bench, "GET /2015-03-31/nothing", Value::Null).await.1, "UnknownOperationException");
}

#[tokio::test]
async fn a_retry_creates_the_function_once() {
    let bench = bench();
    for _ in 0..2 {
        let id = "8d0fc0ed-6a32-4143-88e6-7dcbe6beeb0c";
        let request = Request::post(FUNCTIONS).header("amz-sdk-invocation-id", id);
        assert_eq!(send(&bench, request, hello().to_string()).await.status(), 201);
    }
}

#[tokio::test]
async fn requests_need_a_valid_signature_if_there_are_keys() {
    let bench = bench_with_keys();
    let unknown = refused(&bench, &format!("GET {FUNCTIONS}"), Value::Null).await;
    assert_eq!((unknown.0, unknown.1.as_str()), (403, "UnrecognizedClientException"));
    let unsigned = Request::get(FUNCTIONS).body(HttpBody::empty()).unwrap();
    let answer = bench.api.router().unwrap().oneshot(unsigned).await.unwrap();
    assert_eq!(answer.headers()["x-amzn-errortype"], "MissingAuthenticationTokenException");
}

#[tokio::test(start_paused = true)]
async fn an_unsigned_upload_is_refused_before_it_is_read_or_takes_a_permit() {
    let bench = bench_with_keys();
    let all = bench.api.config().max_uploads;
    let _permits: Vec<_> = (0..all).map(|_| bench.api.acquire_upload_permit().unwrap()).collect();
    let never = HttpBody::from_stream(futures::stream::pending::<std::io::Result<Vec<u8>>>());
    let refused = send(&bench, Request::post(FUNCTIONS), never).await;
    assert_eq!(refused.headers()["x-amzn-errortype"], "UnrecognizedClientException");
}

#[tokio::test]
async fn a_private_cluster_without_keys_refuses_signed_requests_with_instructions() {
    let bench = private_bench();
    assert_eq!(ask_api(&bench, "GET", FUNCTIONS, None).await.0, 401);
    let (status, why) = ask_api(&bench, "GET", FUNCTIONS, Some(SIGNED)).await;
    assert!(status == 401 && why.contains("--aws-keys"), "{status} {why}");
}
