//! Channels between nodes: publishers and gateways reach a channel's owner.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use onrush_channels::{BatchStream, ChannelName, ChannelOwner, ChannelPeers, Event, EventBatch, EventId, EventKind};
use onrush_types::{ClusterId, Code, CodedError, NodeId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::{
    FormatError, code_status,
    internal::{self as wire, channel_event::Kind, channel_owner_client::ChannelOwnerClient, channel_owner_server},
    peers::{PeerChannels, check_identity, never_connected},
    status_code,
};

/// A connection to a peer carries up to 10,000 streams. The rest are left for publications.
const MAX_FOLLOWS_PER_CONNECTION: usize = 8_000;

/// A stream keeps buffers for its largest message as long as it lives, so a batch is sent in parts that fit into the
/// 8 KiB with which tonic starts.
const PART_BYTES: usize = 7 << 10;

/// Maximum number of batches whose parts are on their way to one gateway. Streams take turns, so a gateway that lags
/// would otherwise hold a part of a batch for each channel.
const MAX_OPEN_BATCHES: usize = 16;

/// Serves the channels that this node owns.
pub struct ChannelOwnerService {
    owner: Arc<ChannelOwner>,
    cluster: ClusterId,
    me: NodeId,
    open_batches: Mutex<HashMap<NodeId, Arc<Semaphore>>>,
}

impl ChannelOwnerService {
    /// The gRPC service.
    pub fn server(
        owner: Arc<ChannelOwner>,
        cluster: ClusterId,
        me: NodeId,
    ) -> channel_owner_server::ChannelOwnerServer<Self> {
        channel_owner_server::ChannelOwnerServer::new(Self { owner, cluster, me, open_batches: Mutex::default() })
    }

    fn open_batches_of(&self, gateway: NodeId) -> Arc<Semaphore> {
        let mut gateways = self.open_batches.lock();
        if let Some(permits) = gateways.get(&gateway) {
            return Arc::clone(permits);
        }
        gateways.retain(|_, permits| Arc::strong_count(permits) > 1);
        Arc::clone(gateways.entry(gateway).or_insert(Arc::new(Semaphore::new(MAX_OPEN_BATCHES))))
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
        let wire::ChannelFollowRequest { channel, after, joining_node } = request.into_inner();
        let batches = self.owner.follow(&decode_name(channel)?, after.map(decode_id));
        let batches = batches.map_err(|error| code_status(error.code, error.why))?;
        let permits = self.open_batches_of(NodeId(joining_node.unwrap_or_default()));
        let parts = batches.flat_map(move |batch| one_at_a_time(encode_batch(batch, PART_BYTES), Arc::clone(&permits)));
        Ok(Response::new(parts.map(Ok).boxed()))
    }
}

/// Several parts need a permit, until the last is taken.
fn one_at_a_time(parts: Vec<wire::ChannelBatch>, permits: Arc<Semaphore>) -> impl Stream<Item = wire::ChannelBatch> {
    stream::unfold((parts.into_iter(), permits, None), |(mut parts, permits, mut permit)| async move {
        let part = parts.next()?;
        if permit.is_some() {
            // tonic would join the messages that are ready in one buffer.
            tokio::task::yield_now().await;
        } else if part.is_continued {
            permit = Arc::clone(&permits).acquire_owned().await.ok();
        }
        let permit = permit.filter(|_| part.is_continued);
        Some((part, (parts, permits, permit)))
    })
}

/// Reaches the owners on other nodes.
pub struct ChannelClient {
    me: NodeId,
    connect: Box<dyn Fn() -> PeerChannels + Send + Sync>,
    /// Each user holds a reference to its set, so the reference count is the number of its streams.
    connections: Mutex<Vec<Arc<PeerChannels>>>,
}

impl ChannelClient {
    /// `connect` returns a new set of connections whenever the others are full.
    pub fn new(me: NodeId, connect: impl Fn() -> PeerChannels + Send + Sync + 'static) -> Self {
        Self { me, connect: Box::new(connect), connections: Mutex::default() }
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
        let mut client = ChannelOwnerClient::new(
            connections.channel(owner).map_err(|status| unsent(&connections.name_of(owner), &status))?,
        );
        let event = Some(encode_event(event, Duration::ZERO));
        match client.append(wire::ChannelAppendRequest { channel: Some(encode_name(channel)), event }).await {
            Ok(id) => Ok(decode_id(id.into_inner())),
            Err(status) => Err(append_error(&connections.name_of(owner), &status)),
        }
    }

    async fn follow(
        &self,
        owner: NodeId,
        channel: &ChannelName,
        after: Option<EventId>,
    ) -> Result<BatchStream, CodedError> {
        let connections = self.connections_with_capacity();
        let mut client = ChannelOwnerClient::new(
            connections.channel(owner).map_err(|status| unsent(&connections.name_of(owner), &status))?,
        );
        let request = wire::ChannelFollowRequest {
            channel: Some(encode_name(channel)),
            after: after.map(encode_id),
            joining_node: Some(self.me.0),
        };
        let batches =
            client.follow(request).await.map_err(|status| unsent(&connections.name_of(owner), &status))?.into_inner();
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

fn unsent(owner: &str, status: &Status) -> CodedError {
    let why = format!("the channel's owner, node {owner}, is not available: {}", status.message());
    CodedError { code: Code::Unavailable, why }
}

fn append_error(owner: &str, status: &Status) -> CodedError {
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
    wire::ChannelEvent { kind: kind.into(), data: event.data, age_us: to_micros(age), is_continued: false }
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
        let mut event = encode_event(event, age);
        while bytes + event.data.len() > part_bytes {
            let data = event.data.split_to(part_bytes.saturating_sub(bytes));
            part.events.push(wire::ChannelEvent { data, is_continued: true, ..wire::ChannelEvent::default() });
            parts.push(wire::ChannelBatch { is_continued: true, ..std::mem::take(&mut part) });
            bytes = 0;
        }
        bytes += prost::encoding::message::encoded_len(1, &event);
        part.events.push(event);
    }
    parts.push(part);
    parts
}

fn decode_batch(batch: wire::ChannelBatch) -> Option<EventBatch> {
    let mut events = Vec::new();
    let mut pieces = Vec::new();
    for mut event in batch.events {
        if event.is_continued {
            pieces.push(event.data);
            continue;
        }
        if !pieces.is_empty() {
            pieces.push(event.data);
            event.data = std::mem::take(&mut pieces).concat().into();
        }
        let age = Duration::from_micros(event.age_us);
        events.push((decode_event(event)?, age));
    }
    let discarded_age = batch.discarded_age_us.map(Duration::from_micros);
    Some(EventBatch { after: decode_id(batch.after?), discarded_age, events })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn batches_in_parts_take_turns_and_others_pass() {
        let permits = Arc::new(Semaphore::new(1));
        let send = |continued: &[bool]| {
            let part = |&is_continued: &bool| wire::ChannelBatch { is_continued, ..wire::ChannelBatch::default() };
            one_at_a_time(continued.iter().map(part).collect(), Arc::clone(&permits)).boxed()
        };
        let (mut first, mut second) = (send(&[true, false]), send(&[true, false]));
        first.next().await.unwrap();
        assert!(second.next().now_or_never().is_none());
        assert!(send(&[false]).next().now_or_never().is_some());

        first.next().await.unwrap();
        assert!(second.next().now_or_never().is_some());
    }

    #[test]
    fn batches_read_back() {
        let event = |kind, data: String| (Event { kind, data: data.into() }, Duration::from_millis(7));
        let mut events = vec![event(EventKind::Latest, "é".repeat(30_000)), event(EventKind::Reset, String::new())];
        events.extend((0..2_000).map(|number| event(EventKind::Message, "x".repeat(number % 3))));
        let after = EventId { epoch: u64::MAX, sequence: 3 };
        let batch = EventBatch { after, discarded_age: Some(Duration::ZERO), events };

        let parts = encode_batch(batch.clone(), PART_BYTES);
        assert!(parts.iter().all(|part| prost::Message::encoded_len(part) < 8 << 10));
        assert_eq!(parts.iter().position(|part| !part.is_continued), Some(parts.len() - 1));
        let events = parts.iter().flat_map(|part| part.events.clone()).collect();
        assert_eq!(decode_batch(wire::ChannelBatch { events, ..parts[0].clone() }), Some(batch.clone()));
        assert_eq!(decode_batch(encode_batch(batch.clone(), usize::MAX).remove(0)), Some(batch));
    }
}
