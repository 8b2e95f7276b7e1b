//! Schemas of triggers.

use serde_json::{Value, json};

use super::{closed_object, flag, label, merged, number, object, reference, request_id, text, uuid};

pub(super) fn schemas() -> Value {
    let one_of = |values: &[&str]| json!({ "type": "string", "enum": values });
    let schedule = json!({
        "cron": text(), "every": text(), "timezone": text(), "method": text(), "body": text(),
        "missed": one_of(&["last", "all", "none"]), "overlap": one_of(&["allow", "skip", "queue"]),
    });
    let webhook = json!({
        "secret": label(), "format": one_of(&["standard", "svix", "github", "stripe", "slack", "hmac"]),
        "signature": text(), "id": text(),
    });
    let changes = json!({ "type": "array", "items": one_of(&["put", "delete"]) });
    let spec = json!({
        "schedule": closed_object(&[], schedule),
        "webhook": closed_object(&["secret"], webhook),
        "objects": closed_object(&["store"], json!({ "store": label(), "prefix": text(), "on": changes })),
        "nats": closed_object(&["stream"], json!({ "stream": text(), "subject": text() })),
        "qualifier": text(),
        "path": text(),
    });
    let shown = json!({
        "name": label(), "function": label(), "namespace": label(),
        "kind": one_of(&["schedule", "webhook", "objects", "nats"]), "paused": flag(), "next_ms": number(),
        "last_ms": number(), "last_call": uuid(), "last_state": one_of(&["waiting", "running", "dead", "ended"]),
        "state": one_of(&["active", "connecting", "failing", "paused", "held", "unknown"]),
        "last_error": text(), "last_error_ms": number(),
    });
    let triggers = json!({ "type": "object", "additionalProperties": reference("TriggerSpec") });
    json!({
        "SetTriggers": closed_object(&["triggers"], json!({ "triggers": triggers, "request_id": request_id() })),
        "TriggerSpec": closed_object(&[], spec.clone()),
        "Trigger": object(&["name", "function", "namespace", "kind", "state", "paused"], merged(&spec, &shown)),
    })
}
