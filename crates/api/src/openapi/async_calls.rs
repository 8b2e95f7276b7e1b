//! Schemas of asynchronous calls.

use serde_json::{Value, json};

use super::{flag, label, number, object, reference, text, uuid};

pub(super) fn schemas() -> Value {
    let states = json!({ "type": "string", "enum": ["waiting", "running", "finished", "cancelled", "dead"] });
    let reasons = ["retries_exhausted", "too_old", "permanent", "function_gone"];
    let call = json!({
        "id": uuid(), "function": label(), "namespace": label(), "state": states, "attempts": number(),
        "accepted_ms": number(), "due_ms": number(), "ended_ms": number(), "status": number(),
        "reason": { "type": "string", "enum": reasons }, "why": text(), "url": text(), "key": text(),
        "failures": { "type": "array", "items": reference("FailedAttempt") },
    });
    let page = json!({ "calls": { "type": "array", "items": reference("AsyncCall") }, "next": text() });
    let letters = json!({ "changed": number(), "skipped": number(), "more": flag() });
    let held = json!({ "calls": number(), "runs": number(), "triggers": number(), "more": flag() });
    let key = object(&["key", "calls"], json!({ "key": text(), "calls": number() }));
    let backlog = json!({ "calls": number(), "keys": { "type": "array", "items": key }, "more": flag() });
    json!({
        "Backlog": object(&["calls", "keys", "more"], backlog),
        "HeldWork": object(&["calls", "runs", "triggers", "more"], held),
        "AcceptedCall": object(&["id"], json!({ "id": uuid() })),
        "AsyncCall": object(&["id", "function", "namespace", "state", "attempts", "accepted_ms"], call),
        "AsyncCallPage": object(&["calls"], page),
        "FailedAttempt": object(&["at_ms", "why"], json!({ "at_ms": number(), "why": text() })),
        "DeadLetters": object(&["changed", "skipped", "more"], letters),
        "Paused": object(&["paused"], json!({ "paused": flag() })),
        "CallbackKeys": object(&["keys"], json!({ "keys": { "type": "array", "items": text() } })),
    })
}
