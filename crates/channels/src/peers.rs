//! What nodes ask of the owner of a channel.

use async_trait::async_trait;
use futures::stream::BoxStream;
use onrush_types::{Code, CodedError, NodeId};

use crate::{ChannelName, Event, EventBatch, EventId};

/// The events of a channel. The first batch comes immediately; the stream ends if the owner changes or is lost.
pub type BatchStream = BoxStream<'static, EventBatch>;

/// Reaches the [`ChannelOwner`](crate::ChannelOwner) of other nodes.
#[async_trait]
pub trait ChannelPeers: Send + Sync {
    /// Appends an event.
    ///
    /// # Errors
    /// `unavailable` proves that the event was not appended.
    async fn append(&self, owner: NodeId, channel: &ChannelName, event: Event) -> Result<EventId, CodedError>;

    /// Follows a channel after a position, or from its oldest event.
    ///
    /// # Errors
    /// The node cannot be reached, or does not own the channel.
    async fn follow(
        &self,
        owner: NodeId,
        channel: &ChannelName,
        after: Option<EventId>,
    ) -> Result<BatchStream, CodedError>;
}

/// The peers of a node that is alone.
pub struct NoPeers;

#[async_trait]
impl ChannelPeers for NoPeers {
    async fn append(&self, owner: NodeId, _: &ChannelName, _: Event) -> Result<EventId, CodedError> {
        Err(unreachable_node(owner))
    }

    async fn follow(&self, owner: NodeId, _: &ChannelName, _: Option<EventId>) -> Result<BatchStream, CodedError> {
        Err(unreachable_node(owner))
    }
}

fn unreachable_node(node: NodeId) -> CodedError {
    CodedError { code: Code::Unavailable, why: format!("node {node} cannot be reached") }
}
