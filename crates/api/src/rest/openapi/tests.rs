use std::collections::BTreeSet;

use onrush_reference::{assert_page, table};
use regex::Regex;

use super::*;

/// Calls `visit` with each object in `value`, and its JSON pointer.
fn walk(value: &Value, pointer: &str, visit: &mut impl FnMut(&Value, &str)) {
    match value {
        Value::Object(fields) => {
            visit(value, pointer);
            fields.iter().for_each(|(name, field)| walk(field, &format!("{pointer}/{name}"), visit));
        }
        Value::Array(items) => items.iter().for_each(|item| walk(item, pointer, visit)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[test]
fn all_references_resolve() {
    let document = document(true);
    walk(&document, "", &mut |object, pointer| {
        if let Some(target) = object["$ref"].as_str() {
            assert!(document.pointer(target.trim_start_matches('#')).is_some(), "{pointer}: {target}");
        }
    });
}

#[test]
fn each_operation_has_a_unique_id_and_a_summary() {
    let mut ids = BTreeSet::new();
    for endpoint in rest::endpoints() {
        let (_, operation) = describe_operation(&endpoint);
        assert!(ids.insert(operation["operationId"].to_string()), "{}", operation["operationId"]);
        assert!(operation["summary"].is_string(), "{}", operation["operationId"]);
    }
}

#[test]
fn each_parameter_and_each_field_has_a_description() {
    let is_described = |value: &Value| {
        let mut found = false;
        walk(value, "", &mut |object, _| found |= object["description"].is_string() || object["$ref"].is_string());
        found
    };
    let mut missing = Vec::new();
    walk(&document(true), "", &mut |object, pointer| {
        let fields = object["properties"].as_object().into_iter().flatten().map(|(name, field)| (json!(name), field));
        let parameters = object["parameters"].as_array().into_iter().flatten().map(|one| (one["name"].clone(), one));
        let undescribed = fields.chain(parameters).filter(|(_, value)| !is_described(value));
        missing.extend(undescribed.map(|(name, _)| format!("{pointer}: {name}")));
    });
    assert!(missing.is_empty(), "add doc comments: {missing:#?}");
}

#[test]
fn only_public_operations_and_insecure_clusters_need_no_token() {
    assert_eq!(document(false)["paths"]["/v1/functions"]["get"]["security"], json!([]));
    let document = document(true);
    assert_eq!(document["components"]["securitySchemes"]["token"]["scheme"], "bearer");
    assert_eq!(document["paths"]["/v1/functions"]["get"]["security"], json!([{ "token": [] }]));
    assert_eq!(document["paths"]["/healthz"]["get"]["security"], json!([]));
}

#[test]
fn unsigned_numbers_keep_their_range() {
    assert_eq!(document(true)["components"]["schemas"]["Deploy"]["properties"]["reuse"]["format"], "int64");
}

#[test]
fn flattened_structs_are_one_object() {
    let schemas = &document(true)["components"]["schemas"];
    for field in ["catalog_revision", "name", "digest", "timeout"] {
        assert!(schemas["Deployed"]["properties"][field].is_object(), "{field}");
    }
    assert!(schemas["Trigger"]["properties"]["schedule"].is_object());
    assert_eq!(schemas["Deploy"]["required"], json!(["digest"]));
    assert_eq!(schemas["Deploy"]["additionalProperties"], false);
}

#[test]
fn states_and_voter_counts_list_their_values() {
    let document = document(true);
    let schemas = &document["components"]["schemas"];
    let state = schemas["AsyncCall"]["properties"]["state"]["$ref"].as_str().unwrap();
    let states = &document.pointer(state.trim_start_matches('#')).unwrap()["enum"];
    assert_eq!(*states, json!(["waiting", "running", "finished", "cancelled", "dead"]));
    assert_eq!(schemas["SetVoters"]["properties"]["wanted"]["enum"], json!([1, 3, 5, 7]));
}

#[test]
fn the_pattern_of_request_ids_agrees_with_their_parser() {
    let pattern = Regex::new(&schemas::request_id().pattern.unwrap()).unwrap();
    let uuid = "0193f1c2-7b5e-7c3a-9d4f-0A1B2C3D4E5F";
    for text in ["", uuid, &uuid.replace('-', ""), &uuid.replacen('-', "", 1), &uuid[1..], "first", " "] {
        assert_eq!(pattern.is_match(text), crate::parse::request_id(text).is_ok(), "{text:?}");
    }
}

const INTRODUCTION: &str = "\
# REST API

<!-- Generated from the handlers in crates/api/src/rest. -->

The API listener of every node serves these paths. `/openapi.json` describes their methods, parameters, documents and
[errors](errors.md), and is the input for generators of clients. A private cluster needs `Authorization: Bearer TOKEN`
with the [operation's permission](../operate/security.md#operations-and-their-permissions).
";

#[test]
fn the_page_has_every_path() {
    let mut rows = Vec::new();
    for group in rest::endpoint_groups() {
        let paths = group.endpoints.iter().map(|endpoint| format!("`{}`", endpoint.path.replace("{*", "{")));
        let paths = Vec::from_iter(paths.collect::<BTreeSet<_>>());
        rows.push([group.description.to_owned(), paths.join(", ")]);
    }
    assert_page("rest.md", &format!("{INTRODUCTION}\n{}", table(["topic", "paths"], rows)));
}
