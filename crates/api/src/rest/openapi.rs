//! `/openapi.json`: the `#[utoipa::path]` of each handler, completed with what follows from its path and permission.

pub(crate) mod schemas; // what the attributes of handlers refer to

use serde_json::{Map, Value, json};
use utoipa::PartialSchema as _;

use self::schemas::{error_response, path_parameter};
use crate::{
    access::Requirement,
    error::ErrorDocument,
    rest::{self, endpoint::Endpoint},
};

/// The name of the security scheme.
const TOKEN_SCHEME: &str = "token";

/// The OpenAPI document of a cluster. In an insecure one, no operation needs a token.
pub(crate) fn document(is_private: bool) -> Value {
    let mut tags = Vec::new();
    let mut paths = Map::new();
    let mut schemas = Map::from_iter([("Error".to_owned(), json!(ErrorDocument::schema()))]);
    for group in rest::endpoint_groups() {
        tags.push(json!({ "name": group.tag, "description": group.description }));
        for endpoint in group.endpoints {
            let (method, mut operation) = describe_operation(&endpoint);
            operation["tags"] = json!([group.tag]);
            let needs_token = is_private && endpoint.operation.requirement() != Requirement::Public;
            operation["security"] = if needs_token { json!([{ TOKEN_SCHEME: [] }]) } else { json!([]) };
            // OpenAPI has no form for parameters that may contain `/`.
            paths.entry(endpoint.path.replace("{*", "{")).or_insert_with(|| json!({}))[method] = operation;
            schemas.extend(endpoint.schemas.into_iter().map(|(name, schema)| (name, json!(schema))));
        }
    }
    let schemas: Map<_, _> = schemas.iter().map(|(name, schema)| (name.clone(), flatten(schema, &schemas))).collect();

    let token = "A token of `onrush token create`, or of the identity provider. Insecure clusters need none.";
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Onrush",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Deploys and calls functions, and manages the cluster.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "tags": tags,
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { TOKEN_SCHEME: { "type": "http", "scheme": "bearer", "description": token } },
        },
    });
    widen_unsigned(&mut document);
    document
}

/// utoipa describes a `u32` as `int32`, which has only half of its range.
fn widen_unsigned(value: &mut Value) {
    if value["format"] == "int32" && value["minimum"] == 0 {
        value["format"] = "int64".into();
    }
    match value {
        Value::Object(fields) => fields.values_mut().for_each(widen_unsigned),
        Value::Array(items) => items.iter_mut().for_each(widen_unsigned),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// The method of an endpoint in lower case, and its operation object.
pub(crate) fn describe_operation(endpoint: &Endpoint) -> (String, Value) {
    let methods = json!(endpoint.description.paths[&endpoint.path]);
    let first = methods.as_object().and_then(|methods| methods.iter().next());
    let (method, operation) = first.expect("`routes!` adds the method of its handler");
    let mut operation = operation.clone();

    let names = endpoint.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path = names.map(|name| path_parameter(name.trim_start_matches('*')));
    let parameters: Vec<_> = in_path.chain(operation["parameters"].as_array().cloned().unwrap_or_default()).collect();
    operation["parameters"] = parameters.into();
    if operation.pointer("/requestBody/content/application~1octet-stream").is_some() {
        // Bytes may be empty, unlike a JSON document.
        operation["requestBody"]["required"] = false.into();
    }

    let requirement = endpoint.operation.requirement();
    let details = operation["description"].as_str().map(|text| format!("{text}\n\n")).unwrap_or_default();
    operation["description"] = format!("{details}Needs in a private cluster: {requirement}").into();
    let refusals: &[u16] = match requirement {
        Requirement::Public => &[],
        Requirement::AnyToken => &[401],
        Requirement::InNamespace(_) | Requirement::InCluster(_) => &[401, 403],
    };
    for status in refusals {
        operation["responses"][status.to_string()] = json!(error_response(*status));
    }

    let responses = operation["responses"].as_object_mut().into_iter().flat_map(|responses| responses.values_mut());
    for response in responses.filter(|response| response["description"].as_str().is_none_or(str::is_empty)) {
        response["description"] = "Success".into();
    }
    (method.clone(), operation)
}

/// Merges the `allOf` that `#[serde(flatten)]` becomes into one object. Otherwise a part that allows no further
/// properties would forbid those of the other parts, and many generators of clients cannot handle `allOf`.
fn flatten(schema: &Value, schemas: &Map<String, Value>) -> Value {
    let Some(parts) = schema["allOf"].as_array() else { return schema.clone() };
    let mut properties = Map::new();
    let mut required = Vec::new();
    for part in parts {
        let referenced = part["$ref"].as_str().and_then(|path| schemas.get(path.rsplit('/').next()?));
        let part = flatten(referenced.unwrap_or(part), schemas);
        properties.extend(part["properties"].as_object().cloned().unwrap_or_default());
        required.extend(part["required"].as_array().cloned().unwrap_or_default());
    }
    json!({ "type": "object", "description": schema["description"], "required": required, "properties": properties })
}

#[cfg(test)]
mod tests;
