//! The stored form of calls: a format version byte, then a protobuf message. Fields may be added, but their numbers
//! never change.

mod owner; // the namespace and size of a call, without the rest

use bytes::Bytes;
use onrush_kv::StoreError;
use onrush_types::{Code, Digest, FunctionName, InvocationId, NodeId};
use prost::Message;

pub(crate) use self::owner::CallOwner;
use crate::FlowKey;
use crate::record::{
    AttemptNote, CallEnd, CallPolicy, CallRecord, EndedCall, LargeBody, Lease, OrderPosition, StoredBody,
    StoredRequest, StoredResponse, Target,
};

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Message)]
struct CallMessage {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    function: String,
    /// Empty for the newest version, and for a URL.
    #[prost(string, tag = "3")]
    qualifier: String,
    /// Empty for a function.
    #[prost(string, tag = "4")]
    url: String,
    #[prost(uint32, tag = "5")]
    retries: u32,
    #[prost(uint64, tag = "6")]
    max_age_ms: u64,
    #[prost(bool, tag = "7")]
    is_event: bool,
    #[prost(string, tag = "8")]
    callback: String,
    #[prost(string, tag = "9")]
    on_success: String,
    #[prost(string, tag = "10")]
    on_failure: String,
    #[prost(uint64, tag = "11")]
    accepted_ms: u64,
    #[prost(uint64, tag = "12")]
    due_ms: u64,
    #[prost(message, optional, tag = "13")]
    lease: Option<LeaseMessage>,
    #[prost(uint32, tag = "14")]
    attempts: u32,
    #[prost(uint32, tag = "15")]
    refusals: u32,
    #[prost(string, tag = "16")]
    order_key: String,
    #[prost(uint64, tag = "17")]
    order_ticket: u64,
    #[prost(uint32, tag = "18")]
    depth: u32,
    #[prost(uint64, tag = "19")]
    bytes: u64,
    #[prost(message, repeated, tag = "20")]
    history: Vec<NoteMessage>,
    #[prost(string, tag = "21")]
    owner: String,
    /// Since cluster version 8.
    #[prost(message, optional, tag = "22")]
    flow: Option<FlowMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct FlowMessage {
    /// The key of a client, or the name of a step.
    #[prost(string, tag = "1")]
    name: String,
    /// Zero for the key of a client.
    #[prost(uint32, tag = "2")]
    concurrency: u32,
    #[prost(uint32, tag = "3")]
    index: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseMessage {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(uint64, tag = "2")]
    generation: u64,
}

#[derive(Clone, PartialEq, Message)]
struct NoteMessage {
    #[prost(uint64, tag = "1")]
    at_ms: u64,
    #[prost(string, tag = "2")]
    why: String,
}

#[derive(Clone, PartialEq, Message)]
struct HeaderMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct BodyMessage {
    #[prost(bytes = "bytes", tag = "1")]
    inline: Bytes,
    /// Empty unless the body is an object.
    #[prost(bytes = "bytes", tag = "2")]
    digest: Bytes,
    #[prost(uint64, tag = "3")]
    size: u64,
    #[prost(bool, tag = "4")]
    is_too_large: bool,
}

#[derive(Clone, PartialEq, Message)]
struct RequestMessage {
    #[prost(string, tag = "1")]
    method: String,
    #[prost(string, tag = "2")]
    uri: String,
    #[prost(message, repeated, tag = "3")]
    headers: Vec<HeaderMessage>,
    /// Empty unless the body is an event.
    #[prost(string, tag = "4")]
    event_arn: String,
    #[prost(message, optional, tag = "5")]
    body: Option<BodyMessage>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ResponseMessage {
    #[prost(uint32, tag = "1")]
    status: u32,
    #[prost(message, repeated, tag = "2")]
    headers: Vec<HeaderMessage>,
    #[prost(message, optional, tag = "3")]
    body: Option<BodyMessage>,
    #[prost(bool, tag = "4")]
    is_event_error: bool,
    #[prost(string, tag = "5")]
    node: String,
}

#[derive(Clone, PartialEq, Message)]
struct EndedMessage {
    #[prost(message, optional, tag = "1")]
    call: Option<CallMessage>,
    /// The position in [`CallEnd::ALL`].
    #[prost(uint32, tag = "2")]
    end: u32,
    #[prost(uint64, tag = "3")]
    ended_ms: u64,
    #[prost(message, optional, tag = "4")]
    answer: Option<ResponseMessage>,
    #[prost(string, tag = "5")]
    why: String,
}

/// The value of an idempotency key's row below cluster version 8.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KnownRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) id: Bytes,
    /// The SHA-256 of the request.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) digest: Bytes,
}

impl KnownRequest {
    pub(crate) fn id(&self) -> Option<InvocationId> {
        let text = std::str::from_utf8(&self.id).ok()?;
        text.parse().ok()
    }
}

/// A value with a stored form.
pub trait Stored: Sized {
    /// Serializes the value, starting with the format version byte.
    fn encode(&self) -> Bytes;

    /// Parses the output of [`Self::encode`].
    ///
    /// # Errors
    /// The bytes are corrupt, or were written by a newer build.
    fn decode(bytes: &Bytes) -> Result<Self, StoreError>;
}

pub(crate) fn encode_message(message: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(message.encoded_len() + 1);
    bytes.push(VERSION);
    message.encode_raw(&mut bytes);
    bytes.into()
}

pub(crate) fn decode_message<M: Message + Default>(bytes: &Bytes) -> Option<M> {
    let mut bytes = bytes.clone();
    if bytes.is_empty() || bytes.split_to(1)[..] != [VERSION] {
        return None;
    }
    M::decode(bytes).ok()
}

pub(crate) fn unreadable() -> StoreError {
    StoreError::new(
        Code::Internal,
        "this node cannot read a stored call: it is damaged, or a newer build has written it",
    )
}

macro_rules! stored {
    ($($value:ty => $message:ty),*) => {
        $(impl Stored for $value {
            fn encode(&self) -> Bytes {
                encode_message(&<$message>::from(self))
            }

            fn decode(bytes: &Bytes) -> Result<Self, StoreError> {
                decode_message::<$message>(bytes).and_then(<$message>::read).ok_or_else(unreadable)
            }
        })*
    };
}

stored!(CallRecord => CallMessage, StoredRequest => RequestMessage, EndedCall => EndedMessage, Lease => LeaseMessage);

impl Stored for KnownRequest {
    fn encode(&self) -> Bytes {
        encode_message(self)
    }

    fn decode(bytes: &Bytes) -> Result<Self, StoreError> {
        decode_message(bytes).ok_or_else(unreadable)
    }
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

impl From<&CallRecord> for CallMessage {
    fn from(call: &CallRecord) -> Self {
        let (qualifier, url) = match &call.target {
            Target::Function(qualifier) => (qualifier.to_string(), String::new()),
            Target::Url(url) => (String::new(), url.clone()),
        };
        let CallPolicy { retries, max_age_ms, is_event, callback, on_success, on_failure, owner, flow } =
            call.policy.clone();
        let note = |note: &AttemptNote| NoteMessage { at_ms: note.at_ms, why: note.why.clone() };
        Self {
            namespace: call.function.namespace.to_string(),
            function: call.function.name.to_string(),
            qualifier,
            url,
            retries,
            max_age_ms,
            is_event,
            callback: callback.unwrap_or_default(),
            on_success: on_success.unwrap_or_default(),
            on_failure: on_failure.unwrap_or_default(),
            accepted_ms: call.accepted_ms,
            due_ms: call.due_ms,
            lease: call.lease.as_ref().map(Into::into),
            attempts: call.attempts,
            refusals: call.refusals,
            order_key: call.order.as_ref().map(|order| order.key.clone()).unwrap_or_default(),
            order_ticket: call.order.as_ref().map_or(0, |order| order.ticket),
            depth: call.depth,
            bytes: call.bytes,
            history: call.history.iter().map(note).collect(),
            owner: owner.unwrap_or_default(),
            flow: flow.map(|flow| match flow {
                FlowKey::Client(name) => FlowMessage { name, concurrency: 0, index: 0 },
                FlowKey::Step { name, concurrency, index } => FlowMessage { name, concurrency, index },
            }),
        }
    }
}

impl CallMessage {
    fn read(self) -> Option<CallRecord> {
        let target = match self.url.is_empty() {
            true => Target::Function(self.qualifier.parse().ok()?),
            false => Target::Url(self.url),
        };
        let note = |note: NoteMessage| AttemptNote { at_ms: note.at_ms, why: note.why };
        let ticket = self.order_ticket;
        Some(CallRecord {
            function: FunctionName::new(self.namespace.parse().ok()?, self.function.parse().ok()?),
            target,
            policy: CallPolicy {
                retries: self.retries,
                max_age_ms: self.max_age_ms,
                is_event: self.is_event,
                callback: non_empty(self.callback),
                on_success: non_empty(self.on_success),
                on_failure: non_empty(self.on_failure),
                owner: non_empty(self.owner),
                flow: self.flow.map(|FlowMessage { name, concurrency, index }| match concurrency {
                    0 => FlowKey::Client(name),
                    _ => FlowKey::Step { name, concurrency, index },
                }),
            },
            accepted_ms: self.accepted_ms,
            due_ms: self.due_ms,
            lease: self.lease.and_then(LeaseMessage::read),
            attempts: self.attempts,
            refusals: self.refusals,
            order: non_empty(self.order_key).map(|key| OrderPosition { key, ticket }),
            depth: self.depth,
            bytes: self.bytes,
            history: self.history.into_iter().map(note).collect(),
        })
    }
}

impl From<&Lease> for LeaseMessage {
    fn from(lease: &Lease) -> Self {
        Self { node: lease.node.0, generation: lease.generation }
    }
}

impl LeaseMessage {
    pub(crate) const fn read(self) -> Option<Lease> {
        Some(Lease { node: NodeId(self.node), generation: self.generation })
    }
}

fn write_headers(headers: &[(String, Bytes)]) -> Vec<HeaderMessage> {
    headers.iter().map(|(name, value)| HeaderMessage { name: name.clone(), value: value.clone() }).collect()
}

fn read_headers(headers: Vec<HeaderMessage>) -> Vec<(String, Bytes)> {
    headers.into_iter().map(|header| (header.name, header.value)).collect()
}

impl From<&StoredBody> for BodyMessage {
    fn from(body: &StoredBody) -> Self {
        match body {
            StoredBody::Inline(bytes) => Self { inline: bytes.clone(), ..Self::default() },
            StoredBody::Object(LargeBody { digest, size }) => {
                Self { digest: Bytes::copy_from_slice(&digest.0), size: *size, ..Self::default() }
            }
            StoredBody::TooLarge => Self { is_too_large: true, ..Self::default() },
        }
    }
}

impl BodyMessage {
    fn read(self) -> Option<StoredBody> {
        if self.is_too_large {
            return Some(StoredBody::TooLarge);
        }
        if self.digest.is_empty() {
            return Some(StoredBody::Inline(self.inline));
        }
        let digest = Digest(self.digest.as_ref().try_into().ok()?);
        Some(StoredBody::Object(LargeBody { digest, size: self.size }))
    }
}

impl From<&StoredRequest> for RequestMessage {
    fn from(request: &StoredRequest) -> Self {
        Self {
            method: request.method.clone(),
            uri: request.uri.clone(),
            headers: write_headers(&request.headers),
            event_arn: request.event_arn.clone().unwrap_or_default(),
            body: Some((&request.body).into()),
        }
    }
}

impl RequestMessage {
    fn read(self) -> Option<StoredRequest> {
        Some(StoredRequest {
            method: self.method,
            uri: self.uri,
            headers: read_headers(self.headers),
            event_arn: non_empty(self.event_arn),
            body: self.body.unwrap_or_default().read()?,
        })
    }
}

impl From<&StoredResponse> for ResponseMessage {
    fn from(answer: &StoredResponse) -> Self {
        Self {
            status: answer.status.into(),
            headers: write_headers(&answer.headers),
            body: Some((&answer.body).into()),
            is_event_error: answer.is_event_error,
            node: answer.node.clone(),
        }
    }
}

impl ResponseMessage {
    pub(crate) fn read(self) -> Option<StoredResponse> {
        Some(StoredResponse {
            status: u16::try_from(self.status).ok()?,
            headers: read_headers(self.headers),
            body: self.body.unwrap_or_default().read()?,
            is_event_error: self.is_event_error,
            node: self.node,
        })
    }
}

impl From<&EndedCall> for EndedMessage {
    fn from(ended: &EndedCall) -> Self {
        let position = CallEnd::ALL.iter().position(|end| *end == ended.end);
        Self {
            call: Some((&ended.call).into()),
            end: position.and_then(|position| u32::try_from(position).ok()).unwrap_or_default(),
            ended_ms: ended.ended_ms,
            answer: ended.answer.as_ref().map(Into::into),
            why: ended.why.clone(),
        }
    }
}

impl EndedMessage {
    fn read(self) -> Option<EndedCall> {
        let answer = match self.answer {
            Some(answer) => Some(answer.read()?),
            None => None,
        };
        Some(EndedCall {
            call: self.call?.read()?,
            end: *CallEnd::ALL.get(usize::try_from(self.end).ok()?)?,
            ended_ms: self.ended_ms,
            answer,
            why: self.why,
        })
    }
}

#[cfg(test)]
mod tests;
