//! Calls.

use std::time::Duration;

use onrush_catalog::Command;
use onrush_types::ClusterVersion;

use super::*;

const INVOKE: &str = "/2015-03-31/functions/hello/invocations";

async fn invoke(bench: &Bench, headers: &[(&str, &str)], payload: &'static str) -> Response<HttpBody> {
    let request = headers.iter().fold(Request::post(INVOKE), |request, (name, value)| request.header(*name, *value));
    send(bench, request, payload).await
}

async fn text(response: Response<HttpBody>) -> String {
    String::from_utf8(to_bytes(response.into_body(), 1 << 20).await.unwrap().to_vec()).unwrap()
}

fn answered(outcome: http::HeaderValue, payload: &'static str) -> http::Response<Body> {
    http::Response::builder().header(EVENT_OUTCOME, outcome).body(Body::from(payload)).unwrap()
}

#[tokio::test]
async fn an_event_is_passed_to_the_function_and_its_reply_is_returned() {
    let bench = created().await;
    let response = invoke(&bench, &[("x-amz-log-type", "Tail")], r#"{"a":1}"#).await;
    assert_eq!((response.status().as_u16(), &response.headers()["x-amz-executed-version"] == "$LATEST"), (200, true));
    let log = STANDARD.decode(response.headers()["x-amz-log-result"].as_bytes()).unwrap();
    let log = String::from_utf8(log).unwrap();
    assert!(
        log.starts_with("START RequestId: ") && log.contains("\ntail 1000\n") && log.contains("\nREPORT "),
        "{log}"
    );
    assert!(response.headers().get("x-amz-function-error").is_none());
    assert_eq!(text(response).await, r#"{"a":1}"#);
    let seen = bench.invoke.seen().await;
    assert_eq!((seen[0].2.as_str(), seen[0].3.path()), ("POST", "/"));

    assert_eq!(invoke(&bench, &[("x-amz-invocation-type", "DryRun")], "{}").await.status(), 204);
    assert_eq!(bench.invoke.seen().await.len(), 1);
}

#[tokio::test]
async fn function_errors_are_returned_unchanged() {
    let bench = created().await;
    let error = r#"{"errorMessage": "no", "errorType": "Oops"}"#;
    bench.invoke.then(Ok(answered(EVENT_FAILED, error))).await;
    let response = invoke(&bench, &[], "{}").await;
    assert_eq!((response.status().as_u16(), &response.headers()["x-amz-function-error"] == "Unhandled"), (200, true));
    assert_eq!(text(response).await, error);

    let page = http::Response::builder().status(404).body(Body::from("no such thing")).unwrap();
    bench.invoke.then(Ok(page)).await;
    let response = invoke(&bench, &[], "{}").await;
    assert_eq!(text(response).await, r#"{"errorMessage":"no such thing","errorType":"Http.404"}"#);
}

#[tokio::test]
async fn sdks_retry_only_calls_that_did_not_run() {
    let bench = created().await;
    for (error, status, kind) in [
        (InvokeError::deadline(onrush_invoke::Reached::MaybeRan, "late"), 200, "Sandbox.Timedout"),
        (InvokeError::function(Code::FunctionFailed, "trapped"), 200, "Runtime.ExitError"),
        (InvokeError::interrupted(Code::OutcomeUnknown, "connection reset"), 200, "Onrush.OutcomeUnknown"),
        (InvokeError::refused(Code::Overloaded, "full"), 429, "TooManyRequestsException"),
        (InvokeError::refused(Code::Unavailable, "nobody"), 500, "ServiceException"),
    ] {
        bench.invoke.then(Err(error.retry_after(Duration::from_secs(2)))).await;
        let response = invoke(&bench, &[], "{}").await;
        assert_eq!(response.status(), status, "{kind}");
        if status == 200 {
            assert!(text(response).await.contains(kind), "{kind}");
        } else {
            assert_eq!(response.headers()["x-amzn-errortype"], kind);
        }
    }
}

#[tokio::test]
async fn invalid_calls_are_refused_before_anything_runs() {
    let bench = created().await;
    for (headers, payload, kind, words) in [
        (vec![("x-amz-invocation-type", "Event")], "no json", "InvalidRequestContentException", "Could not parse"),
        (vec![("x-amz-invocation-type", "Later")], "{}", "ValidationException", "invocationType"),
        (vec![], "no json", "InvalidRequestContentException", "Could not parse payload into json"),
        (vec![("x-amz-client-context", "%%")], "{}", "InvalidRequestContentException", "Client context"),
        (vec![("x-amz-tenant-id", "t")], "{}", "InvalidParameterValueException", "for each tenant"),
    ] {
        let response = invoke(&bench, &headers, payload).await;
        assert_eq!(response.headers()["x-amzn-errortype"], kind);
        let body = text(response).await;
        assert!(body.contains(words), "{body}");
    }
    for name in ["unknown", "hello:7", "hello:live", "hello:$LATEST.PUBLISHED"] {
        let (status, _, why) = refused(&bench, &format!("POST {FUNCTIONS}/{name}/invocations"), json!({})).await;
        assert_eq!((status, why.ends_with(name)), (404, true), "{why}");
    }
    assert!(bench.invoke.seen().await.is_empty());
}

#[tokio::test]
async fn a_reply_may_be_100_bytes_larger_than_a_request() {
    let bench = bench_with(Config { max_call_body: 4, ..Config::default() });
    assert_eq!(ask(&bench, &format!("POST {FUNCTIONS}"), hello()).await.0, 201);
    for (bytes, is_whole) in [(104, true), (105, false)] {
        let reply = http::Response::builder().header(EVENT_OUTCOME, EVENT_ANSWERED);
        bench.invoke.then(Ok(reply.body(Body::whole("1".repeat(bytes))).unwrap())).await;
        let reply = text(invoke(&bench, &[], "{}").await).await;
        assert_eq!(reply.len() == bytes && !reply.contains("ResponseSizeTooLarge"), is_whole, "{reply}");
        assert!(is_whole || reply.contains("(104 bytes)"), "{reply}");
    }
}

#[tokio::test]
async fn a_streamed_reply_is_an_event_stream() {
    let bench = created().await;
    let path = "/2021-11-15/functions/hello/response-streaming-invocations";
    let response = send(&bench, Request::post(path), r#"{"a":1}"#).await;
    assert_eq!(response.headers()["content-type"], "application/vnd.amazon.eventstream");
    let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    let expected = [onrush_lambda::payload_chunk(br#"{"a":1}"#), onrush_lambda::invoke_complete(None, None)].concat();
    assert_eq!(bytes, expected);
    bench.invoke.then(Ok(answered(EVENT_FAILED, "boom"))).await;
    let response = send(&bench, Request::post(path), "{}").await;
    let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    assert_eq!(bytes, onrush_lambda::invoke_complete(Some(("Unhandled", "boom")), None));
}

#[tokio::test]
async fn an_event_is_accepted_with_the_settings_of_its_function() {
    let bench = created().await;
    let config = json!({
        "MaximumRetryAttempts": 0, "MaximumEventAgeInSeconds": 60,
        "DestinationConfig": { "OnSuccess": { "Destination": ARN }, "OnFailure": {} },
    });
    assert_eq!(ask(&bench, "PUT /2019-09-25/functions/hello/event-invoke-config", config).await.0, 200);
    let response = invoke(&bench, &[("x-amz-invocation-type", "Event")], r#"{"a":1}"#).await;
    assert_eq!(response.status(), 202);
    let id = response.headers()["x-amzn-requestid"].to_str().unwrap().parse().unwrap();
    assert_eq!(text(response).await, "");
    let call = bench.calls.find(id).await.unwrap().unwrap();
    let policy = &call.record().policy;
    assert!(policy.is_event && policy.retries == 0 && policy.max_age_ms == 60_000, "{policy:?}");
    assert_eq!((policy.on_success.as_deref(), policy.on_failure.as_deref()), (Some(ARN), None));
    let deprecated = "/2014-11-13/functions/hello/invoke-async/";
    assert_eq!(send(&bench, Request::post(deprecated), "{}").await.status(), 202);
    let large = format!("\"{}\"", "1".repeat(1 << 20));
    let event = Request::post(INVOKE).header("x-amz-invocation-type", "Event");
    assert_eq!(send(&bench, event, large).await.status(), 413);
    assert!(bench.invoke.seen().await.is_empty());
}

#[tokio::test]
async fn a_configuration_for_events_names_only_what_exists() {
    let bench = created().await;
    let put = "PUT /2019-09-25/functions/hello/event-invoke-config";
    for qualifier in ["live", "7"] {
        let (status, kind, _) =
            refused(&bench, &format!("{put}?Qualifier={qualifier}"), json!({ "MaximumRetryAttempts": 0 })).await;
        assert_eq!((status, kind.as_str()), (404, "ResourceNotFoundException"));
    }

    let on_failure = |arn: &str| json!({ "DestinationConfig": { "OnFailure": { "Destination": arn } } });
    let misspelt = json!({ "DestinationConfig": { "OnFail": { "Destination": ARN } } });
    for config in [on_failure("hello"), on_failure(&format!("{ARN}:live")), on_failure(&format!("{ARN}:1")), misspelt] {
        assert_eq!(refused(&bench, put, config.clone()).await.1, "InvalidParameterValueException", "{config}");
    }
    assert!(refused(&bench, put, on_failure("arn:aws:sqs:eu-west-1:1:queue")).await.2.contains("only functions"));

    commit(&bench, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
    assert!(refused(&bench, put, on_failure(&format!("{ARN}:1"))).await.2.contains("no such version"));
    assert_eq!(ask(&bench, &format!("POST {FUNCTIONS}/hello/versions"), json!({})).await.0, 201);
    for arn in [format!("{ARN}:1"), format!("{ARN}:$LATEST")] {
        assert_eq!(ask(&bench, put, on_failure(&arn)).await.0, 200);
        let response = invoke(&bench, &[("x-amz-invocation-type", "Event")], "{}").await;
        let id = response.headers()["x-amzn-requestid"].to_str().unwrap().parse().unwrap();
        assert_eq!(bench.calls.find(id).await.unwrap().unwrap().record().policy.on_failure, Some(arn));
    }
}

#[tokio::test]
async fn a_handler_that_invokes_itself_is_stopped_by_the_depth_in_its_trace_id() {
    let bench = created().await;
    let trace = |depth: u32| format!("Root=1-5759e988-bd862e3fe1be46a994272793;Sampled=0;OnrushDepth={depth}");
    let response = invoke(&bench, &[("x-amz-invocation-type", "Event"), ("x-amzn-trace-id", &trace(15))], "{}").await;
    let id = response.headers()["x-amzn-requestid"].to_str().unwrap().parse().unwrap();
    assert_eq!(bench.calls.find(id).await.unwrap().unwrap().record().depth, 15);
    for kind in ["Event", "RequestResponse"] {
        for (name, value) in [("x-amzn-trace-id", trace(16).as_str()), ("x-onrush-depth", "16")] {
            let response = invoke(&bench, &[("x-amz-invocation-type", kind), (name, value)], "{}").await;
            assert_eq!(response.headers()["x-amzn-errortype"], "RecursiveInvocationException", "{kind} {name}");
        }
    }
}

#[tokio::test]
async fn calls_of_other_clients_end_with_their_chain_too() {
    let bench = created().await;
    for (path, accepted) in
        [("/async-function/hello", 202), ("/function/hello", 200), ("/v1/calls?function=hello", 202)]
    {
        for (depth, status) in [("15", accepted), ("16", 400)] {
            let request = Request::post(path).header("x-onrush-depth", depth).body(HttpBody::empty()).unwrap();
            let response = bench.api.router().unwrap().oneshot(request).await.unwrap();
            assert_eq!(response.status(), status, "{path} {depth}");
        }
    }
}
