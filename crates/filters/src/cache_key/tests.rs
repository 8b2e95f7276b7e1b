use http::{Request, header::AUTHORIZATION};
use onrush_types::{FunctionName, Revision, VersionNumber};

use super::*;

fn plan(edit: impl FnOnce(&mut KeyOptions)) -> SharingPlan {
    let mut options = KeyOptions::default();
    edit(&mut options);
    let coalesce = CoalesceOptions { waiters: 1, share_errors: false, lock_age: Duration::from_secs(1) };
    SharingPlan::new(None, Some((&coalesce, &options)), [0; 32]).unwrap()
}

fn request(method: &str, uri: &str, headers: &[(&str, &str)]) -> Parts {
    let request =
        headers.iter().fold(Request::builder().method(method).uri(uri), |r, (name, value)| r.header(*name, *value));
    request.body(()).unwrap().into_parts().0
}

fn share(plan: &SharingPlan, parts: &Parts, body: &Body, idempotent: bool) -> ShareDecision {
    let function = FunctionName::new("default".parse().unwrap(), "f".parse().unwrap());
    let target = CallTarget::new(function, VersionNumber(1), Revision(1));
    let timeout = Duration::from_secs(3);
    plan.share(&ShareRequest { parts, body, target: &target, digest: &Digest([7; 32]), idempotent, timeout })
}

fn key(plan: &SharingPlan, parts: &Parts, body: &Body) -> SharingKey {
    match share(plan, parts, body, true) {
        ShareDecision::Share(sharing) => {
            assert_eq!(sharing.timeout, Some(Duration::from_secs(3)));
            sharing.key
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_key_depends_on_exactly_what_replies_may_depend_on() {
    let plan = plan(|options| options.vary = Some(vec!["accept-language".parse().unwrap()]));
    let base = request("GET", "http://h/a?b", &[]);
    let same = request("GET", "http://h/a?b", &[("user-agent", "x"), ("x-forwarded-for", "192.0.2.1")]);
    assert_eq!(key(&plan, &base, &Body::empty()), key(&plan, &same, &Body::empty()));
    assert_eq!(key(&plan, &base, &Body::empty()), key(&plan, &request("HEAD", "http://h/a?b", &[]), &Body::empty()));
    let others = [
        request("GET", "http://i/a?b", &[]),
        request("GET", "https://h/a?b", &[]),
        request("GET", "http://h/a?c", &[]),
        request("GET", "http://h/a", &[]),
        request("GET", "http://h/a?b", &[("accept-language", "de")]),
        request("GET", "http://h/a?b", &[("accept-language", "")]),
        request("GET", "http://h/a?b", &[("accept-language", "de"), ("accept-language", "en")]),
        request("GET", "http://h/a?b", &[("x-forwarded-host", "evil")]),
        request("GET", "http://h/a?b", &[("x-forwarded-prefix", "evil")]),
    ];
    let keys: std::collections::BTreeSet<_> = others.iter().map(|other| key(&plan, other, &Body::empty())).collect();
    assert_eq!(keys.len(), others.len());
    assert!(!keys.contains(&key(&plan, &base, &Body::empty())));
}

#[test]
fn the_key_depends_on_function_version_code_and_added_headers() {
    let options = KeyOptions::default();
    let coalesce = CoalesceOptions { waiters: 1, share_errors: false, lock_age: Duration::from_secs(1) };
    let parts = request("GET", "http://h/", &[]);
    let key = |salt: u8, name: &str, version, digest: u8| {
        let plan = SharingPlan::new(None, Some((&coalesce, &options)), [salt; 32]).unwrap();
        let function = FunctionName::new("default".parse().unwrap(), name.parse().unwrap());
        let target = CallTarget::new(function, VersionNumber(version), Revision(1));
        let request = ShareRequest {
            parts: &parts,
            body: &Body::empty(),
            target: &target,
            digest: &Digest([digest; 32]),
            idempotent: true,
            timeout: Duration::from_secs(1),
        };
        plan.key(&request, b"")
    };
    let keys = [key(0, "f", 1, 1), key(1, "f", 1, 1), key(0, "g", 1, 1), key(0, "f", 2, 1), key(0, "f", 1, 2)];
    assert_eq!(keys.iter().collect::<std::collections::BTreeSet<_>>().len(), 5);
    assert_eq!(key(0, "f", 1, 1), keys[0]);
}

#[test]
fn the_key_depends_on_the_name_of_a_vary_header() {
    let by = |name: &str| plan(|options| options.vary = Some(vec![name.parse().unwrap()]));
    let parts = request("GET", "http://h/", &[("x-tenant", "a"), ("x-region", "a")]);
    assert_ne!(key(&by("x-tenant"), &parts, &Body::empty()), key(&by("x-region"), &parts, &Body::empty()));
}

#[test]
fn the_key_can_ignore_the_host() {
    let plan = plan(|options| options.host = Some(false));
    let keys = ["http://h/a", "http://i/a"].map(|uri| key(&plan, &request("GET", uri, &[]), &Body::empty()));
    assert_eq!(keys[0], keys[1]);
}

#[test]
fn requests_with_credentials_share_nothing_unless_the_key_varies_by_them() {
    let plain = plan(|_| {});
    let varying = plan(|options| options.vary = Some(vec![AUTHORIZATION, COOKIE, "x-api-key".parse().unwrap()]));
    for header in ["authorization", "cookie", "x-api-key"] {
        let parts = request("GET", "http://h/", &[(header, "a")]);
        assert!(
            matches!(share(&plain, &parts, &Body::empty(), true), ShareDecision::Bypass(value) if value == "onrush; fwd=bypass")
        );
        let other = request("GET", "http://h/", &[(header, "b")]);
        assert_ne!(key(&varying, &parts, &Body::empty()), key(&varying, &other, &Body::empty()));
    }
}

#[test]
fn other_methods_and_bodies_share_only_with_the_body_option_and_an_idempotent_function() {
    let without_body = plan(|_| {});
    let with_body = plan(|options| options.body = Some(true));
    let get = request("GET", "http://h/", &[]);
    let post = request("POST", "http://h/", &[]);
    let shares = |plan: &SharingPlan, parts: &Parts, body: &'static str, idempotent| {
        matches!(share(plan, parts, &body.into(), idempotent), ShareDecision::Share(_))
    };
    for (plan, parts, body, idempotent, expected) in [
        (&without_body, &get, "", false, true),
        (&without_body, &get, "body", true, false),
        (&without_body, &post, "", true, false),
        (&with_body, &post, "body", true, true),
        (&with_body, &post, "body", false, false),
        (&with_body, &get, "body", true, true),
    ] {
        assert_eq!(shares(plan, parts, body, idempotent), expected, "{parts:?} {body} {idempotent}");
    }
    assert_ne!(key(&with_body, &post, &"one".into()), key(&with_body, &post, &"two".into()));
    let form = request("POST", "http://h/", &[("content-type", "application/x-www-form-urlencoded")]);
    assert_ne!(key(&with_body, &post, &"one".into()), key(&with_body, &form, &"one".into()));
    let stream = Body::stream(Body::whole("x"));
    assert!(
        matches!(share(&with_body, &post, &stream, true), ShareDecision::Bypass(_)),
        "a streamed body cannot be part of the key"
    );
}
