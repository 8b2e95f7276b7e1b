//! Documents of triggers.

use onrush_proto::v1;
use serde::Serialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::enums::{LastCallState, TriggerKind, TriggerState};

/// A schedule or another trigger, with what it does next and has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Trigger)]
pub struct TriggerView {
    /// The name.
    pub name: String,
    /// The function that it starts.
    pub function: String,
    /// Their namespace.
    pub namespace: String,
    /// The kind.
    #[schema(value_type = TriggerKind)]
    pub kind: String,
    /// The definition, as in a request that sets it. One member has the name of the kind.
    #[serde(flatten)]
    #[schema(value_type = onrush_types::TriggerDocument)]
    pub spec: Map<String, Value>,
    /// The state; missing if an older node has answered.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(value_type = TriggerState)]
    pub state: String,
    /// The last failure or refused event since the trigger was changed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_error: String,
    /// When that was, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error_ms: Option<u64>,
    /// For schedules: whether it is paused.
    pub paused: bool,
    /// For schedules: when it fires next, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_ms: Option<u64>,
    /// For schedules: for when its last call was scheduled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_ms: Option<u64>,
    /// The id of that call.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_call: String,
    /// The state of that call.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(value_type = LastCallState)]
    pub last_state: String,
}

impl From<v1::Trigger> for TriggerView {
    fn from(trigger: v1::Trigger) -> Self {
        let v1::Trigger {
            namespace,
            function,
            name,
            kind,
            spec,
            state,
            last_error,
            last_error_ms,
            paused,
            next_ms,
            last_ms,
            last_call,
            last_state,
        } = trigger;
        let spec = serde_json::from_str(&spec).unwrap_or_default();
        Self {
            name,
            function,
            namespace,
            kind,
            spec,
            state,
            last_error,
            last_error_ms,
            paused,
            next_ms,
            last_ms,
            last_call,
            last_state,
        }
    }
}
