//! Webhooks: requests that other services sign with a shared secret. The signature replaces a client's token.

mod signature; // the formats of senders (pure)

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, header::CONTENT_TYPE};
use onrush_types::{
    Code, CodedError, DEFAULT_NAMESPACE, FunctionName, InvocationId, Label, SecretName, SecretValue, WebhookFormat,
    WebhookSpec,
};
use serde::Deserialize;

use self::signature::{Signature, respond_to_challenge};
use super::{Event, EventSink};
use crate::{
    CallQueue,
    accept::hash_text,
    metrics::{self, EventOutcome},
};

/// The path prefix of webhooks, followed by `NAME` or `NAME.NAMESPACE`.
const PREFIX: &str = "/webhook/";

/// Reads a secret, or says why it cannot be read.
pub type ReadSecret = Arc<dyn Fn(&SecretName) -> Result<SecretValue, String> + Send + Sync>;

/// Routes request paths to the cluster's webhooks.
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

/// The response to a valid delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WebhookResponse {
    /// The call is stored.
    Accepted(InvocationId),
    /// The call is stored, for a Slack command or interaction. Slack needs status 200, and shows any body to its user.
    Acknowledged(InvocationId),
    /// Slack verifies the URL, and expects this text as the body.
    SlackChallenge(String),
    /// A sender of Standard Webhooks verifies the URL, and expects this text in `webhook-challenge-response`.
    StandardChallenge(String),
}

/// The fields of a signed body that Stripe and Slack use instead of headers.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Envelope {
    /// Stripe's id of the event.
    id: Option<String>,
    /// Slack's id of the event.
    event_id: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    challenge: Option<String>,
}

impl Webhooks {
    /// `read_secret` is called for every delivery, so a rotated secret applies immediately.
    pub fn new(queue: Arc<CallQueue>, read_secret: ReadSecret) -> Arc<Self> {
        Arc::new(Self { queue, read_secret })
    }

    /// The webhook at this path; `None` if the path is left to the routes.
    pub fn find(&self, path: &str) -> Option<Webhook> {
        let name = path.strip_prefix(PREFIX)?;
        let (name, namespace) = name.split_once('.').unwrap_or((name, DEFAULT_NAMESPACE));
        let name = name.parse::<Label>().ok()?;
        let namespace = namespace.parse::<Label>().ok()?;

        let catalog = self.queue.deps.catalog.borrow();
        let (function, trigger) = catalog.trigger(&namespace, &name)?;
        let spec = trigger.spec.webhook()?.clone();
        let events = EventSink::new(&self.queue, function, &name, trigger);
        Some(Webhook { events, spec, read_secret: Arc::clone(&self.read_secret) })
    }
}

impl Webhook {
    /// The function that the webhook starts.
    pub const fn function(&self) -> &FunctionName {
        self.events.function()
    }

    /// Maximum size of a body.
    pub fn max_body(&self) -> usize {
        self.events.max_body()
    }

    /// Records a delivery that could not be received, such as one above the limit.
    pub fn report_refusal(&self, why: &str) {
        metrics::count_event(self.events.source().kind(), EventOutcome::Refused);
        self.events.report_refusal(why);
    }

    /// Verifies a delivery, and accepts its call under the id `call`. A duplicate gets the id of the first call.
    ///
    /// # Errors
    /// The signature is not valid, or the call was not accepted.
    pub async fn receive(&self, call: InvocationId, mut event: Event) -> Result<WebhookResponse, CodedError> {
        let format = self.spec.format;
        let secret = self.open_secret()?;

        if format == WebhookFormat::Standard
            && let Some(challenge) = event.headers.get("webhook-challenge")
            && let Some(response) = respond_to_challenge(secret.expose(), challenge.as_bytes())
        {
            return Ok(WebhookResponse::StandardChallenge(response));
        }

        let signature = self.verify(&secret, &event.headers, &event.body)?;

        let has_envelope = matches!(format, WebhookFormat::Stripe | WebhookFormat::Slack);
        event.id = if has_envelope {
            let Envelope { id, event_id, kind, challenge } = serde_json::from_slice(&event.body).unwrap_or_default();
            let is_verification = format == WebhookFormat::Slack && kind.as_deref() == Some("url_verification");
            if let Some(challenge) = challenge.filter(|_| is_verification) {
                return Ok(WebhookResponse::SlackChallenge(challenge));
            }
            // Without an id, the signed content identifies a replay.
            let signed = || hash_text(&[signature.time.unwrap_or_default(), &String::from_utf8_lossy(&event.body)]);
            Some(if format == WebhookFormat::Slack { event_id } else { id }.unwrap_or_else(signed))
        } else {
            signature.id.map(str::to_owned)
        };
        // Stripe's counters in the body can change between deliveries.
        event.ignores_changes = has_envelope;

        let is_interactive = format == WebhookFormat::Slack && is_form(&event.headers);
        let id = self.events.accept(call, event).await?;
        Ok(if is_interactive { WebhookResponse::Acknowledged(id) } else { WebhookResponse::Accepted(id) })
    }

    fn open_secret(&self) -> Result<SecretValue, CodedError> {
        let name = SecretName::new(self.function().namespace.clone(), self.spec.secret.clone());
        (self.read_secret)(&name).map_err(|why| {
            metrics::count_event(self.events.source().kind(), EventOutcome::Refused);
            self.events.report_failure(&why);
            CodedError { code: Code::Unavailable, why }
        })
    }

    fn verify<'a>(
        &self,
        secret: &SecretValue,
        headers: &'a HeaderMap,
        body: &Bytes,
    ) -> Result<Signature<'a>, CodedError> {
        let now = self.events.queue.deps.clock.now_ms() / 1_000;
        let verified = Signature::read(&self.spec, headers)
            .and_then(|signature| signature.verify(&self.spec, secret.expose(), body, now).map(|()| signature));
        verified.map_err(|why| {
            metrics::count_event(self.events.source().kind(), EventOutcome::Unauthenticated);
            self.events.report_refusal(&why);
            CodedError { code: Code::Unauthenticated, why: format!("webhook {}: {why}", self.events.name()) }
        })
    }
}

fn is_form(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/x-www-form-urlencoded"))
}

#[cfg(test)]
mod tests;
