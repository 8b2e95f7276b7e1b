//! Parts of the OpenAPI document that many endpoints share: errors, parameters in paths, and ids.

use std::collections::BTreeMap;

use onrush_types::Code;
use serde_json::{Value, json};
use utoipa::{
    IntoResponses, ToSchema,
    openapi::{Content, Object, ObjectBuilder, Ref, RefOr, Response, ResponseBuilder, Type},
};

const LABEL: &str = "[a-z0-9]([a-z0-9-]*[a-z0-9])?";

/// Any JSON value.
#[derive(ToSchema)]
#[schema(as = Any, value_type = Value)]
pub(crate) struct AnyJson(());

/// The error statuses of an endpoint, such as `Errors<400, 404>`. 401 and 403 follow from its permission.
pub(crate) struct Errors<
    const A: u16,
    const B: u16 = 0,
    const C: u16 = 0,
    const D: u16 = 0,
    const E: u16 = 0,
    const F: u16 = 0,
    const G: u16 = 0,
    const H: u16 = 0,
>;

impl<const A: u16, const B: u16, const C: u16, const D: u16, const E: u16, const F: u16, const G: u16, const H: u16>
    IntoResponses for Errors<A, B, C, D, E, F, G, H>
{
    fn responses() -> BTreeMap<String, RefOr<Response>> {
        error_responses([A, B, C, D, E, F, G, H])
    }
}

/// Not generic, so that it is compiled once and not for each list of statuses.
fn error_responses(statuses: [u16; 8]) -> BTreeMap<String, RefOr<Response>> {
    let statuses = statuses.into_iter().filter(|status| *status != 0);
    statuses.map(|status| (status.to_string(), error_response(status).into())).collect()
}

pub(super) fn error_response(status: u16) -> Response {
    let codes = Code::ALL.into_iter().filter(|code| code.properties().http == status);
    let codes: Vec<_> = codes.map(|code| format!("`{}`", code.name())).collect();
    // Only 412 has no code of its own.
    let description = if codes.is_empty() { "A condition failed".to_owned() } else { codes.join(" or ") };
    let content = Content::new(Some(Ref::from_schema_name("Error")));
    ResponseBuilder::new().description(description).content("application/json", content).build()
}

/// The parameter object for a name in braces. A name means the same in all paths.
pub(super) fn path_parameter(name: &str) -> Value {
    let label = json!({ "type": "string", "maxLength": 63, "pattern": format!("^{LABEL}$") });
    let (description, schema) = match name {
        "digest" => ("sha256 of the code", json!({ "type": "string", "pattern": "^(sha256:)?[0-9a-fA-F]{64}$" })),
        "node" => ("The name or the id of a node", json!({ "type": "string" })),
        "host" => ("A host as in a route, such as `*.example.com`", json!({ "type": "string" })),
        "number" => ("The number of a step, from 1", json!({ "type": "integer", "minimum": 1 })),
        "release" => ("The number of a release", json!({ "type": "integer", "minimum": 0 })),
        "id" => ("The id of a call or a run", json!({ "type": "string", "format": "uuid" })),
        "store" => (
            "`NAME` or `NAME.NAMESPACE`",
            json!({ "type": "string", "maxLength": 127, "pattern": format!("^{LABEL}(\\.{LABEL})?$") }),
        ),
        "channel" => (
            "`NAME` or `NAME.NAMESPACE`, optionally with a path, such as `live.shop/score`",
            json!({ "type": "string", "pattern": format!("^{LABEL}(\\.{LABEL})?(/.+)?$") }),
        ),
        "key" => (
            "The key, which may contain `/` without encoding",
            json!({ "type": "string", "minLength": 1, "maxLength": onrush_kv::MAX_KEY_BYTES }),
        ),
        "namespace" => ("The namespace, such as `default`", label),
        _ => ("The name", label),
    };
    json!({ "name": name, "in": "path", "required": true, "description": description, "schema": schema })
}

/// The schema of `request_id`.
pub(crate) fn request_id() -> Object {
    let description = "A UUID with which the request can be repeated without making the change twice. If it is empty, \
                       the node generates one.";
    let pattern = "^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}|[0-9a-fA-F]{32})?$";
    ObjectBuilder::new().schema_type(Type::String).pattern(Some(pattern)).description(Some(description)).build()
}

/// The schema of a number of voters.
pub(crate) fn voter_count() -> Object {
    let schema = ObjectBuilder::new().schema_type(Type::Integer).enum_values(Some([1, 3, 5, 7]));
    schema.description(Some("The number of voters.")).build()
}
