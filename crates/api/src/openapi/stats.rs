//! Schemas of live numbers.

use serde_json::{Value, json};

use super::{flag, label, merged, nullable, number, object, reference, text};

pub(super) fn schemas() -> Value {
    let calls = json!({
        "calls_per_s": nullable("number"), "errors_per_s": nullable("number"), "refusals_per_s": nullable("number"),
        "p50_ms": nullable("number"), "p99_ms": nullable("number"),
    });
    let cluster = merged(&json!({ "name": text() }), &calls);
    let node = json!({
        "id": number(), "name": label(), "state": text(), "leader": flag(), "version": text(),
        "load": nullable("number"),
    });
    let function = json!({ "name": text(), "last_error_ms": nullable("integer") });
    let failure = object(&["function", "node", "why"], json!({ "function": text(), "node": text(), "why": text() }));
    let document = json!({
        "at_ms": number(), "cluster": object(&["name"], cluster),
        "nodes": { "type": "array", "items": reference("NodeStats") },
        "functions": { "type": "array", "items": reference("FunctionStats") },
        "functions_omitted": number(), "missing_nodes": { "type": "array", "items": label() },
        "start_failures": { "type": "array", "items": failure },
    });
    json!({
        "NodeStats": object(&["id", "name", "state", "leader"], merged(&node, &calls)),
        "FunctionStats": object(&["name"], merged(&function, &calls)),
        "Stats": object(
            &["at_ms", "cluster", "nodes", "functions", "functions_omitted", "missing_nodes"],
            document,
        ),
    })
}
