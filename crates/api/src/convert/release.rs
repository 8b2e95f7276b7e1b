//! Conversions of releases and aliases.

use onrush_catalog::Alias;
use onrush_proto::v1;
use onrush_types::{Annotations, Revision};

use crate::{
    ApiError,
    operations::{AliasName, AliasRequest, PublishRequest, Published, SetAliasOutcome},
    parse::{field, function_name, request_id},
};

/// A request to publish a function.
pub(crate) fn publish_request(request: &v1::PublishRequest) -> Result<PublishRequest, ApiError> {
    Ok(PublishRequest {
        name: function_name(&request.namespace, &request.name)?,
        annotations: Annotations::new(),
        expected: request.expected_revision.map(Revision),
        request: request_id(&request.request_id)?,
    })
}

/// The reply to a publish request.
pub(crate) fn published_to_wire(published: Published) -> v1::PublishReply {
    let Published { release, version, revision, changed } = published;
    v1::PublishReply { release: release.0, version: version.0, revision: revision.0, changed }
}

/// Parses the name of an alias.
pub(crate) fn alias_name(namespace: &str, function: &str, name: &str) -> Result<AliasName, ApiError> {
    let function = function_name(namespace, function)?;
    Ok(AliasName { function, alias: field("alias", name)? })
}

/// A request to set an alias.
pub(crate) fn alias_request(request: &v1::SetAliasRequest) -> Result<AliasRequest, ApiError> {
    Ok(AliasRequest {
        name: alias_name(&request.namespace, &request.function, &request.name)?,
        target: field("to", &request.to)?,
        annotations: None,
        expected: request.expected_revision.map(Revision),
        request: request_id(&request.request_id)?,
    })
}

/// An alias.
pub(crate) fn alias_to_wire(name: &AliasName, alias: &Alias) -> v1::Alias {
    v1::Alias {
        namespace: name.function.namespace.to_string(),
        function: name.function.name.to_string(),
        name: name.alias.to_string(),
        to: alias.target.to_string(),
        previous: alias.previous.unwrap_or_default().0,
        revision: alias.changed.0,
    }
}

/// The reply to a request that sets an alias.
pub(crate) fn set_alias_reply(name: &AliasName, set: &SetAliasOutcome) -> v1::SetAliasReply {
    v1::SetAliasReply { alias: Some(alias_to_wire(name, &set.alias)), revision: set.revision.0, changed: set.changed }
}
