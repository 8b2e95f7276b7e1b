//! Fields that several messages have.

use onrush_types::{ClusterId, ClusterVersion, Label, RequestId, Roles};

use super::invalid;
use crate::FormatError;

pub(super) fn request_id(bytes: &[u8]) -> Option<RequestId> {
    uuid::Uuid::from_slice(bytes).ok().map(RequestId)
}

pub(super) fn cluster_id(bytes: &[u8]) -> Option<ClusterId> {
    uuid::Uuid::from_slice(bytes).ok().map(ClusterId)
}

pub(super) fn label(what: &'static str, text: &str) -> Result<Label, FormatError> {
    text.parse().map_err(|_| invalid(what, "name"))
}

pub(super) fn voters(what: &'static str, wanted: u32) -> Result<u8, FormatError> {
    u8::try_from(wanted).map_err(|_| invalid(what, "voters"))
}

pub(super) fn level(what: &'static str, number: u32) -> Result<ClusterVersion, FormatError> {
    u8::try_from(number).map(ClusterVersion).map_err(|_| invalid(what, "level"))
}

/// A node without roles is encoded as an empty text, which `Roles` itself refuses to parse.
pub(super) fn roles(what: &'static str, text: &str) -> Result<Roles, FormatError> {
    if text.is_empty() {
        return Ok(Roles::NONE);
    }
    text.parse().map_err(|_| invalid(what, "roles"))
}
