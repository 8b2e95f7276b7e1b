//! One stream to each peer carries the heartbeats and the small entries of all groups, which saves each a request.
//!
//! It has a connection of its own, and a group has one append and one heartbeat in flight. So a heartbeat waits behind
//! a few small messages at most. Large entries and snapshots use the connections of their groups.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use onrush_types::NodeId;
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tonic::Status;

use crate::{
    PeerNetwork,
    messages::{AppendReply, AppendRequest, NumberedAppend, NumberedAppendReply, raft_client::RaftClient},
};

/// The largest append that takes the stream.
pub(crate) const MAX_STREAMED_BYTES: usize = 32 << 10;

/// The appends of one stream that wait to be sent, or for their groups.
const MAX_PENDING: usize = 256;

/// A stream without replies ends after this time, such as that of a former leader.
const IDLE_TIME: Duration = Duration::from_secs(30);

/// The streams of this node to its peers.
pub struct AppendStreams {
    network: Arc<dyn PeerNetwork>,
    streams: Mutex<BTreeMap<NodeId, Arc<AppendStream>>>,
}

/// It ends when neither the table nor an append has it.
struct AppendStream {
    requests: mpsc::Sender<NumberedAppend>,
    waiting: Arc<Mutex<WaitingAppends>>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct WaitingAppends {
    last_number: u64,
    replies: BTreeMap<u64, oneshot::Sender<Result<AppendReply, Status>>>,
    has_ended: bool,
}

/// Gives later appends a new stream, unless this one has got its reply. The peer may have moved or been restarted.
struct StreamUse<'s> {
    streams: &'s AppendStreams,
    peer: NodeId,
    stream: Arc<AppendStream>,
    is_answered: bool,
}

impl Drop for StreamUse<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.streams.streams.lock().retain(|peer, stream| *peer != self.peer || !Arc::ptr_eq(stream, &self.stream));
        }
    }
}

impl AppendStreams {
    /// No group may use the connections of `network`.
    pub fn new(network: Arc<dyn PeerNetwork>) -> Arc<Self> {
        Arc::new(Self { network, streams: Mutex::default() })
    }

    pub(crate) async fn append(&self, peer: NodeId, request: AppendRequest) -> Result<AppendReply, Status> {
        let mut used = StreamUse { streams: self, peer, stream: self.find_or_open(peer), is_answered: false };
        let reply = used.stream.send(request)?.await.map_err(|_| ended())??;
        used.is_answered = true;
        Ok(reply)
    }

    fn find_or_open(&self, peer: NodeId) -> Arc<AppendStream> {
        let mut streams = self.streams.lock();
        if let Some(stream) = streams.get(&peer).filter(|stream| stream.is_open()) {
            return Arc::clone(stream);
        }
        streams.retain(|_, stream| stream.is_open());
        let stream = Arc::new(AppendStream::open(Arc::clone(&self.network), peer));
        streams.insert(peer, Arc::clone(&stream));
        stream
    }
}

impl AppendStream {
    fn open(network: Arc<dyn PeerNetwork>, peer: NodeId) -> Self {
        let (requests, unsent) = mpsc::channel(MAX_PENDING);
        let waiting = Arc::<Mutex<WaitingAppends>>::default();
        let shared = Arc::clone(&waiting);
        let task = tokio::spawn(async move {
            let Err(status) = receive_replies(&*network, peer, unsent, &shared).await;
            let mut waiting = shared.lock();
            waiting.has_ended = true;
            std::mem::take(&mut waiting.replies).into_values().for_each(|reply| drop(reply.send(Err(status.clone()))));
        });
        Self { requests, waiting, _task: AbortOnDropHandle::new(task) }
    }

    fn is_open(&self) -> bool {
        !self.waiting.lock().has_ended
    }

    fn send(&self, request: AppendRequest) -> Result<oneshot::Receiver<Result<AppendReply, Status>>, Status> {
        let mut waiting = self.waiting.lock();
        waiting.last_number += 1;
        let number = waiting.last_number;
        if waiting.has_ended || self.requests.try_send(NumberedAppend { number, request: Some(request) }).is_err() {
            return Err(ended());
        }
        let (sender, reply) = oneshot::channel();
        waiting.replies.insert(number, sender);
        Ok(reply)
    }
}

async fn receive_replies(
    network: &dyn PeerNetwork,
    peer: NodeId,
    mut unsent: mpsc::Receiver<NumberedAppend>,
    waiting: &Mutex<WaitingAppends>,
) -> Result<Infallible, Status> {
    let mut client = RaftClient::new(network.authenticated_channel(peer).await?);
    let mut replies = client.stream_appends(stream::poll_fn(move |cx| unsent.poll_recv(cx))).await?.into_inner();
    loop {
        let next = timeout(IDLE_TIME, replies.message()).await.map_err(|_| ended())??;
        let NumberedAppendReply { number, reply, refusal } = next.ok_or_else(ended)?;
        if let Some(sender) = waiting.lock().replies.remove(&number) {
            drop(sender.send(reply.ok_or_else(|| Status::unavailable(refusal))));
        }
    }
}

fn ended() -> Status {
    Status::unavailable("the stream to the peer has ended")
}

/// In the extensions of a request: what must hold for each message of a stream, since a stream outlasts the checks of
/// its request.
#[derive(Clone, Default)]
pub struct StreamChecks {
    checks: Vec<Arc<dyn Fn() -> Result<(), Status> + Send + Sync>>,
    /// Ends the stream, so that its listener can drain.
    pub drain: CancellationToken,
}

impl StreamChecks {
    /// The path of the requests that are streams.
    pub const PATH: &str = "/onrush.internal.v1.Raft/StreamAppends";

    /// An error of `check` ends the stream.
    pub fn add(&mut self, check: impl Fn() -> Result<(), Status> + Send + Sync + 'static) {
        self.checks.push(Arc::new(check));
    }

    /// Answers appends concurrently, so that a group whose disk is slow delays no other.
    pub(crate) fn answer<F: Future<Output = Result<AppendReply, Status>>>(
        self,
        requests: impl Stream<Item = Result<NumberedAppend, Status>>,
        append: impl Fn(AppendRequest) -> F,
    ) -> impl Stream<Item = Result<NumberedAppendReply, Status>> {
        let Self { checks, drain } = self;
        let start = move |next: Result<NumberedAppend, Status>| {
            let NumberedAppend { number, request } = next?;
            checks.iter().try_for_each(|check| check())?;
            let appended = append(request.unwrap_or_default());
            Ok(async move {
                Ok(match appended.await {
                    Ok(reply) => NumberedAppendReply { number, reply: Some(reply), refusal: String::new() },
                    Err(status) => NumberedAppendReply { number, reply: None, refusal: status.message().to_owned() },
                })
            })
        };
        requests.take_until(drain.cancelled_owned()).map(start).try_buffer_unordered(MAX_PENDING)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        pin::pin,
        sync::atomic::{AtomicBool, Ordering::SeqCst},
    };

    use super::*;

    #[tokio::test]
    async fn a_hanging_group_delays_no_other_and_a_failed_check_ends_the_stream() {
        let is_removed = Arc::new(AtomicBool::new(false));
        let (mut checks, removed) = (StreamChecks::default(), Arc::clone(&is_removed));
        checks.add(move || if removed.load(SeqCst) { Err(Status::permission_denied("removed")) } else { Ok(()) });
        let (sender, mut requests) = mpsc::channel(8);
        let send = |group| {
            let request = Some(AppendRequest { group, ..AppendRequest::default() });
            sender.try_send(Ok(NumberedAppend { number: 10 + group, request })).unwrap();
        };
        let append = async |request: AppendRequest| match request.group {
            0 => pending().await,
            1 => Ok(AppendReply::default()),
            _ => Err(Status::unavailable("no such group")),
        };
        let mut replies = pin!(checks.answer(stream::poll_fn(|cx| requests.poll_recv(cx)), append));

        for (group, refusal) in [(1, ""), (2, "no such group")] {
            [0, group].into_iter().for_each(send);
            let reply = replies.next().await.unwrap().unwrap();
            assert_eq!((reply.number, reply.reply.is_some(), &*reply.refusal), (10 + group, group == 1, refusal));
        }
        is_removed.store(true, SeqCst);
        send(1);
        assert_eq!(replies.next().await.unwrap().unwrap_err().message(), "removed");
    }
}
