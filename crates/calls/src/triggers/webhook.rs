//! Webhooks: requests of other services, which sign them with a secret. The signature replaces the token of a client.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::HeaderMap;
use onrush_types::{
    Code, CodedError, DEFAULT_NAMESPACE, Digest, FunctionName, InvocationId, Label, SecretName, SecretValue,
    WebhookFormat, WebhookSpec,
};
use sha2::Sha256;

use super::{Event, EventSink};
use crate::CallQueue;

/// The beginning of the paths of webhooks, followed by `NAME` or `NAME.NAMESPACE`.
const PREFIX: &str = "/webhook/";

/// How much older or newer than now a signed time may be, as Standard Webhooks recommends it.
const TOLERANCE_SECONDS: u64 = 5 * 60;

/// The header with the signature if the webhook does not name one.
const DEFAULT_SIGNATURE: &str = "x-signature";

/// Reads a secret, or says why it cannot be read.
pub type ReadSecret = Arc<dyn Fn(&SecretName) -> Result<SecretValue, String> + Send + Sync>;

/// All webhooks of the cluster.
pub struct Webhooks {
    queue: Arc<CallQueue>,
    read_secret: ReadSecret,
}

/// The webhook that a request is for.
pub struct Webhook {
    events: EventSink,
    spec: WebhookSpec,
    read_secret: ReadSecret,
}

impl Webhooks {
    /// Webhooks whose calls go to this queue.
    pub fn new(queue: Arc<CallQueue>, read_secret: ReadSecret) -> Arc<Self> {
        Arc::new(Self { queue, read_secret })
    }

    /// The webhook with this path. Routes have all other paths.
    pub fn find(&self, path: &str) -> Option<Webhook> {
        let name = path.strip_prefix(PREFIX)?;
        let (name, namespace) = name.split_once('.').unwrap_or((name, DEFAULT_NAMESPACE));
        let name = name.parse::<Label>().ok()?;
        let namespace = namespace.parse::<Label>().ok()?;
        let catalog = self.queue.parts.catalog.borrow();
        let (function, trigger) = catalog.trigger(&namespace, &name)?;
        let spec = trigger.spec.webhook()?.clone();
        let events = EventSink::new(&self.queue, function, &name, trigger);
        Some(Webhook { events, spec, read_secret: Arc::clone(&self.read_secret) })
    }
}

impl Webhook {
    /// The function that it starts.
    pub const fn function(&self) -> &FunctionName {
        self.events.function()
    }

    /// Maximum size of a body.
    pub fn max_body(&self) -> usize {
        usize::try_from(self.events.queue.config.max_body.0).unwrap_or(usize::MAX)
    }

    /// Accepts the call for a delivery, under this id. Returns the id of the first call if the delivery is a
    /// repetition.
    ///
    /// # Errors
    /// The signature is not valid, or the call was not accepted.
    pub async fn receive(
        &self,
        call: InvocationId,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<InvocationId, CodedError> {
        let namespace = self.events.function().namespace.clone();
        let secret = (self.read_secret)(&SecretName::new(namespace, self.spec.secret.clone()));
        let secret = secret.map_err(|why| CodedError { code: Code::Unavailable, why })?;
        let now = self.events.queue.parts.clock.now_ms() / 1_000;
        let id = check_signature(&self.spec, secret.expose(), &headers, &body, now).map_err(|why| CodedError {
            code: Code::Unauthenticated,
            why: format!("webhook {}: {why}; check the secret {} on both sides", self.events.name(), self.spec.secret),
        })?;
        self.events.accept(call, Event { id, headers, body }).await
    }
}

/// Checks the signature of a delivery, and returns its id.
fn check_signature(
    spec: &WebhookSpec,
    secret: &str,
    headers: &HeaderMap,
    body: &[u8],
    now: u64,
) -> Result<Option<String>, String> {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let require = |name: &str| header(name).ok_or_else(|| format!("the header {name} is missing"));
    let is_valid = match spec.format {
        WebhookFormat::Github => {
            let signature = require("x-hub-signature-256")?.strip_prefix("sha256=");
            signature.and_then(decode).is_some_and(|signature| is_signed(secret.as_bytes(), &[body], &signature))
        }
        WebhookFormat::Hmac => {
            let signature = require(spec.signature.as_deref().unwrap_or(DEFAULT_SIGNATURE))?;
            let signature = decode(signature.strip_prefix("sha256=").unwrap_or(signature));
            signature.is_some_and(|signature| is_signed(secret.as_bytes(), &[body], &signature))
        }
        WebhookFormat::Standard => {
            let id = require("webhook-id")?;
            let time = require("webhook-timestamp")?;
            if time.parse::<u64>().ok().is_none_or(|time| time.abs_diff(now) > TOLERANCE_SECONDS) {
                return Err("the signature is too old, or a clock is wrong".to_owned());
            }
            let key = standard_key(secret);
            let signed: [&[u8]; 5] = [id.as_bytes(), b".", time.as_bytes(), b".", body];
            let mut signatures = require("webhook-signature")?.split_whitespace();
            signatures.any(|signature| {
                let signature = signature.strip_prefix("v1,").and_then(decode);
                signature.is_some_and(|signature| is_signed(&key, &signed, &signature))
            })
        }
    };
    if !is_valid {
        return Err("the signature does not match the body".to_owned());
    }
    let id = match spec.format {
        WebhookFormat::Github => Some("x-github-delivery"),
        WebhookFormat::Standard => Some("webhook-id"),
        WebhookFormat::Hmac => spec.id.as_deref(),
    };
    Ok(id.and_then(header).map(str::to_owned))
}

/// Whether these parts together have this signature. Takes the same time wherever it differs.
fn is_signed(key: &[u8], parts: &[&[u8]], signature: &[u8]) -> bool {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    parts.iter().fold(mac, |mac, part| mac.chain_update(part)).verify_slice(signature).is_ok()
}

/// A signature in hexadecimal digits or base64.
fn decode(text: &str) -> Option<Vec<u8>> {
    text.parse::<Digest>().map(|digest| digest.0.to_vec()).ok().or_else(|| STANDARD.decode(text).ok())
}

/// Services show keys of Standard Webhooks in base64, after a prefix.
fn standard_key(secret: &str) -> Vec<u8> {
    let encoded = secret.strip_prefix("whsec_").and_then(|key| STANDARD.decode(key).ok());
    encoded.unwrap_or_else(|| secret.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    const NOW: u64 = 1_614_265_330;

    fn webhook(format: WebhookFormat) -> WebhookSpec {
        WebhookSpec { secret: "key".parse().unwrap(), format, signature: None, id: Some("x-id".to_owned()) }
    }

    fn check(
        spec: &WebhookSpec,
        secret: &str,
        pairs: &[(&'static str, &str)],
        body: &str,
    ) -> Result<Option<String>, String> {
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        check_signature(spec, secret, &pairs.iter().map(header).collect(), body.as_bytes(), NOW)
    }

    /// The example in GitHub's documentation.
    #[test]
    fn signatures_of_github_are_checked() {
        let signature = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let headers = [("x-hub-signature-256", signature), ("x-github-delivery", "72d3162e")];
        let github = webhook(WebhookFormat::Github);
        let secret = "It's a Secret to Everybody";
        assert_eq!(check(&github, secret, &headers, "Hello, World!"), Ok(Some("72d3162e".to_owned())));
        for (secret, headers, body) in [
            (secret, &headers[..], "Hello, World?"),
            ("another secret", &headers[..], "Hello, World!"),
            (secret, &headers[1..], "Hello, World!"),
            (secret, &[("x-hub-signature-256", "sha256=75")][..], "Hello, World!"),
        ] {
            assert!(check(&github, secret, headers, body).is_err(), "{secret} {headers:?} {body}");
        }
    }

    /// The example in the specification of Standard Webhooks.
    #[test]
    fn standard_webhooks_have_a_signed_time() {
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        let signature = "v1,AAAA v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        let headers = |time| {
            [
                ("webhook-id", "msg_p5jXN8AQM9LWM0D4loKWxJek"),
                ("webhook-timestamp", time),
                ("webhook-signature", signature),
            ]
        };
        let body = "{\"test\": 2432232314}";
        let standard = webhook(WebhookFormat::Standard);
        let id = Ok(Some("msg_p5jXN8AQM9LWM0D4loKWxJek".to_owned()));
        assert_eq!(check(&standard, secret, &headers("1614265330"), body), id);
        assert!(check(&standard, secret, &headers("1614265331"), body).unwrap_err().contains("does not match"));
        assert!(check(&standard, secret, &headers("1614265000"), body).unwrap_err().contains("too old"));
    }

    #[test]
    fn other_services_sign_the_body_in_one_of_two_forms() {
        let mac = Hmac::<Sha256>::new_from_slice(b"k").unwrap().chain_update(b"hi");
        let mac: [u8; 32] = mac.finalize().into_bytes().into();
        let hexadecimal = Digest(mac).to_string();
        let base64 = STANDARD.encode(mac);
        let hmac = webhook(WebhookFormat::Hmac);
        for signature in [base64.as_str(), &hexadecimal, &format!("sha256={hexadecimal}")] {
            let signed = [("x-signature", signature), ("x-id", "7")];
            assert_eq!(check(&hmac, "k", &signed, "hi"), Ok(Some("7".to_owned())), "{signature}");
            assert!(check(&hmac, "k", &signed, "ho").is_err());
        }
    }
}
