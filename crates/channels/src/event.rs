//! Events and their ids.

use std::{fmt, time::Duration};

use bytes::Bytes;
use onrush_types::{Code, CodedError};
use ring::digest::{SHA256, digest};

/// Maximum size of an event's data, and of a WebSocket message.
pub const MAX_MESSAGE_BYTES: usize = 64 << 10;

/// What an event means for its channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// Every subscriber gets it, in order.
    Message,
    /// A value that replaces all earlier events. New subscribers start with it.
    Latest,
    /// A former owner had accepted events that subscribers may have missed.
    Reset,
}

/// An event as it is published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// How subscribers get it.
    pub kind: EventKind,
    /// UTF-8, because server-sent events carry nothing else.
    pub data: Bytes,
}

impl Event {
    /// Checks the data of a publisher.
    ///
    /// # Errors
    /// The data is too large, or is not text.
    pub fn new(kind: EventKind, data: Bytes) -> Result<Self, CodedError> {
        if data.len() > MAX_MESSAGE_BYTES {
            return Err(Self::too_large());
        }
        if str::from_utf8(&data).is_err() {
            let why = "the event's data is not UTF-8: encode binary data, for example as base64".to_owned();
            return Err(CodedError { code: Code::BadRequest, why });
        }
        Ok(Self { kind, data })
    }

    /// The refusal of data above [`MAX_MESSAGE_BYTES`].
    pub fn too_large() -> CodedError {
        let limit = MAX_MESSAGE_BYTES >> 10;
        let why = format!("the event's data is larger than {limit} KiB: store it as an object, and publish its name");
        CodedError { code: Code::TooLarge, why }
    }
}

/// The position of an event in its channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventId {
    /// Chosen at random when an owner starts to number the channel's events. Clients never see it.
    pub epoch: u64,
    /// Counts from 1. With 0, the id is the position before the first event.
    pub sequence: u64,
}

/// An id as clients know it. Its tag is a hash with the secret epoch, so a client cannot derive the ids of earlier
/// events, which would let it read them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PublicId {
    tag: u64,
    pub(crate) sequence: u64,
}

impl PublicId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (tag, sequence) = text.trim().split_once('-')?;
        Some(Self { tag: u64::from_str_radix(tag, 16).ok()?, sequence: sequence.parse().ok()? })
    }

    pub(crate) fn is_of_epoch(self, epoch: u64) -> bool {
        self == EventId { epoch, sequence: self.sequence }.into()
    }
}

impl From<EventId> for PublicId {
    fn from(EventId { epoch, sequence }: EventId) -> Self {
        let hash = digest(&SHA256, [epoch.to_be_bytes(), sequence.to_be_bytes()].as_flattened());
        Self { tag: hash.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes), sequence }
    }
}

/// The form for clients.
impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", PublicId::from(*self).tag, self.sequence)
    }
}

/// Consecutive events on their way from the owner to a gateway. Times are ages, so that no clocks have to agree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventBatch {
    /// The position before the first event.
    pub after: EventId,
    /// The age of the newest event that the owner has discarded.
    pub discarded_age: Option<Duration>,
    /// The events with their ages.
    pub events: Vec<(Event, Duration)>,
}
