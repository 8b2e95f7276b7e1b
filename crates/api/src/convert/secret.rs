//! Conversions of secrets.

use onrush_proto::v1;
use onrush_types::SecretValue;

use crate::{
    ApiError,
    operations::{SecretRequest, SecretWithUsers},
    parse::{request_id, secret_name},
};

/// A request to set a secret.
pub(crate) fn secret_request(request: &v1::SetSecretRequest) -> Result<SecretRequest, ApiError> {
    Ok(SecretRequest {
        name: secret_name(&request.namespace, &request.name)?,
        value: SecretValue::new(&request.value).map_err(ApiError::bad_request)?,
        request: request_id(&request.request_id)?,
    })
}

/// A secret without its value.
pub(crate) fn secret_to_wire(secret: &SecretWithUsers) -> v1::Secret {
    let SecretWithUsers { record, users } = secret;
    v1::Secret {
        namespace: record.name.namespace.to_string(),
        name: record.name.name.to_string(),
        variable: record.name.variable(),
        revision: record.changed.0,
        changed_ms: record.changed_ms,
        functions: users.iter().map(ToString::to_string).collect(),
        lost: record.value.is_none(),
    }
}
