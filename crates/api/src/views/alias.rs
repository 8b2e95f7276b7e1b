//! Documents of releases and aliases.

use onrush_proto::v1;
use serde::Serialize;
use utoipa::ToSchema;

/// An alias.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Alias)]
pub struct AliasView {
    /// The name.
    pub name: String,
    /// The function's name.
    pub function: String,
    /// The namespace.
    pub namespace: String,
    /// The target: `3`, `3=90,4=10` or `latest`.
    pub to: String,
    /// The version to which a rollback leads.
    pub previous: Option<u64>,
    /// The revision that last changed the alias. Send it as `expected_revision` to change only this state.
    pub revision: u64,
}

impl From<v1::Alias> for AliasView {
    fn from(alias: v1::Alias) -> Self {
        Self {
            name: alias.name,
            function: alias.function,
            namespace: alias.namespace,
            to: alias.to,
            previous: Some(alias.previous).filter(|version| *version > 0),
            revision: alias.revision,
        }
    }
}

/// The result of setting an alias.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = AliasSet)]
pub struct AliasSetView {
    /// The alias.
    #[serde(flatten)]
    pub alias: AliasView,
    /// The catalog's revision after the change.
    pub catalog_revision: u64,
    /// False if the alias had this target already.
    pub changed: bool,
}

impl From<v1::SetAliasReply> for AliasSetView {
    fn from(reply: v1::SetAliasReply) -> Self {
        Self { alias: reply.alias.unwrap_or_default().into(), catalog_revision: reply.revision, changed: reply.changed }
    }
}

/// The result of publishing a version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Published)]
pub struct PublishedView {
    /// The release number, which is the version number in the Lambda API.
    pub release: u64,
    /// The version.
    pub version: u64,
    /// The catalog's revision after the change.
    pub catalog_revision: u64,
    /// False if the version was published already, or is equal to the last release.
    pub changed: bool,
}

impl From<v1::PublishReply> for PublishedView {
    fn from(reply: v1::PublishReply) -> Self {
        let v1::PublishReply { release, version, revision, changed } = reply;
        Self { release, version, catalog_revision: revision, changed }
    }
}
