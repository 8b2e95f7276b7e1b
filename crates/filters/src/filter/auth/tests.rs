use jsonwebtoken::{Algorithm, EncodingKey, Header};
use onrush_types::RouteFilter;
use serde_json::json;

use super::*;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

fn auth(parameters: &serde_json::Value) -> Result<AuthFilter, String> {
    let used = RouteFilter { filter: "auth".into(), parameters: parameters.as_object().unwrap().clone() };
    super::super::build_filter(0, &used, &GatewayCount::default()).map_err(|problems| format!("{problems:?}"))
}

fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
    pairs.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
}

fn refusal(auth: &AuthFilter, headers: &HeaderMap) -> String {
    match auth.authenticate(headers) {
        Err(FilterRejection::Refused { error, header, .. }) => {
            assert_eq!(error.code, Code::Unauthenticated);
            assert_eq!(header.unwrap().0, WWW_AUTHENTICATE);
            error.message().to_owned()
        }
        other => panic!("{other:?}"),
    }
}

fn hash(key: &str) -> String {
    format!("sha256:{}", Digest(sha2::Sha256::digest(key).into()))
}

#[test]
fn only_known_keys_are_accepted() {
    let auth = auth(&json!({ "keys": [hash("first"), hash("second"), hash("")] })).unwrap();
    let first = auth.authenticate(&headers(&[("x-api-key", "first")])).unwrap();
    let second = auth.authenticate(&headers(&[("x-api-key", "second")])).unwrap();
    assert_ne!(first, second, "limits count them separately");
    for bad in [&[("x-api-key", "third")][..], &[("x-api-key", "")], &[], &[("authorization", "Bearer first")]] {
        assert!(refusal(&auth, &headers(bad)).contains("x-api-key"));
    }
}

#[test]
fn a_key_can_come_as_a_bearer_token() {
    let auth = auth(&json!({ "keys": [hash("k")], "header": "Authorization" })).unwrap();
    assert!(auth.authenticate(&headers(&[("authorization", "bearer k")])).is_ok());
    refusal(&auth, &headers(&[("authorization", "k")]));
}

#[test]
fn the_challenge_says_whether_the_token_was_invalid() {
    let auth = auth(&json!({ "keys": [hash("k")], "header": "Authorization" })).unwrap();
    let challenge = |sent: &HeaderMap| match auth.authenticate(sent) {
        Err(FilterRejection::Refused { header: Some(header), .. }) => header.1,
        other => panic!("{other:?}"),
    };
    assert_eq!(challenge(&headers(&[])), "Bearer");
    assert_eq!(challenge(&headers(&[("authorization", "Bearer x")])), r#"Bearer error="invalid_token""#);
}

fn token(algorithm: Algorithm, key: &EncodingKey, claims: &serde_json::Value) -> String {
    let token = onrush_jwt::testing::sign(&Header::new(algorithm), claims, key).unwrap();
    format!("Bearer {token}")
}

fn now() -> u64 {
    jsonwebtoken::get_current_timestamp()
}

#[test]
fn a_tokens_issuer_audience_and_time_are_checked() {
    let jwt =
        json!({ "algorithm": "HS256", "key": SECRET, "issuer": "id", "audience": ["shop", "till"], "leeway": "5s" });
    let auth = auth(&json!({ "jwt": jwt })).unwrap();
    let key = EncodingKey::from_secret(SECRET.as_bytes()).unwrap();
    let good = json!({ "sub": "ann", "iss": "id", "aud": "shop", "exp": now() + 60 });
    let with = |field: &str, value: serde_json::Value| {
        let mut claims = good.clone();
        claims[field] = value;
        headers(&[("authorization", &token(Algorithm::HS256, &key, &claims))])
    };
    let ann = auth.authenticate(&with("nbf", json!(now()))).unwrap();
    assert_eq!(auth.authenticate(&with("exp", json!(now() + 9))).unwrap(), ann, "the subject identifies the caller");
    assert_ne!(auth.authenticate(&with("sub", json!("bob"))).unwrap(), ann);
    assert_ne!(auth.authenticate(&with("sub", json!(42))).unwrap(), ann, "many issuers send a number");
    assert!(auth.authenticate(&with("exp", json!(now() - 2))).is_ok(), "within the leeway");
    for (field, value, expected) in [
        ("exp", json!(now() - 60), "expired"),
        ("exp", json!(null), "exp"),
        ("nbf", json!(now() + 60), "not valid yet"),
        ("iss", json!("other"), "another issuer"),
        ("iss", json!(null), "iss"),
        ("aud", json!("other"), "another audience"),
        ("aud", json!(null), "aud"),
    ] {
        let message = refusal(&auth, &with(field, value));
        assert!(message.contains(expected), "{field}: {message}");
    }
}

#[test]
fn the_algorithm_in_the_tokens_header_is_not_trusted() {
    let jwt = json!({ "algorithm": "HS256", "key": SECRET });
    let auth = auth(&json!({ "jwt": jwt })).unwrap();
    let claims = json!({ "exp": now() + 60 });
    let key = EncodingKey::from_secret(SECRET.as_bytes()).unwrap();
    let valid = token(Algorithm::HS256, &key, &claims);
    assert!(auth.authenticate(&headers(&[("authorization", &valid)])).is_ok());
    let other = token(Algorithm::HS512, &key, &claims);
    assert!(refusal(&auth, &headers(&[("authorization", &other)])).contains("another algorithm"));
    // {"alg":"none"}
    let payload = valid.split('.').nth(1).unwrap();
    let none = format!("Bearer eyJhbGciOiJub25lIn0.{payload}.");
    refusal(&auth, &headers(&[("authorization", &none)]));
    let forged =
        token(Algorithm::HS256, &EncodingKey::from_secret(b"another secret of another issuer").unwrap(), &claims);
    assert!(refusal(&auth, &headers(&[("authorization", &forged)])).contains("signature"));
    refusal(&auth, &headers(&[("authorization", &valid), ("authorization", &valid)]));
}

#[test]
fn a_token_that_requires_an_unknown_extension_is_refused() {
    let auth = auth(&json!({ "jwt": { "algorithm": "HS256", "key": SECRET } })).unwrap();
    let header = Header { crit: Some(vec!["bound-to".to_owned()]), ..Header::new(Algorithm::HS256) };
    let key = EncodingKey::from_secret(SECRET.as_bytes()).unwrap();
    let token = onrush_jwt::testing::sign(&header, &json!({ "exp": now() + 60 }), &key).unwrap();
    assert!(refusal(&auth, &headers(&[("authorization", &format!("Bearer {token}"))])).contains("crit"));
}

#[test]
fn invalid_credentials_do_not_reach_the_function() {
    let jwt = json!({ "algorithm": "HS256", "key": SECRET });
    let auth = auth(&json!({ "keys": [hash("k")], "jwt": jwt })).unwrap();
    let claims = json!({ "sub": "ann", "exp": now() + 60 });
    let signed = |secret: &[u8]| token(Algorithm::HS256, &EncodingKey::from_secret(secret).unwrap(), &claims);
    let good = signed(SECRET.as_bytes());
    let forged = signed(b"another secret of another issuer");
    for (key, token, forwarded) in [
        ("k", &good, &["authorization", "x-api-key"][..]),
        ("k", &forged, &["x-api-key"]),
        ("other", &good, &["authorization"]),
    ] {
        let mut headers = headers(&[("x-api-key", key), ("authorization", token)]);
        assert!(auth.authenticate(&headers).is_ok());
        auth.remove_credentials(&mut headers);
        let mut names: Vec<_> = headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        assert_eq!(names, forwarded, "{key}");
    }
}

#[test]
fn settings_without_protection_are_refused() {
    for (parameters, place) in [
        (json!({}), "filters[0].keys"),
        (json!({ "keys": ["secret"] }), "filters[0].keys[0]"),
        (json!({ "jwt": { "algorithm": "none", "key": SECRET } }), "filters[0].jwt.algorithm"),
        (json!({ "jwt": { "algorithm": "HS256", "key": "short" } }), "filters[0].jwt.key"),
        (json!({ "jwt": { "algorithm": "HS256" } }), "filters[0].jwt.key"),
        (json!({ "jwt": { "algorithm": "RS256", "key": SECRET } }), "filters[0].jwt.key"),
        (json!({ "jwt": { "algorithm": "RS256", "jwks": { "keys": [] } } }), "filters[0].jwt.jwks"),
        (json!({ "jwt": { "algorithm": "RS256", "jwks-url": "https://id" } }), "filters[0].jwt.jwks-url"),
        (json!({ "jwt": { "key": SECRET } }), "filters[0].jwt.algorithm"),
        (
            json!({ "keys": [hash("k")], "header": "authorization", "jwt": { "algorithm": "HS256", "key": SECRET } }),
            "filters[0].header",
        ),
    ] {
        let problems = auth(&parameters).unwrap_err();
        assert!(problems.contains(&format!("{place:?}")), "{parameters}: {problems}");
    }
}

#[test]
fn a_key_of_a_jwk_set_is_found_by_its_id() {
    let secret = |byte: u8| vec![byte; 32];
    let jwk = |id: &str, byte: u8| {
        let mut jwk = onrush_jwt::testing::public_jwk(&EncodingKey::from_secret(&secret(byte)).unwrap()).unwrap();
        jwk["kid"] = id.into();
        jwk
    };
    let jwks = json!({ "keys": [jwk("old", 1), jwk("new", 2)] });
    for jwks in [jwks.clone(), json!(jwks.to_string())] {
        let auth = auth(&json!({ "jwt": { "algorithm": "HS256", "jwks": jwks } })).unwrap();
        let claims = json!({ "exp": now() + 60 });
        let signed = |kid: Option<&str>, byte| {
            let header = Header { kid: kid.map(str::to_owned), ..Header::new(Algorithm::HS256) };
            let token =
                onrush_jwt::testing::sign(&header, &claims, &EncodingKey::from_secret(&secret(byte)).unwrap()).unwrap();
            headers(&[("authorization", &format!("Bearer {token}"))])
        };
        assert!(auth.authenticate(&signed(Some("new"), 2)).is_ok());
        assert!(auth.authenticate(&signed(None, 1)).is_ok());
        refusal(&auth, &signed(Some("old"), 2));
        refusal(&auth, &signed(Some("unknown"), 2));
    }
}

#[test]
fn public_keys_verify_signatures_of_their_private_keys() {
    // These keys are used only by this test.
    let ec = EncodingKey::from_ec_pem(include_bytes!("keys/ec.pem")).unwrap();
    let rsa = EncodingKey::from_rsa_pem(include_bytes!("keys/rsa.pem")).unwrap();
    let ec_public = include_str!("keys/ec.pub.pem");
    let rsa_public = include_str!("keys/rsa.pub.pem");
    let claims = json!({ "exp": now() + 60 });
    for (name, algorithm, private, public) in [
        ("ES256", Algorithm::ES256, &ec, ec_public),
        ("RS256", Algorithm::RS256, &rsa, rsa_public),
        ("PS384", Algorithm::PS384, &rsa, rsa_public),
    ] {
        let auth = auth(&json!({ "jwt": { "algorithm": name, "key": public } })).unwrap();
        let signed = token(algorithm, private, &claims);
        assert!(auth.authenticate(&headers(&[("authorization", &signed)])).is_ok(), "{name}");
        let (start, signature) = signed.rsplit_once('.').unwrap();
        let flipped = if signature.starts_with('A') { "B" } else { "A" };
        let forged = format!("{start}.{flipped}{}", &signature[1..]);
        assert!(refusal(&auth, &headers(&[("authorization", &forged)])).contains("signature"), "{name}");
        // Algorithm confusion: an HMAC with the public key as its secret.
        let confused = token(Algorithm::HS256, &EncodingKey::from_secret(public.as_bytes()).unwrap(), &claims);
        assert!(refusal(&auth, &headers(&[("authorization", &confused)])).contains("another algorithm"), "{name}");
    }
}

#[test]
fn a_caller_is_its_subject_and_issuer_until_its_token_expires() {
    let auth = auth(&json!({ "jwt": { "algorithm": "HS256", "key": SECRET } })).unwrap();
    let identify = |issuer: &str, subject: &str, expires: u64| {
        let claims = json!({ "iss": issuer, "sub": subject, "exp": expires });
        let token = token(Algorithm::HS256, &EncodingKey::from_secret(SECRET.as_bytes()).unwrap(), &claims);
        auth.identify(&headers(&[("authorization", &token)])).unwrap()
    };
    let ann = identify("id", "ann", now() + 60);
    assert!((50..=60).contains(&ann.valid_for.unwrap().as_secs()));
    assert_eq!(identify("id", "ann", now() + 900).name, ann.name, "a renewed token");
    assert_ne!(identify("id", "bob", now() + 60).name, ann.name);
    assert_ne!(identify("other", "ann", now() + 60).name, ann.name);
    assert!((10..=25).contains(&identify("id", "ann", now() - 5).valid_for.unwrap().as_secs()), "within the leeway");
}
