//! Triggers: what calls a function without a client that waits, because it is time or something has happened elsewhere.

mod check; // what is wrong with a trigger
mod document; // the form in manifests, in requests and on disk

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::document::TriggerDocument;
use crate::{Label, Qualifier};

/// Maximum number of triggers of one function.
pub const TRIGGERS_PER_FUNCTION: usize = 100;

/// A trigger of a function. Its calls are asynchronous.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "TriggerDocument", into = "TriggerDocument")]
pub struct TriggerSpec {
    /// What starts the function.
    pub source: TriggerSource,
    /// Which version is called.
    pub qualifier: Qualifier,
    /// The path and query that the function sees.
    pub path: String,
}

/// What starts a function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TriggerSource {
    /// The time.
    Schedule(ScheduleSpec),
    /// A signed request of another service.
    Webhook(WebhookSpec),
    /// A change of an object store.
    Objects(ObjectsSpec),
    /// A message of a NATS JetStream.
    Nats(NatsSpec),
}

/// When a function is called, and with what.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ScheduleSpec {
    /// A cron line. Either this or `every` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
    /// The time between two calls, counted from the last change of the schedule.
    #[serde(with = "humantime_serde", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub every: Option<Duration>,
    /// The time zone of the cron line, such as `Europe/Berlin`. Default UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// What happens with ticks that the cluster has missed.
    #[serde(skip_serializing_if = "is_default")]
    pub missed: MissedTicks,
    /// What happens if the call of the last tick has not ended.
    #[serde(skip_serializing_if = "is_default")]
    pub overlap: Overlap,
    /// The method of the request. Default `POST`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// The body of the request. Default: a JSON document with the name of the schedule and the time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
}

/// What happens with ticks that the cluster has missed, because it was down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MissedTicks {
    /// The last one runs.
    #[default]
    Last,
    /// All run, up to a limit.
    All,
    /// None runs.
    None,
}

/// What happens if the call of the last tick has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// The next one begins nevertheless.
    #[default]
    Allow,
    /// The tick is left out.
    Skip,
    /// The next one waits for its end.
    Queue,
}

/// Requests of another service, which signs them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WebhookSpec {
    /// The name of the secret with which they are signed.
    #[schema(value_type = String)]
    pub secret: Label,
    /// How they are signed. `svix` is another name of `standard`.
    #[serde(default)]
    pub format: WebhookFormat,
    /// For `hmac`: the header with the signature. Default `x-signature`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// For `hmac`: the header with the id of a delivery. Without it, a repeated delivery calls the function again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

/// How a service signs its requests. All use HMAC-SHA256.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// As in Standard Webhooks, with its headers or with those of Svix.
    #[default]
    #[serde(alias = "svix")]
    Standard,
    /// As GitHub does it: `x-hub-signature-256`.
    Github,
    /// The body alone, in hexadecimal digits or base64.
    Hmac,
    /// As Stripe does it: a time and the body, in `stripe-signature`.
    Stripe,
    /// As Slack does it: a time and the body, in `x-slack-signature`.
    Slack,
}

/// Changes of an object store in the function's namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ObjectsSpec {
    /// The store.
    #[schema(value_type = String)]
    pub store: Label,
    /// Only objects whose key begins with this text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// Which changes; empty for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on: Vec<ObjectChange>,
}

/// A change of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ObjectChange {
    /// It was stored or replaced.
    Put,
    /// It was deleted.
    Delete,
}

/// Messages of a NATS JetStream, on the server of the operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NatsSpec {
    /// The stream.
    pub stream: String,
    /// Only messages with this subject, which may have wildcards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
}

impl TriggerSpec {
    /// A trigger that calls the newest version with the path `/`.
    pub fn new(source: TriggerSource) -> Self {
        Self { source, qualifier: Qualifier::Latest, path: "/".to_owned() }
    }

    /// The schedule, if this is one.
    pub const fn schedule(&self) -> Option<&ScheduleSpec> {
        if let TriggerSource::Schedule(schedule) = &self.source { Some(schedule) } else { None }
    }

    /// The webhook, if this is one.
    pub const fn webhook(&self) -> Option<&WebhookSpec> {
        if let TriggerSource::Webhook(webhook) = &self.source { Some(webhook) } else { None }
    }
}

impl WebhookFormat {
    /// The name in documents.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standard => "standard",
            Self::Github => "github",
            Self::Hmac => "hmac",
            Self::Stripe => "stripe",
            Self::Slack => "slack",
        }
    }
}

impl TriggerSource {
    /// The name of the kind, which is also its key in documents.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Schedule(_) => "schedule",
            Self::Webhook(_) => "webhook",
            Self::Objects(_) => "objects",
            Self::Nats(_) => "nats",
        }
    }
}

impl ObjectsSpec {
    /// Whether the trigger is about this change of an object in its store.
    pub fn matches(&self, key: &str, change: ObjectChange) -> bool {
        key.starts_with(&self.prefix) && (self.on.is_empty() || self.on.contains(&change))
    }
}

impl ObjectChange {
    /// The name in documents.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
