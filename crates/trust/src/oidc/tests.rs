use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use super::*;

/// An identity provider on loopback whose keys can be replaced.
struct FakeProvider {
    url: String,
    keys: Arc<Mutex<Value>>,
}

/// A key of the provider.
struct SigningKey {
    id: &'static str,
    algorithm: Algorithm,
    key: EncodingKey,
}

impl SigningKey {
    // These keys are used in tests only.
    fn ec(id: &'static str) -> Self {
        let key = EncodingKey::from_ec_pem(include_bytes!("../../../filters/src/filter/auth/keys/ec.pem"));
        Self { id, algorithm: Algorithm::ES256, key: key.unwrap() }
    }

    fn rsa(id: &'static str) -> Self {
        let key = EncodingKey::from_rsa_pem(include_bytes!("../../../filters/src/filter/auth/keys/rsa.pem"));
        Self { id, algorithm: Algorithm::RS256, key: key.unwrap() }
    }

    fn public_jwk(&self) -> Value {
        let mut jwk = onrush_jwt::testing::public_jwk(&self.key).unwrap();
        jwk["kid"] = self.id.into();
        jwk
    }

    fn sign(&self, claims: &Value) -> String {
        let header = Header { kid: Some(self.id.to_owned()), ..Header::new(self.algorithm) };
        onrush_jwt::testing::sign(&header, claims, &self.key).unwrap()
    }
}

impl FakeProvider {
    async fn start(key: &SigningKey) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/realm", listener.local_addr().unwrap());
        // Real providers also publish keys of unsupported types.
        let keys = Arc::new(Mutex::new(json!({ "keys": [{ "kty": "new", "kid": "x" }, key.public_jwk()] })));
        let issuer = url.clone();
        let served = Arc::clone(&keys);
        tokio::spawn(async move {
            loop {
                let (mut connection, _) = listener.accept().await.unwrap();
                let mut request = vec![0; 4_096];
                let length = connection.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..length]).into_owned();
                let document = match request.split(' ').nth(1).unwrap() {
                    "/realm/.well-known/openid-configuration" => {
                        json!({ "issuer": issuer, "jwks_uri": format!("{issuer}/keys") })
                    }
                    "/realm/keys" => served.lock().clone(),
                    "/other/.well-known/openid-configuration" => {
                        json!({ "issuer": issuer, "jwks_uri": "http://evil/" })
                    }
                    other => panic!("{other}"),
                };
                let text = document.to_string();
                let reply = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{text}", text.len());
                connection.write_all(reply.as_bytes()).await.unwrap();
            }
        });
        Self { url, keys }
    }

    fn config(&self) -> OidcConfig {
        let rules = json!([{ "claim": "groups", "value": "ops", "allow": ["*:admin"] }]);
        let config = json!({ "issuer": self.url, "audience": "onrush", "name": "email", "rules": rules });
        serde_json::from_value(config).unwrap()
    }
}

/// The present time in seconds, as in claims.
fn now() -> u64 {
    jsonwebtoken::get_current_timestamp()
}

async fn fetch_keys(issuer: &OidcIssuer) {
    issuer.store_keys(issuer.fetch_keys().await);
}

#[tokio::test]
async fn a_user_has_the_permissions_of_its_claims_and_a_refusal_names_the_wrong_claim() {
    let key = SigningKey::ec("first");
    let provider = FakeProvider::start(&key).await;
    let issuer = OidcIssuer::new(provider.config()).unwrap();
    let valid = json!({
        "iss": provider.url,
        "aud": ["other", "onrush"],
        "exp": now() + 600,
        "email": "ann@example.com",
        "groups": ["ops"],
    });
    let early = issuer.authenticate(&key.sign(&valid), 0).unwrap_err();
    assert_eq!(early.code, Code::Unavailable, "no keys yet: {early}");
    fetch_keys(&issuer).await;
    let authenticate_with = |field: &str, value: Value| {
        let mut claims = valid.clone();
        claims[field] = value;
        issuer.authenticate(&key.sign(&claims), now() * 1_000)
    };
    let ann = authenticate_with("nbf", json!(now() + 30)).unwrap();
    assert_eq!(ann.to_string(), "oidc:ann@example.com");
    assert!(ann.may(None, Permission::Admin) && ann.may_somewhere(Permission::Deploy));
    assert!(authenticate_with("exp", json!(now() - 30)).is_ok(), "clocks may differ by a minute");
    for (field, value, code, why) in [
        ("exp", json!(now() - 90), Code::Unauthenticated, "exp"),
        ("exp", json!(null), Code::Unauthenticated, "exp"),
        ("nbf", json!(now() + 90), Code::Unauthenticated, "nbf"),
        ("iss", json!("https://id.example.com"), Code::Unauthenticated, "iss"),
        ("iss", json!(null), Code::Unauthenticated, "iss"),
        ("aud", json!("other"), Code::Unauthenticated, "aud"),
        ("aud", json!(null), Code::Unauthenticated, "aud"),
        ("groups", json!(["dev"]), Code::Forbidden, "groups"),
    ] {
        let refused = authenticate_with(field, value).unwrap_err();
        assert!(refused.code == code && refused.why.contains(why), "{field}: {refused}");
    }
    // The public key as the secret of an HMAC, another key with a known id, and no signature.
    let public_key =
        EncodingKey::from_secret(include_bytes!("../../../filters/src/filter/auth/keys/ec.pub.pem")).unwrap();
    let header = Header { kid: Some("first".to_owned()), ..Header::new(Algorithm::HS256) };
    let confused = onrush_jwt::testing::sign(&header, &valid, &public_key).unwrap();
    for forged in [confused, SigningKey::rsa("first").sign(&valid), "eyJhbGciOiJub25lIn0.e30.".to_owned()] {
        assert_eq!(issuer.authenticate(&forged, 0).unwrap_err().code, Code::Unauthenticated);
    }
}

#[tokio::test]
async fn an_unknown_key_triggers_a_fetch_but_not_more_often_than_allowed() {
    let first = SigningKey::ec("first");
    let second = SigningKey::rsa("second");
    let provider = FakeProvider::start(&first).await;
    let issuer = OidcIssuer::new(provider.config()).unwrap();
    fetch_keys(&issuer).await;
    let claims = json!({ "iss": provider.url, "aud": "onrush", "exp": now() + 600, "groups": "ops" });
    *provider.keys.lock() = json!({ "keys": [second.public_jwk()] });
    let soon = issuer.authenticate(&second.sign(&claims), 0).unwrap_err();
    let wait = soon.retry_after.expect("the client can try again").as_secs();
    assert_eq!(soon.code, Code::Unavailable, "the provider may have replaced its keys since the last fetch");
    assert!((20..=30).contains(&wait), "the keys were fetched a moment ago, the next time is in {wait} s");
    tokio::time::pause();
    tokio::time::advance(MIN_FETCH_INTERVAL).await;
    let later = issuer.authenticate(&second.sign(&claims), 0).unwrap_err();
    assert_eq!((later.code, later.retry_after), (Code::Unavailable, Some(Duration::from_secs(1))));
    issuer.fetch_wanted.notified().await;
    tokio::time::resume();
    fetch_keys(&issuer).await;
    assert!(issuer.authenticate(&second.sign(&claims), 0).is_ok());
    assert!(issuer.authenticate(&first.sign(&claims), 0).is_err(), "the provider has withdrawn the old key");
}

#[tokio::test]
async fn a_token_is_refused_for_good_if_a_fetch_did_not_bring_its_key() {
    let key = SigningKey::ec("first");
    let provider = FakeProvider::start(&key).await;
    let issuer = OidcIssuer::new(provider.config()).unwrap();
    fetch_keys(&issuer).await;
    let claims = json!({ "iss": provider.url, "aud": "onrush", "exp": now() + 600, "groups": "ops" });
    let foreign = SigningKey::rsa("foreign").sign(&claims);
    assert_eq!(issuer.authenticate(&foreign, 0).unwrap_err().code, Code::Unavailable);
    fetch_keys(&issuer).await;
    assert_eq!(issuer.authenticate(&foreign, 0).unwrap_err().code, Code::Unauthenticated);
    let other = SigningKey::rsa("other").sign(&claims);
    assert_eq!(issuer.authenticate(&other, 0).unwrap_err().code, Code::Unavailable);
}

#[tokio::test]
async fn a_rate_applies_to_each_user_across_its_tokens() {
    let key = SigningKey::ec("first");
    let provider = FakeProvider::start(&key).await;
    let config = OidcConfig { rate: Some("2/h".parse().unwrap()), ..provider.config() };
    let issuer = OidcIssuer::new(config).unwrap();
    fetch_keys(&issuer).await;
    let user = |name: &str, exp: u64| {
        let claims = json!({ "iss": provider.url, "aud": "onrush", "exp": exp, "groups": "ops", "email": name });
        issuer.authenticate(&key.sign(&claims), 0).unwrap()
    };
    issuer.check_rate(&user("ann", now() + 600)).unwrap();
    let refused = issuer.check_rate(&user("ann", now() + 700)).unwrap_err();
    assert!(
        refused.code == Code::RateLimited && refused.why.contains("ann") && refused.why.contains("2/h"),
        "{refused}"
    );
    assert!((1_700..=1_800).contains(&refused.retry_after.unwrap().as_secs()), "{refused:?}");
    issuer.check_rate(&user("bob", now() + 600)).unwrap();
}

#[tokio::test]
async fn a_verified_token_is_cached_but_not_beyond_its_expiry() {
    let key = SigningKey::ec("first");
    let provider = FakeProvider::start(&key).await;
    let issuer = OidcIssuer::new(provider.config()).unwrap();
    fetch_keys(&issuer).await;
    let exp = now() + 20;
    let now_ms = now() * 1_000;
    let token = key.sign(&json!({ "iss": provider.url, "aud": "onrush", "exp": exp, "groups": "ops" }));
    issuer.authenticate(&token, now_ms).unwrap();
    issuer.keys.store(Arc::new(ProviderKeys {
        verifier: None,
        fetched_at: Instant::now(),
        tried_at: Instant::now(),
        problem: "x".into(),
    }));
    assert!(issuer.authenticate(&token, exp * 1_000 - 1).is_ok());
    assert_eq!(issuer.authenticate(&token, exp * 1_000).unwrap_err().code, Code::Unavailable);
}

#[tokio::test]
async fn a_token_that_has_expired_by_the_clusters_time_is_refused_whatever_the_system_clock_says() {
    let key = SigningKey::ec("first");
    let provider = FakeProvider::start(&key).await;
    let issuer = OidcIssuer::new(provider.config()).unwrap();
    fetch_keys(&issuer).await;
    let token = key.sign(&json!({ "iss": provider.url, "aud": "onrush", "exp": now() + 600, "groups": "ops" }));
    let refusal = issuer.authenticate(&token, (now() + 3_600) * 1_000).unwrap_err();
    assert!(refusal.why.contains("expired"), "{}", refusal.why);
}

#[tokio::test]
async fn insecure_settings_and_foreign_documents_are_refused() {
    let provider = FakeProvider::start(&SigningKey::ec("first")).await;
    let issuer_with = |field: &str, value: Value| {
        let rules = json!([{ "claim": "groups", "value": "ops", "allow": ["*:admin"] }]);
        let mut config = json!({ "issuer": provider.url, "audience": "onrush", "rules": rules });
        config[field] = value;
        OidcIssuer::new(serde_json::from_value(config).unwrap())
    };
    for (field, value) in [
        ("issuer", json!("http://id.example.com")),
        ("jwks-url", json!("http://id.example.com/keys")),
        ("audience", json!("")),
        ("rules", json!([])),
    ] {
        assert!(issuer_with(field, value).unwrap_err()[0].what.ends_with(field), "{field}");
    }
    let other = issuer_with("issuer", json!(provider.url.replace("/realm", "/other"))).unwrap();
    let why = other.fetch_keys().await.unwrap_err();
    assert!(why.contains("is for the issuer"), "{why}");
}

#[tokio::test]
async fn keys_are_fetched_through_the_proxy() {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", proxy.local_addr().unwrap());
    let rules = json!([{ "claim": "groups", "value": "ops", "allow": ["*:admin"] }]);
    let config = json!({ "issuer": "https://id.invalid", "audience": "onrush", "rules": rules, "proxy": url });
    let issuer = OidcIssuer::new(serde_json::from_value(config).unwrap()).unwrap();
    tokio::spawn(async move { proxy.accept().await.map(drop) });
    let Err(problem) = issuer.fetch_keys().await else { panic!("the proxy has closed the connection") };
    assert!(problem.contains(&format!("proxy {url}")), "{problem}");
}
