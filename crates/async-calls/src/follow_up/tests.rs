use serde_json::{Value, json};

use super::*;
use crate::{fake::call_record, record::StoredResponse};

fn ended(end: CallEnd, change: impl FnOnce(&mut CallRecord)) -> EndedCall {
    let mut call = call_record("thumb");
    call.attempts = 1;
    change(&mut call);
    let answer = StoredResponse {
        status: 200,
        headers: vec![("content-type".to_owned(), "image/png".into()), ("date".to_owned(), "x".into())],
        body: StoredBody::Inline(r#"{"a":1}"#.into()),
        is_event_error: false,
        node: "n1".to_owned(),
    };
    EndedCall { call, end, ended_ms: 2_500, answer: Some(answer), why: String::new() }
}

fn follow(ended: &EndedCall, request: Option<&StoredRequest>) -> Vec<PreparedCall> {
    let config = Config { retries: 7, ..Config::default() };
    let context = FollowUpContext { request, catalog: &Catalog::default(), config: &config };
    follow_up_calls(InvocationId::new(), ended, &context)
}

fn document(call: &PreparedCall) -> Value {
    let StoredBody::Inline(body) = &call.request.body else { panic!() };
    serde_json::from_slice(body).unwrap()
}

#[test]
fn a_callback_gets_the_reply_whatever_it_is() {
    let url = "https://a.example/done";
    for end in [CallEnd::Finished, CallEnd::RetriesExhausted] {
        let calls = follow(&ended(end, |call| call.policy.callback = Some(url.to_owned())), None);
        let [callback] = &calls[..] else { panic!("{calls:?}") };
        assert_eq!((callback.call.target.clone(), callback.call.policy.retries), (Target::Url(url.to_owned()), 4));
        let names: Vec<_> = callback.request.headers.iter().map(|(name, _)| name.as_str()).collect();
        assert!(names.contains(&"content-type") && names.contains(&"x-call-id") && !names.contains(&"date"));
    }
    let cancelled = ended(CallEnd::Cancelled, |call| call.policy.callback = Some(url.to_owned()));
    assert!(follow(&cancelled, None).is_empty());
}

#[test]
fn a_callback_is_sent_without_a_reply_that_was_too_large_and_says_so() {
    let mut finished = ended(CallEnd::Finished, |call| call.policy.callback = Some("https://a.example".to_owned()));
    finished.answer.as_mut().unwrap().body = StoredBody::TooLarge;
    let request = follow(&finished, None).remove(0).request;
    let header = |name| request.header(&HeaderName::from_static(name)).cloned();
    assert_eq!((&request.body, header("content-type")), (&StoredBody::Inline(Bytes::new()), None));
    assert_eq!((header("x-function-status"), header(OMITTED)), (Some("200".into()), Some(RESPONSE_NOT_STORED.into())));
}

#[test]
fn a_destination_depends_on_the_end_and_loops_are_cut() {
    let policy = |call: &mut CallRecord| {
        call.policy.on_success = Some("https://a.example".to_owned());
        call.policy.on_failure = Some("alarm".to_owned());
    };
    let success = follow(&ended(CallEnd::Finished, policy), None);
    assert_eq!(success[0].call.target, Target::Url("https://a.example".to_owned()));
    assert_eq!((&document(&success[0])["end"], &document(&success[0])["reply"]["a"]), (&json!("finished"), &json!(1)));
    let failure = follow(&ended(CallEnd::TooOld, policy), None);
    assert_eq!((failure[0].call.function.to_string(), failure[0].call.depth), ("alarm.default".to_owned(), 1));
    assert_eq!(failure[0].call.policy.retries, 7);
    let deep = ended(CallEnd::TooOld, |call| {
        policy(call);
        call.depth = MAX_DEPTH;
    });
    assert!(follow(&deep, None).is_empty());
}

#[test]
fn the_destination_of_an_event_gets_lambdas_record() {
    let event = ended(CallEnd::RetriesExhausted, |call| {
        call.policy.is_event = true;
        call.policy.on_failure = Some("alarm".to_owned());
    });
    let request = StoredRequest {
        method: "POST".to_owned(),
        uri: "http://thumb/".to_owned(),
        headers: Vec::new(),
        event_arn: Some("arn:aws:lambda:eu-west-1:000000000000:function:thumb:live".to_owned()),
        body: StoredBody::Inline("[7]".into()),
    };

    let calls = follow(&event, Some(&request));
    assert_eq!(calls[0].request.event_arn.as_deref(), Some("arn:aws:lambda:eu-west-1:000000000000:function:alarm"));
    let record = document(&calls[0]);
    assert_eq!(record["requestContext"]["condition"], "RetriesExhausted");
    assert_eq!((&record["requestPayload"], &record["responsePayload"]), (&json!([7]), &json!({ "a": 1 })));
    assert_eq!(record["timestamp"], "1970-01-01T00:00:02.500Z");
    assert!(record["responseContext"].get("functionError").is_none());
}
