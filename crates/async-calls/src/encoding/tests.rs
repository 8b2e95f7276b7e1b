use onrush_types::Qualifier;

use super::*;

fn call(target: Target) -> CallRecord {
    CallRecord {
        function: FunctionName::new("shop".parse().unwrap(), "mail".parse().unwrap()),
        target,
        policy: CallPolicy {
            retries: 2,
            max_age_ms: 9,
            is_event: true,
            callback: Some("https://a.example".to_owned()),
            on_success: None,
            on_failure: Some("alarm".to_owned()),
            owner: Some("workflow/1".to_owned()),
            flow: None,
        },
        accepted_ms: 1,
        due_ms: 2,
        lease: Some(Lease { node: NodeId(3), generation: 4 }),
        attempts: 6,
        refusals: 7,
        order: Some(OrderPosition { key: "ab".to_owned(), ticket: 8 }),
        depth: 1,
        bytes: 300,
        history: vec![AttemptNote { at_ms: 1, why: "trap".to_owned() }],
    }
}

#[test]
fn calls_and_their_ends_read_back() {
    let headers = vec![("a".to_owned(), Bytes::from_static(b"\xff"))];
    for target in [
        Target::Function(Qualifier::Latest),
        Target::Function(Qualifier::Alias("live".parse().unwrap())),
        Target::Url("https://a.example/x".to_owned()),
    ] {
        let call = call(target);
        assert_eq!(CallRecord::decode(&call.encode()), Ok(call.clone()));
        for end in CallEnd::ALL {
            let body = StoredBody::Object(LargeBody { digest: Digest([7; 32]), size: 9 });
            let answer = StoredResponse {
                status: 503,
                headers: headers.clone(),
                body,
                is_event_error: true,
                node: "n1".to_owned(),
            };
            let ended = EndedCall { call: call.clone(), end, ended_ms: 8, answer: Some(answer), why: "why".to_owned() };
            assert_eq!(EndedCall::decode(&ended.encode()), Ok(ended));
        }
    }

    for body in [StoredBody::Inline("x".into()), StoredBody::Inline(Bytes::new()), StoredBody::TooLarge] {
        let request = StoredRequest {
            method: "POST".to_owned(),
            uri: "http://a/".to_owned(),
            headers: headers.clone(),
            event_arn: None,
            body,
        };
        assert_eq!(StoredRequest::decode(&request.encode()), Ok(request));
    }
}

/// What version 1 has written. Every later build must read it.
#[test]
fn version_1_reads_back_and_others_are_errors() {
    let known = KnownRequest { id: "ab".into(), digest: "c".into() };
    assert_eq!(Stored::encode(&known), &b"\x01\x0a\x02ab\x12\x01c"[..]);
    let stored = b"\x01\x0a\x04shop\x12\x04mail\x1a\x06latest\x28\x02\x30\x09\x58\x01\x60\x02";
    let call = CallRecord::decode(&Bytes::from_static(stored)).unwrap();
    assert_eq!((call.function.to_string(), call.policy.retries), ("mail.shop".to_owned(), 2));
    assert_eq!((call.policy.max_age_ms, call.accepted_ms, call.due_ms), (9, 1, 2));
    for damaged in [&b""[..], b"\x02", b"\x01\x0a\xff", b"\x01"] {
        assert!(CallRecord::decode(&Bytes::copy_from_slice(damaged)).is_err(), "{damaged:?}");
    }
}

#[test]
fn flows_read_back() {
    for flow in [FlowKey::Client("a/b".to_owned()), FlowKey::Step { name: "a".to_owned(), concurrency: 2, index: 3 }] {
        let mut call = call(Target::Function(Qualifier::Latest));
        call.policy.flow = Some(flow);
        assert_eq!(CallRecord::decode(&call.encode()), Ok(call));
    }
}
