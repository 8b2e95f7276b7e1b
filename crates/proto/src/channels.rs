//! Channels between nodes: publishers and gateways reach a channel's owner.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use onrush_channels::{BatchStream, ChannelName, ChannelOwner, ChannelPeers, Event, EventBatch, EventId, EventKind};
use onrush_types::{ClusterId, Code, CodedError, NodeId};
use parking_lot::Mutex;
use tonic::{Request, Response, Status};

use crate::{
    FormatError, code_status,
    internal::{self as wire, channel_event::Kind, channel_owner_client::ChannelOwnerClient, channel_owner_server},
    peers::{PeerChannels, check_identity, never_connected},
    status_code,
};

/// A connection to a peer carries up to 10,000 streams. The rest are left for publications.
const MAX_FOLLOWS_PER_CONNECTION: usize = 8_000;

/// A stream keeps buffers for its largest message as long as it lives, so a batch is sent in parts of about this size.
const PART_BYTES: usize = 8 << 10;

/// Serves the channels that this node owns.
pub struct ChannelOwnerService {
    owner: Arc<ChannelOwner>,
    cluster: ClusterId,
    me: NodeId,
}

impl ChannelOwnerService {
    /// The gRPC service.
    pub fn server(
        owner: Arc<ChannelOwner>,
        cluster: ClusterId,
        me: NodeId,
    ) -> channel_owner_server::ChannelOwnerServer<Self> {
        channel_owner_server::ChannelOwnerServer::new(Self { owner, cluster, me })
    }
}

#[async_trait]
impl channel_owner_server::ChannelOwner for ChannelOwnerService {
    type FollowStream = BoxStream<'static, Result<wire::ChannelBatch, Status>>;

    async fn append(
        &self,
        request: Request<wire::ChannelAppendRequest>,
    ) -> Result<Response<wire::ChannelEventId>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let wire::ChannelAppendRequest { channel, event } = request.into_inner();
        let event = event.and_then(decode_event).ok_or(FormatError::Field { what: "append", field: "event" })?;
        let id = self.owner.append(&decode_name(channel)?, &event);
        Ok(Response::new(encode_id(id.map_err(|error| code_status(error.code, error.why))?)))
    }

    async fn follow(
        &self,
        request: Request<wire::ChannelFollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let wire::ChannelFollowRequest { channel, after, joins_parts } = request.into_inner();
        let batches = self.owner.follow(&decode_name(channel)?, after.map(decode_id));
        let batches = batches.map_err(|error| code_status(error.code, error.why))?;
        let part_bytes = if joins_parts { PART_BYTES } else { usize::MAX };
        Ok(Response::new(batches.flat_map(move |batch| stream::iter(encode_batch(batch, part_bytes))).map(Ok).boxed()))
    }
}

/// Reaches the owners on other nodes.
pub struct ChannelClient {
    connect: Box<dyn Fn() -> PeerChannels + Send + Sync>,
    /// Each user holds a reference to its set, so the reference count is the number of its streams.
    connections: Mutex<Vec<Arc<PeerChannels>>>,
}

impl ChannelClient {
    /// `connect` returns a new set of connections whenever the others are full.
    pub fn new(connect: impl Fn() -> PeerChannels + Send + Sync + 'static) -> Self {
        Self { connect: Box::new(connect), connections: Mutex::default() }
    }

    fn connections_with_capacity(&self) -> Arc<PeerChannels> {
        let mut connections = self.connections.lock();
        if let Some(set) = connections.iter().find(|set| Arc::strong_count(set) <= MAX_FOLLOWS_PER_CONNECTION) {
            return Arc::clone(set);
        }
        let set = Arc::new((self.connect)());
        connections.push(Arc::clone(&set));
        set
    }
}

#[async_trait]
impl ChannelPeers for ChannelClient {
    async fn append(&self, owner: NodeId, channel: &ChannelName, event: Event) -> Result<EventId, CodedError> {
        let connections = self.connections_with_capacity();
        let mut client = ChannelOwnerClient::new(connections.channel(owner).map_err(|status| unsent(owner, &status))?);
        let event = Some(encode_event(event, Duration::ZERO));
        match client.append(wire::ChannelAppendRequest { channel: Some(encode_name(channel)), event }).await {
            Ok(id) => Ok(decode_id(id.into_inner())),
            Err(status) => Err(append_error(owner, &status)),
        }
    }

    async fn follow(
        &self,
        owner: NodeId,
        channel: &ChannelName,
        after: Option<EventId>,
    ) -> Result<BatchStream, CodedError> {
        let connections = self.connections_with_capacity();
        let mut client = ChannelOwnerClient::new(connections.channel(owner).map_err(|status| unsent(owner, &status))?);
        let request = wire::ChannelFollowRequest {
            channel: Some(encode_name(channel)),
            after: after.map(encode_id),
            joins_parts: true,
        };
        let batches = client.follow(request).await.map_err(|status| unsent(owner, &status))?.into_inner();
        let batches = stream::unfold((batches, connections), |(mut batches, connections)| async move {
            let mut batch = batches.message().await.ok()??;
            while batch.is_continued {
                let part = batches.message().await.ok()??;
                batch.events.extend(part.events);
                batch.is_continued = part.is_continued;
            }
            Some((decode_batch(batch)?, (batches, connections)))
        });
        Ok(batches.boxed())
    }
}

fn unsent(owner: NodeId, status: &Status) -> CodedError {
    let why = format!("the channel's owner, node {owner}, is not available: {}", status.message());
    CodedError { code: Code::Unavailable, why }
}

fn append_error(owner: NodeId, status: &Status) -> CodedError {
    if onrush_wire_error::has_code(status) {
        return CodedError { code: status_code(status), why: status.message().to_owned() };
    }
    // A node that is starting has no such service yet, and another node at the owner's address refuses the request.
    let was_refused = matches!(status.code(), tonic::Code::Unimplemented | tonic::Code::FailedPrecondition);
    if was_refused || never_connected(status) {
        return unsent(owner, status);
    }
    let why = format!("the channel's owner, node {owner}, was lost; the event may have been published");
    CodedError { code: Code::OutcomeUnknown, why }
}

fn encode_name(name: &ChannelName) -> wire::ChannelName {
    wire::ChannelName { namespace: name.namespace().to_string(), path: name.path().to_owned() }
}

fn decode_name(name: Option<wire::ChannelName>) -> Result<ChannelName, FormatError> {
    let name = name.and_then(|name| ChannelName::new(name.namespace.parse().ok()?, &name.path).ok());
    name.ok_or(FormatError::Field { what: "request", field: "channel" })
}

const fn encode_id(id: EventId) -> wire::ChannelEventId {
    wire::ChannelEventId { epoch: id.epoch, sequence: id.sequence }
}

const fn decode_id(id: wire::ChannelEventId) -> EventId {
    EventId { epoch: id.epoch, sequence: id.sequence }
}

fn to_micros(age: Duration) -> u64 {
    u64::try_from(age.as_micros()).unwrap_or(u64::MAX)
}

fn encode_event(event: Event, age: Duration) -> wire::ChannelEvent {
    let kind = match event.kind {
        EventKind::Message => Kind::Message,
        EventKind::Latest => Kind::Latest,
        EventKind::Reset => Kind::Reset,
    };
    wire::ChannelEvent { kind: kind.into(), data: event.data, age_us: to_micros(age) }
}

fn decode_event(event: wire::ChannelEvent) -> Option<Event> {
    let kind = match Kind::try_from(event.kind).ok()? {
        Kind::Message => EventKind::Message,
        Kind::Latest => EventKind::Latest,
        Kind::Reset => EventKind::Reset,
    };
    Event::new(kind, event.data).ok()
}

fn encode_batch(batch: EventBatch, part_bytes: usize) -> Vec<wire::ChannelBatch> {
    let mut parts = Vec::new();
    let mut part = wire::ChannelBatch {
        after: Some(encode_id(batch.after)),
        discarded_age_us: batch.discarded_age.map(to_micros),
        ..wire::ChannelBatch::default()
    };
    let mut bytes = 0;
    for (event, age) in batch.events {
        if bytes >= part_bytes {
            parts.push(wire::ChannelBatch { is_continued: true, ..std::mem::take(&mut part) });
            bytes = 0;
        }
        let event = encode_event(event, age);
        bytes += prost::Message::encoded_len(&event);
        part.events.push(event);
    }
    parts.push(part);
    parts
}

fn decode_batch(batch: wire::ChannelBatch) -> Option<EventBatch> {
    let with_age = |event: wire::ChannelEvent| {
        let age = Duration::from_micros(event.age_us);
        Some((decode_event(event)?, age))
    };
    Some(EventBatch {
        after: decode_id(batch.after?),
        discarded_age: batch.discarded_age_us.map(Duration::from_micros),
        events: batch.events.into_iter().map(with_age).collect::<Option<_>>()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_read_back() {
        let event = |kind| (Event { kind, data: "2:1".into() }, Duration::from_millis(7));
        let batch = EventBatch {
            after: EventId { epoch: u64::MAX, sequence: 3 },
            discarded_age: Some(Duration::ZERO),
            events: [EventKind::Latest, EventKind::Message, EventKind::Reset].map(event).into(),
        };
        let parts = encode_batch(batch.clone(), 1);
        let shape: Vec<_> = parts.iter().map(|part| (part.events.len(), part.is_continued)).collect();
        assert_eq!(shape, [(1, true), (1, true), (1, false)]);
        assert_eq!(decode_batch(encode_batch(batch.clone(), usize::MAX).remove(0)), Some(batch));
    }
}
