//! Chains of calls, and the bodies that destinations get.

use bytes::Bytes;
use http::HeaderMap;
use onrush_invoke::{EventCall, headers::depth::header_depth};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::*;
use crate::{
    fake::{commit, deploy},
    record::{LargeBody, Target},
};

const ARN: &str = "arn:aws:lambda:eu-west-1:000000000000:function";

/// Records all requests. `mail` responses with `reply`, other functions with nothing.
#[derive(Default)]
struct Recorder {
    reply: Bytes,
    content_type: Mutex<Option<&'static str>>,
    requests: Mutex<Vec<(String, HeaderMap, Bytes)>>,
}

#[async_trait]
impl Invoke for Recorder {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let (head, body) = call.request.into_parts();
        let name = call.target.function.name.to_string();
        let reply = if name == "mail" { self.reply.clone() } else { Bytes::new() };
        let body = body.collect(usize::MAX).await.unwrap();
        self.requests.lock().push((name, head.headers, body));
        let mut response = Response::new(Body::whole(reply));
        if let Some(content_type) = *self.content_type.lock() {
            response.headers_mut().insert("content-type", content_type.parse().unwrap());
        }
        Ok(Reply { response, node: "n1".into(), load: LoadReport::default() })
    }
}

impl Recorder {
    /// The only body that `archive` has got.
    fn archived(&self) -> Bytes {
        let requests = self.requests.lock();
        let [_, (name, headers, body)] = &requests[..] else { panic!("{} requests", requests.len()) };
        assert!(name == "archive" && !headers.contains_key("x-onrush-incomplete"), "{name} {headers:?}");
        body.clone()
    }
}

/// `mail` with this response, whose results go to a function with this name.
async fn start(reply: impl Into<Bytes>, destination: &str) -> (Bench, Arc<Recorder>) {
    let recorder = Arc::new(Recorder { reply: reply.into(), ..Recorder::default() });
    let bench = Bench::start(recorder.clone()).await;
    deploy(&bench.catalog, "archive.default").await;
    bench.deploy(AsyncPolicy { on_success: Some(destination.to_owned()), ..AsyncPolicy::default() }).await;
    (bench, recorder)
}

async fn settle() {
    sleep(Duration::from_secs(30)).await;
}

async fn document_for(reply: impl Into<Bytes>) -> (InvocationId, Value) {
    let (bench, recorder) = start(reply, "archive").await;
    let id = bench.accept("", CallOptions::default()).await;
    settle().await;
    (id, serde_json::from_slice(&recorder.archived()).unwrap())
}

fn event(body: String, on_success: Option<String>) -> NewCall {
    let request = http::Request::post("http://mail/").body(Body::whole(body)).unwrap();
    let options =
        CallOptions { policy: AsyncPolicy { on_success, ..AsyncPolicy::default() }, ..CallOptions::default() };
    NewCall { request, event: Some(Box::new(EventCall { arn: format!("{ARN}:mail") })), ..new_call("", options) }
}

#[tokio::test(start_paused = true)]
async fn a_function_that_is_its_own_destination_runs_16_times_and_leaves_a_dead_letter() {
    let (bench, recorder) = start("", "mail").await;
    bench.accept("", CallOptions::default()).await;
    settle().await;
    let depths: Vec<_> = recorder.requests.lock().iter().map(|(_, headers, _)| header_depth(headers)).collect();
    assert_eq!(depths, (1..=16).collect::<Vec<_>>());
    let filter = LetterFilter::default();
    let letters = bench.queue.dead_letters(&filter).await.unwrap().letters;
    assert!(letters.len() == 1 && letters[0].1.why.contains("chain of 16 calls"), "{letters:?}");

    bench.queue.redrive(&filter, None, 1).await.unwrap();
    settle().await;
    assert_eq!(recorder.requests.lock().len(), 32, "an operator starts a new chain");
}

#[tokio::test(start_paused = true)]
async fn a_call_beyond_the_end_of_its_chain_is_refused() {
    let (bench, _) = start("", "archive").await;
    let at_depth = |depth| bench.queue.accept(new_call("", CallOptions { depth, ..CallOptions::default() }));
    assert!(at_depth(15).await.is_ok());
    for depth in [16, u32::MAX] {
        assert_eq!(at_depth(depth).await.unwrap_err().code, Code::BadRequest);
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_gets_replies_of_any_size_and_kind() {
    let text = "x".repeat(100_000);
    for (reply, expected, encoding) in [
        (Bytes::from(json!([text]).to_string()), json!([text]), Value::Null),
        (text.clone().into(), json!(text), Value::Null),
        (vec![0xff; 90_000].into(), json!("/".repeat(120_000)), json!({ "reply": "base64" })),
        (vec![0; 60_000].into(), json!("A".repeat(80_000)), json!({ "reply": "base64" })),
    ] {
        let (_, document) = document_for(reply).await;
        assert!(document["reply"] == expected && document["encoding"] == encoding && document["omitted"].is_null());
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_gets_text_that_looks_like_a_number_as_text() {
    let large = "1".repeat(100_000);
    for (content_type, reply, expected) in [
        ("text/plain;charset=UTF-8", "12345", json!("12345")),
        ("text/plain", &large, json!(large)),
        ("text/plain", r#"{"a": 1}"#, json!({ "a": 1 })),
        ("application/json", "12345", json!(12345)),
    ] {
        let (bench, recorder) = start(reply.to_owned(), "archive").await;
        *recorder.content_type.lock() = Some(content_type);
        bench.accept("", CallOptions::default()).await;
        settle().await;
        assert_eq!(serde_json::from_slice::<Value>(&recorder.archived()).unwrap()["reply"], expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_gets_numbers_with_all_their_digits() {
    let reply = r#"{"id":123456789012345678901234567890,"price":1.10}"#;
    let (bench, recorder) = start(reply, "archive").await;
    bench.accept("", CallOptions::default()).await;
    settle().await;
    assert!(String::from_utf8_lossy(&recorder.archived()).contains(reply));
}

#[tokio::test(start_paused = true)]
async fn a_document_says_which_reply_it_lacks_and_where_that_is() {
    // It is stored, but its base64 is above the limit for requests.
    let (id, document) = document_for(vec![0xff; 5 << 20]).await;
    let omitted = &document["omitted"]["reply"];
    assert_eq!((&document["reply"], &omitted["bytes"]), (&Value::Null, &json!(5 << 20)));
    assert_eq!(omitted["path"], format!("/v1/calls/{id}/result"));

    let (_, document) = document_for(vec![b'1'; 7 << 20]).await;
    assert!(document["omitted"]["reply"]["why"].as_str().unwrap().contains("max-reply"), "{document}");
}

#[tokio::test(start_paused = true)]
async fn the_record_of_an_event_has_its_large_request_which_is_deleted_afterwards() {
    let (bench, recorder) = start("{}", "archive").await;
    let payload = json!({ "text": "x".repeat(100_000) });
    let body = payload.to_string();
    let stored =
        StoredBody::Object(LargeBody { digest: Digest(Sha256::digest(&body).into()), size: body.len() as u64 });

    let archive = FunctionName::new(mail().namespace, "archive".parse().unwrap());
    bench.queue.set_paused(&archive, true).await.unwrap();
    bench.queue.accept(event(body, None)).await.unwrap();
    settle().await;
    assert!(bench.queue.read_body(&stored).await.is_ok());

    bench.queue.set_paused(&archive, false).await.unwrap();
    settle().await;
    let record: Value = serde_json::from_slice(&recorder.archived()).unwrap();
    assert!(record["requestPayload"] == payload && record["omitted"].is_null());
    assert!(bench.queue.read_body(&stored).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_destination_of_an_event_can_be_an_alias_with_a_configuration_of_its_own() {
    let (bench, _) = start("{}", "archive").await;
    let archive = FunctionName::new(mail().namespace, "archive".parse().unwrap());
    let changes = [("lambda.events:live".to_owned(), Some(r#"{"MaximumRetryAttempts":1}"#.to_owned()))].into();
    commit(&bench.catalog, Command::Annotate { name: archive.clone(), changes, expected: None }).await;
    bench.queue.set_paused(&archive, true).await.unwrap();

    for (qualifier, expected, retries) in [(":live", "live", 1), (":$LATEST", "latest", 2)] {
        bench.queue.accept(event("{}".to_owned(), Some(format!("{ARN}:archive{qualifier}")))).await.unwrap();
        settle().await;
        let (id, call) = bench.queue.list(None, 0).await.unwrap().0.remove(0);
        assert_eq!((call.function, call.target), (archive.clone(), Target::Function(expected.parse().unwrap())));
        assert_eq!((call.policy.is_event, call.policy.retries), (true, retries));
        bench.queue.cancel(id).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_length_that_a_sender_claims_does_not_cut_the_body() {
    let (bench, recorder) = start("", "archive").await;
    let mut call = new_call("0123456789", CallOptions::default());
    call.request.headers_mut().insert("content-length", 3.into());
    bench.queue.accept(call).await.unwrap();
    settle().await;
    assert_eq!(recorder.requests.lock()[0].1["content-length"], "10");
}
