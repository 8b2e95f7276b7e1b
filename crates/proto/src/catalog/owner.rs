//! Claims of namespaces, and grants of NATS streams.

use std::collections::BTreeSet;

use onrush_catalog::{AppName, Command};
use onrush_types::Label;

use super::fields::label;
use crate::{FormatError, internal};

/// The row of a NATS stream, with the namespaces to which it is granted.
pub fn stream_row(stream: &str, namespaces: &BTreeSet<Label>) -> internal::StreamRow {
    internal::StreamRow { stream: stream.to_owned(), namespaces: namespaces.iter().map(ToString::to_string).collect() }
}

pub(super) fn grant_stream(stream: &str, namespace: &Label, granted: bool) -> internal::GrantStream {
    internal::GrantStream { stream: stream.to_owned(), namespace: namespace.to_string(), granted }
}

impl TryFrom<internal::GrantStream> for Command {
    type Error = FormatError;

    fn try_from(wire: internal::GrantStream) -> Result<Self, FormatError> {
        let namespace = label("GrantStream", &wire.namespace)?;
        Ok(Self::GrantStream { stream: wire.stream, namespace, is_granted: wire.granted })
    }
}

pub(super) fn claim_namespace(name: &AppName, shared: bool) -> internal::ClaimNamespace {
    internal::ClaimNamespace { namespace: name.namespace.to_string(), app: name.name.to_string(), shared }
}

impl TryFrom<internal::ClaimNamespace> for Command {
    type Error = FormatError;

    fn try_from(wire: internal::ClaimNamespace) -> Result<Self, FormatError> {
        const WHAT: &str = "ClaimNamespace";
        let name = AppName { namespace: label(WHAT, &wire.namespace)?, name: label(WHAT, &wire.app)? };
        Ok(Self::ClaimNamespace { name, is_shared: wire.shared })
    }
}
