//! `/openapi.json`, generated from the same table as the router.

mod async_calls;
mod stats;
mod stores;
mod triggers;
mod workflows;

use serde_json::{Map, Value, json};

use crate::rest::endpoint::{Endpoint, EndpointSpec, RequestBody, ResponseBody};

/// The OpenAPI document.
pub(crate) fn document() -> Value {
    let mut paths = Map::new();
    for endpoint in Endpoint::ALL {
        let spec = endpoint.spec();
        // OpenAPI has no form for parameters that may contain `/`.
        let path = paths.entry(spec.path.replace("{*", "{")).or_insert_with(|| json!({}));
        path[spec.method.to_ascii_lowercase()] = operation(endpoint, &spec);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Onrush",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Registers functions and routes and manages the cluster. The same over gRPC: onrush.v1.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "paths": paths,
        "components": { "schemas": component_schemas() },
    })
}

fn operation(endpoint: Endpoint, spec: &EndpointSpec) -> Value {
    let mut operation = json!({
        "summary": spec.summary,
        "description": format!("Needs in a private cluster: {}", endpoint.operation().requirement()),
        "operationId": operation_id(spec),
        "responses": responses(endpoint, spec),
    });
    let parameters = parameters(spec);
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
    match spec.request {
        RequestBody::Empty => {}
        RequestBody::Json(schema) => {
            operation["requestBody"] = json!({ "required": true, "content": json_of(&reference(schema)) });
        }
        RequestBody::Bytes => {
            operation["requestBody"] = json!({ "content": { "application/octet-stream": { "schema": {} } } });
        }
    }
    operation
}

/// `put_v1_cluster_voters`: unique, because the combination of method and path is.
fn operation_id(spec: &EndpointSpec) -> String {
    let words = spec.path.split(['/', '{', '}', '.', '*']).filter(|word| !word.is_empty());
    std::iter::once(spec.method.to_ascii_lowercase()).chain(words.map(str::to_owned)).collect::<Vec<_>>().join("_")
}

fn parameters(spec: &EndpointSpec) -> Vec<Value> {
    let in_path = spec.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path = in_path.map(|name| name.trim_start_matches('*'));
    let in_path =
        in_path.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": path_schema(name) }));
    let in_query = spec
        .query
        .iter()
        .map(|(name, kind)| json!({ "name": name, "in": "query", "schema": query_schema(name, kind) }));
    let in_headers = spec
        .headers
        .iter()
        .map(|(name, meaning)| json!({ "name": name, "in": "header", "description": meaning, "schema": text() }));
    in_path.chain(in_query).chain(in_headers).collect()
}

fn path_schema(name: &str) -> Value {
    match name {
        "digest" => digest(),
        "node" => text(),
        "release" => number(),
        "id" => uuid(),
        "store" => stores::store_name(),
        "key" => stores::key(),
        _ => label(),
    }
}

fn query_schema(name: &str, kind: &str) -> Value {
    match name {
        "request_id" => request_id(),
        "consistency" => stores::consistency(),
        _ => json!({ "type": kind }),
    }
}

fn responses(endpoint: Endpoint, spec: &EndpointSpec) -> Value {
    let content = match spec.response {
        ResponseBody::Json(schema) | ResponseBody::Accepted(schema) => Some(json_of(&reference(schema))),
        ResponseBody::Array(schema) => Some(json_of(&json!({ "type": "array", "items": reference(schema) }))),
        ResponseBody::Lines(schema) => Some(json!({ "application/x-ndjson": { "schema": reference(schema) } })),
        ResponseBody::JsonOrLines(schema) => {
            let schema = json!({ "schema": reference(schema) });
            Some(json!({ "application/json": schema, "application/x-ndjson": schema }))
        }
        ResponseBody::Text => Some(json!({ "text/plain": { "schema": { "type": "string" } } })),
        ResponseBody::Any => Some(json!({ "*/*": { "schema": {} } })),
        ResponseBody::Empty => None,
    };
    let status = match spec.response {
        ResponseBody::Accepted(_) => "202",
        ResponseBody::Empty => "204",
        _ => "200",
    };
    let mut success = json!({ "description": "Success" });
    if let Some(content) = content {
        success["content"] = content;
    }
    if spec.has_etag {
        success["headers"] = json!({ "etag": { "description": "Changes with each write", "schema": text() } });
    }
    let mut responses = Map::new();
    responses.insert(status.to_owned(), success);
    for status in endpoint.access_errors().iter().chain(spec.errors) {
        let why = json!({ "description": "Error", "content": json_of(&reference("Error")) });
        responses.insert(status.to_string(), why);
    }
    Value::Object(responses)
}

fn json_of(schema: &Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

fn reference(schema: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{schema}") })
}

fn object(required: &[&str], properties: Value) -> Value {
    json!({ "type": "object", "required": required, "properties": properties })
}

fn closed_object(required: &[&str], properties: Value) -> Value {
    let mut schema = object(required, properties);
    schema["additionalProperties"] = false.into();
    schema
}

fn text() -> Value {
    json!({ "type": "string" })
}

/// The name of an object.
fn label() -> Value {
    json!({ "type": "string", "maxLength": 63, "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$" })
}

fn labels() -> Value {
    json!({ "type": "array", "items": label() })
}

fn digest() -> Value {
    json!({ "type": "string", "pattern": "^(sha256:)?[0-9a-fA-F]{64}$" })
}

fn uuid() -> Value {
    json!({ "type": "string", "format": "uuid" })
}

/// An empty one is the same as none: the node generates it.
fn request_id() -> Value {
    json!({ "anyOf": [uuid(), { "const": "" }] })
}

fn nullable_uuid() -> Value {
    json!({ "type": ["string", "null"], "format": "uuid" })
}

fn number() -> Value {
    json!({ "type": "integer", "minimum": 0 })
}

fn flag() -> Value {
    json!({ "type": "boolean" })
}

fn nullable(kind: &str) -> Value {
    json!({ "type": [kind, "null"] })
}

fn function_spec() -> Value {
    let limits = json!({ "rate": text(), "concurrency": number() });
    let queue = object(&[], merged(&limits, &json!({ "per_key": object(&[], limits.clone()) })));
    json!({
        "runtime": text(), "digest": digest(), "size": number(), "timeout": text(), "memory": text(),
        "concurrency": nullable("integer"), "reuse": number(), "streaming": flag(), "idempotent": flag(),
        "environment": { "type": "object", "additionalProperties": text() },
        "secrets": labels(),
        "egress": { "type": "array", "items": text() },
        "stores": labels(),
        "http": flag(), "instance_concurrency": nullable("integer"), "warm": number(), "freeze": flag(),
        "retries": nullable("integer"), "max_age": text(), "on_success": text(), "on_failure": text(),
        "queue": queue,
        "annotations": { "type": "object", "additionalProperties": text() },
    })
}

fn alias_schemas() -> Value {
    let target = json!({ "to": { "type": "string", "examples": ["3", "3=90,4=10", "latest"] } });
    let asked = json!({ "expected_revision": nullable("integer"), "request_id": request_id() });
    let shown = merged(
        &target,
        &json!({
            "name": label(), "function": label(), "namespace": label(), "previous": nullable("integer"),
            "revision": number(),
        }),
    );
    let names = ["name", "function", "namespace", "to", "previous", "revision"];
    let published = json!({
        "release": number(), "version": number(), "catalog_revision": number(), "changed": flag(),
    });
    json!({
        "SetAlias": closed_object(&["to"], merged(&target, &asked)),
        "Alias": object(&names, shown.clone()),
        "AliasSet": object(&names, merged(&shown, &json!({ "catalog_revision": number(), "changed": flag() }))),
        "Published": object(&["release", "version", "catalog_revision", "changed"], published),
    })
}

fn secret_schemas() -> Value {
    let names = ["name", "namespace", "variable", "revision", "changed_ms", "functions", "lost"];
    let shown = json!({
        "name": label(), "namespace": label(), "variable": text(), "revision": number(), "changed_ms": number(),
        "functions": labels(), "lost": flag(),
    });
    let value = json!({ "type": "string", "minLength": 1, "writeOnly": true });
    let laggards = json!({ "type": "array", "items": text() });
    json!({
        "KeysRotated": object(&["key", "secrets"], json!({ "key": text(), "secrets": number() })),
        "SetSecret": closed_object(&["value"], json!({ "value": value, "request_id": request_id() })),
        "Secret": object(&names, shown),
        "SecretSet": object(&["revision", "laggards"], json!({ "revision": number(), "laggards": laggards })),
    })
}

fn route() -> Value {
    json!({
        "host": nullable("string"), "path": text(), "methods": { "type": "array", "items": text() },
        "function": label(), "qualifier": text(), "filters": { "type": "array", "items": reference("FilterUse") },
    })
}

fn route_schemas() -> Value {
    let names = ["name", "namespace", "path", "methods", "function", "qualifier", "filters", "revision"];
    let shown = merged(&route(), &json!({ "name": label(), "namespace": label(), "revision": number() }));
    let asked = json!({ "expected_revision": nullable("integer"), "request_id": request_id() });
    let mut used = object(&["use"], json!({ "use": text() }));
    used["additionalProperties"] = true.into();
    let parameter = json!({
        "name": text(), "form": text(), "default": nullable("string"), "meaning": text(),
    });
    json!({
        "FilterUse": used,
        "SetRoute": closed_object(&["function"], merged(&route(), &asked)),
        "Route": object(&names, shown.clone()),
        "RouteSet": object(&names, merged(&shown, &json!({ "catalog_revision": number(), "changed": flag() }))),
        "Filter": object(
            &["name", "summary", "parameters", "example"],
            json!({
                "name": text(), "summary": text(), "example": text(),
                "parameters": {
                    "type": "array", "items": object(&["name", "form", "default", "meaning"], parameter),
                },
            }),
        ),
    })
}

fn merged(base: &Value, more: &Value) -> Value {
    let mut merged = base.as_object().cloned().unwrap_or_default();
    merged.extend(more.as_object().cloned().unwrap_or_default());
    Value::Object(merged)
}

fn component_schemas() -> Value {
    let others =
        [stores::schemas(), async_calls::schemas(), stats::schemas(), triggers::schemas(), workflows::schemas()];
    others.iter().fold(schemas(), |all, more| merged(&all, more))
}

fn schemas() -> Value {
    let numbers = json!({
        "version": number(), "revision": number(), "created_ms": number(), "release": nullable("integer"),
    });
    let version = merged(&function_spec(), &numbers);
    let not_ready = object(&["node", "why"], json!({ "node": text(), "why": text() }));
    let function = merged(
        &version,
        &json!({
            "name": label(), "namespace": label(), "changed_revision": number(), "cap": number(),
            "versions": { "type": "array", "items": reference("Version") },
            "start_failures": { "type": "array", "items": not_ready },
        }),
    );
    let deployed = merged(
        &function,
        &json!({
            "catalog_revision": number(), "changed": flag(), "laggards": { "type": "array", "items": text() },
            "not_ready": { "type": "array", "items": not_ready },
        }),
    );
    let memory = json!({ "memory": { "type": ["string", "integer"] } });
    let asked = json!({ "expected_revision": nullable("integer"), "request_id": request_id() });
    let names = ["name", "namespace", "version", "runtime", "digest"];
    let functions = json!({
        "Any": {},
        "Error": object(&["code", "message"], json!({ "code": text(), "message": text() })),
        "Removed": object(
            &["revision", "routes"],
            json!({ "revision": number(), "routes": { "type": "array", "items": text() } }),
        ),
        "Change": object(&["revision"], json!({ "revision": number() })),
        "Artifact": object(&["digest", "size"], json!({ "digest": digest(), "size": number() })),
        "SetVoters": closed_object(
            &["wanted"],
            json!({ "wanted": { "type": "integer", "enum": [1, 3, 5, 7] }, "request_id": request_id() }),
        ),
        "Upgrade": closed_object(&[], json!({ "hold": flag(), "request_id": request_id() })),
        "Deploy": closed_object(&["digest"], merged(&merged(&function_spec(), &memory), &asked)),
        "Deployed": object(&names, deployed),
        "Version": object(&["version", "runtime", "digest"], version),
        "Function": object(&names, function),
        "LogLine": object(
            &["at_ms", "node", "stream", "text"],
            json!({
                "at_ms": number(), "node": text(), "version": number(), "invocation": nullable_uuid(),
                "stream": text(), "text": text(),
            }),
        ),
        "AuditLine": object(
            &[],
            json!({
                "at": { "type": "string", "format": "date-time" }, "node": label(), "id": uuid(),
                "who": nullable("string"), "claims": text(), "from": nullable("string"), "change": text(),
                "on": text(), "asked": text(), "request": uuid(),
                "outcome": text(), "revision": number(), "missing": text(),
            }),
        ),
    });
    let others = [route_schemas(), alias_schemas(), secret_schemas(), cluster_schemas()];
    others.iter().fold(functions, |all, schemas| merged(&all, schemas))
}

fn cluster_schemas() -> Value {
    json!({
        "Cluster": object(&["cluster", "leader", "revision", "quorum", "nodes"], cluster()),
        "Group": object(&["name", "leader", "voters", "quorum", "lag"], group()),
        "Node": object(&["id", "name", "peer", "alive", "voter", "leader", "draining"], node()),
        "NodeCheck": object(&["may_stop", "stop_blockers", "pending"], node_check()),
    })
}

fn cluster() -> Value {
    json!({
        "cluster": nullable_uuid(), "leader": nullable("integer"), "revision": number(), "quorum": flag(),
        "voters": number(), "answered_by": number(), "nodes": { "type": "array", "items": reference("Node") },
        "level": number(), "level_held": flag(), "next_level": number(), "behind": labels(),
        "groups": { "type": "array", "items": reference("Group") }, "objects_missing_copies": nullable("integer"),
    })
}

fn node() -> Value {
    json!({
        "id": number(), "name": label(), "gateway": nullable("string"), "api": nullable("string"), "peer": text(),
        "alive": flag(), "ready": flag(), "voter": flag(), "leader": flag(), "draining": flag(), "cordoned": flag(),
        "roles": { "type": "array", "items": text() }, "zone": nullable("string"), "version": text(),
        "levels": nullable("string"), "may_stop": flag(), "stop_blockers": { "type": "array", "items": text() },
        "clock_offset_ms": nullable("integer"),
    })
}

fn group() -> Value {
    json!({
        "name": text(), "leader": nullable("integer"), "voters": { "type": "array", "items": number() },
        "quorum": flag(), "lag": number(),
    })
}

fn node_check() -> Value {
    let texts = json!({ "type": "array", "items": text() });
    json!({ "may_stop": flag(), "stop_blockers": texts, "pending": texts })
}
