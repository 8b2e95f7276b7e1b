//! Decodes only the fields of a stored call that accounting needs. The leader does this for every changed row.

use bytes::Bytes;
use onrush_types::Label;
use prost::Message;

use super::decode_message;

/// A subset of `CallMessage`.
#[derive(Clone, PartialEq, Message)]
struct OwnerMessage {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(bytes = "bytes", tag = "16")]
    order_key: Bytes,
    #[prost(uint64, tag = "19")]
    bytes: u64,
}

/// A subset of `EndedMessage`.
#[derive(Clone, PartialEq, Message)]
struct EndedOwnerMessage {
    #[prost(message, optional, tag = "1")]
    call: Option<OwnerMessage>,
}

/// The namespace that a call is charged to, and what determines the size of its other rows.
pub(crate) struct CallOwner {
    pub(crate) namespace: Label,
    pub(crate) request_bytes: u64,
    pub(crate) is_ordered: bool,
}

impl CallOwner {
    pub(crate) fn of_call(value: &Bytes) -> Option<Self> {
        Self::read(&decode_message(value)?)
    }

    pub(crate) fn of_ended_call(value: &Bytes) -> Option<Self> {
        Self::read(&decode_message::<EndedOwnerMessage>(value)?.call?)
    }

    fn read(message: &OwnerMessage) -> Option<Self> {
        let namespace = message.namespace.parse().ok()?;
        Some(Self { namespace, request_bytes: message.bytes, is_ordered: !message.order_key.is_empty() })
    }
}
