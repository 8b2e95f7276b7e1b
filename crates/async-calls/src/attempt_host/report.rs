//! The protocol between an attempt's sender and its host. Clients cannot set these headers, and functions do not
//! see them.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode};
use onrush_types::NodeId;
use prost::Message;

use crate::{
    encoding::{LeaseMessage, ResponseMessage, decode_message, encode_message},
    outcome::AttemptOutcome,
    record::Lease,
};

/// Request header: the call is an attempt with this [`SentLease`].
pub(crate) static LEASE: HeaderName = HeaderName::from_static("x-onrush-lease");

/// Response header: the body is an [`AttemptReport`], not the function's response.
pub(crate) static REPORT: HeaderName = HeaderName::from_static("x-onrush-report");

/// Maximum size of a report: an inline body and the stored headers.
pub(crate) const MAX_REPORT_BYTES: usize = 256 << 10;

/// Identifies an attempt to its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SentLease {
    pub(crate) sender: NodeId,
    /// The revision that started the attempt.
    pub(crate) revision: u64,
}

impl SentLease {
    pub(crate) fn parse(value: &HeaderValue) -> Option<Self> {
        let (sender, revision) = value.to_str().ok()?.split_once(' ')?;
        Some(Self { sender: NodeId(sender.parse().ok()?), revision: revision.parse().ok()? })
    }

    pub(crate) fn to_header(self) -> Option<HeaderValue> {
        HeaderValue::try_from(format!("{} {}", self.sender.0, self.revision)).ok()
    }
}

/// The outcome of an attempt on its host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AttemptReport {
    /// The attempt has finished. A large response is already in the object store.
    Ended(AttemptOutcome),
    /// The attempt continues, and the holder of this lease writes its result.
    TakenOver(Lease),
}

/// One of the fields is set.
#[derive(Clone, PartialEq, Message)]
struct ReportMessage {
    #[prost(message, optional, tag = "1")]
    response: Option<ResponseMessage>,
    #[prost(message, optional, tag = "2")]
    taken_over: Option<LeaseMessage>,
    #[prost(bool, tag = "3")]
    is_interrupted: bool,
    #[prost(string, tag = "4")]
    failure: String,
    #[prost(string, optional, tag = "5")]
    unstored: Option<String>,
}

impl AttemptReport {
    /// The status that call statistics record if the function has sent no response head.
    pub(crate) const fn status(&self) -> StatusCode {
        match self {
            Self::Ended(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::TakenOver(_) => StatusCode::ACCEPTED,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut message = ReportMessage::default();
        match self {
            Self::TakenOver(holder) => message.taken_over = Some(holder.into()),
            Self::Ended(AttemptOutcome::Responded(response)) => message.response = Some(response.into()),
            Self::Ended(AttemptOutcome::Interrupted) => message.is_interrupted = true,
            Self::Ended(AttemptOutcome::Unstored { reason }) => message.unstored = Some(reason.clone()),
            Self::Ended(failed) => message.failure = failed.reason(),
        }
        encode_message(&message)
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let ReportMessage { response, taken_over, is_interrupted, failure, unstored } = decode_message(bytes)?;
        if let Some(reason) = unstored {
            return Some(Self::Ended(AttemptOutcome::Unstored { reason }));
        }
        Some(match (response, taken_over) {
            (Some(response), _) => Self::Ended(AttemptOutcome::Responded(response.read()?)),
            (None, Some(holder)) => Self::TakenOver(holder.read()?),
            (None, None) if is_interrupted => Self::Ended(AttemptOutcome::Interrupted),
            (None, None) => Self::Ended(AttemptOutcome::Failed { reason: failure }),
        })
    }
}
