//! Documents of secrets, without their values.

use onrush_proto::v1;
use serde::Serialize;
use utoipa::ToSchema;

/// A secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Secret)]
pub struct SecretView {
    /// The name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The environment variable in functions.
    pub variable: String,
    /// The revision that set the value.
    pub revision: u64,
    /// When the value was set, in milliseconds since the epoch.
    pub changed_ms: u64,
    /// Functions that use the secret.
    pub functions: Vec<String>,
    /// The cluster was restored without the old keys, so the secret has to be set again.
    pub lost: bool,
}

impl From<v1::Secret> for SecretView {
    fn from(secret: v1::Secret) -> Self {
        let v1::Secret { namespace, name, variable, revision, changed_ms, functions, lost } = secret;
        Self { name, namespace, variable, revision, changed_ms, functions, lost }
    }
}

/// The result of setting a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = SecretSet)]
pub struct SecretSetView {
    /// The catalog's revision after the change.
    pub revision: u64,
    /// Live nodes that had not applied the change in time.
    pub laggards: Vec<String>,
}

impl From<v1::SetSecretReply> for SecretSetView {
    fn from(reply: v1::SetSecretReply) -> Self {
        Self { revision: reply.revision, laggards: reply.laggards }
    }
}
