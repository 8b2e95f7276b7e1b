//! Webhook signatures in the formats of their senders' libraries. All use HMAC-SHA256. Pure.

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig, general_purpose::STANDARD},
};
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::HeaderMap;
use onrush_types::{Digest, WebhookFormat, WebhookSpec};
use sha2::Sha256;

/// Maximum skew of a signed timestamp, as all these senders recommend.
const TOLERANCE_SECONDS: u64 = 5 * 60;

/// The header with the signature if the webhook does not name one.
const DEFAULT_SIGNATURE: &str = "x-signature";

/// The header by which each format is recognized, with the name of the format.
const SIGNATURE_HEADERS: [(&str, &str); 5] = [
    ("stripe-signature", "stripe"),
    ("x-slack-signature", "slack"),
    ("x-hub-signature-256", "github"),
    ("webhook-signature", "standard"),
    ("svix-signature", "standard"),
];

/// The libraries of Standard Webhooks read keys with and without padding.
const LENIENT_BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// What the headers of a delivery claim.
pub(super) struct Signature<'a> {
    /// The id of the delivery, if a header has it.
    pub(super) id: Option<&'a str>,
    /// In seconds since the Unix epoch.
    pub(super) time: Option<&'a str>,
    /// What is signed before the body.
    prefix: String,
    /// One of them must match. There are several while a sender rotates its key.
    candidates: Vec<&'a str>,
}

impl<'a> Signature<'a> {
    /// # Errors
    /// Which header is missing.
    pub(super) fn read(spec: &WebhookSpec, headers: &'a HeaderMap) -> Result<Self, String> {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let require = |name: &str| header(name).ok_or_else(|| describe_missing(name, spec.format, headers));
        let of_body =
            |id, candidate| Self { id, time: None, prefix: String::new(), candidates: Vec::from_iter(candidate) };
        Ok(match spec.format {
            WebhookFormat::Github => {
                of_body(header("x-github-delivery"), require("x-hub-signature-256")?.strip_prefix("sha256="))
            }
            WebhookFormat::Hmac => {
                let signature = require(spec.signature.as_deref().unwrap_or(DEFAULT_SIGNATURE))?;
                of_body(spec.id.as_deref().and_then(header), signature.strip_prefix("sha256=").or(Some(signature)))
            }
            WebhookFormat::Standard => {
                let family = if headers.contains_key("svix-signature") { "svix" } else { "webhook" };
                let signatures = require(&format!("{family}-signature"))?.split_whitespace();
                let id = require(&format!("{family}-id"))?;
                let time = require(&format!("{family}-timestamp"))?;
                let candidates = signatures.filter_map(|signature| signature.strip_prefix("v1,")).collect();
                Self { id: Some(id), time: Some(time), prefix: format!("{id}.{time}."), candidates }
            }
            WebhookFormat::Stripe => {
                let fields = require("stripe-signature")?.split(',').map(str::trim);
                let time = fields.clone().find_map(|field| field.strip_prefix("t="));
                let time = time.ok_or("the header stripe-signature has no time (t=...)")?;
                let candidates = fields.filter_map(|field| field.strip_prefix("v1=")).collect();
                Self { id: None, time: Some(time), prefix: format!("{time}."), candidates }
            }
            WebhookFormat::Slack => {
                let candidates = Vec::from_iter(require("x-slack-signature")?.strip_prefix("v0="));
                let time = require("x-slack-request-timestamp")?;
                Self { id: None, time: Some(time), prefix: format!("v0:{time}:"), candidates }
            }
        })
    }

    /// Checks the signature and its age. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// What is wrong, and what to check.
    pub(super) fn verify(&self, spec: &WebhookSpec, secret: &str, body: &[u8], now: u64) -> Result<(), String> {
        let is_signed_with = |key: &Vec<u8>| {
            // The body is hashed once, however many candidates a sender lists.
            let mac = new_mac(key).chain_update(&self.prefix).chain_update(body);
            let mut candidates = self.candidates.iter().filter_map(|text| decode_signature(text));
            candidates.any(|signature| mac.clone().verify_slice(&signature).is_ok())
        };
        if !find_keys(spec.format, secret).iter().any(is_signed_with) {
            return Err(format!(
                "the signature does not match the body; check the secret {} on both sides",
                spec.secret
            ));
        }

        let is_recent = |time: &str| time.parse::<u64>().is_ok_and(|time| time.abs_diff(now) <= TOLERANCE_SECONDS);
        if !self.time.is_none_or(is_recent) {
            return Err("the signature is too old, or a clock is wrong by more than five minutes".to_owned());
        }
        Ok(())
    }
}

/// The response to the endpoint verification of Standard Webhooks. Its key is derived, so it signs no delivery.
pub(super) fn respond_to_challenge(secret: &str, challenge: &[u8]) -> Option<String> {
    let key = find_keys(WebhookFormat::Standard, secret).into_iter().next()?;
    let derived = new_mac(&key).chain_update(b"wev-v1").finalize().into_bytes();
    Some(format!("v1,{}", STANDARD.encode(new_mac(&derived).chain_update(challenge).finalize().into_bytes())))
}

/// Keys of Standard Webhooks are base64 after an optional prefix, but some senders sign with the text itself.
fn find_keys(format: WebhookFormat, secret: &str) -> Vec<Vec<u8>> {
    let encoded = secret.trim().trim_prefix("whsec_");
    let decoded = (format == WebhookFormat::Standard).then(|| LENIENT_BASE64.decode(encoded).ok()).flatten();
    decoded.into_iter().chain([secret.as_bytes().to_vec()]).filter(|key| !key.is_empty()).collect()
}

fn new_mac(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC accepts keys of any length")
}

/// A signature in hexadecimal digits or base64.
fn decode_signature(text: &str) -> Option<Vec<u8>> {
    text.parse::<Digest>().map(|digest| digest.0.to_vec()).ok().or_else(|| STANDARD.decode(text).ok())
}

fn describe_missing(name: &str, format: WebhookFormat, headers: &HeaderMap) -> String {
    let other =
        SIGNATURE_HEADERS.iter().find(|(header, other)| *other != format.name() && headers.contains_key(*header));
    match other {
        Some((header, other)) => format!("the header {name} is missing; for {header}, set format = \"{other}\""),
        None => format!("the header {name} is missing"),
    }
}
