//! Several nodes in one process, on paused time.

mod budget;
mod owners;
mod sockets;

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::StreamExt as _;
use http_body_util::BodyExt as _;
use onrush_types::{Code, CodedError, FunctionName, Label, NodeId};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    BatchStream, ChannelName, ChannelOwner, ChannelPeers, Channels, Event, EventId, EventKind, EventStream, NoPeers,
    SubscribeRequest, Subscriber,
    owner::choose_owner,
    retention::{HISTORY, MAX_TABLE_BYTES},
    ring::{MAX_EVENTS, MAX_INTERRUPTION},
};

const NODES: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct FakePeers {
    owners: Mutex<HashMap<NodeId, Arc<ChannelOwner>>>,
    /// Events that went from one node to a gateway on another.
    crossings: Arc<AtomicUsize>,
}

#[async_trait]
impl ChannelPeers for FakePeers {
    async fn append(&self, node: NodeId, channel: &ChannelName, event: Event) -> Result<EventId, CodedError> {
        let owner = self.owners.lock().get(&node).cloned();
        let Some(owner) = owner else { return NoPeers.append(node, channel, event).await };
        owner.append(channel, &event)
    }

    async fn follow(
        &self,
        node: NodeId,
        name: &ChannelName,
        after: Option<EventId>,
    ) -> Result<BatchStream, CodedError> {
        let owner = self.owners.lock().get(&node).cloned();
        let Some(owner) = owner else { return NoPeers.follow(node, name, after).await };
        let crossings = Arc::clone(&self.crossings);
        let batches = owner.follow(name, after)?.inspect(move |batch| {
            crossings.fetch_add(batch.events.len(), SeqCst);
        });
        Ok(batches.boxed())
    }
}

/// Three nodes. `live/score` belongs to `owner`.
struct TestCluster {
    peers: Arc<FakePeers>,
    owner: Arc<Channels>,
    others: [Arc<Channels>; 2],
}

impl TestCluster {
    fn new() -> Self {
        let peers = Arc::<FakePeers>::default();
        let mut nodes = NODES.map(|id| Channels::new(id, peers.clone(), 1_000));
        for node in &nodes {
            node.set_owner_candidates(&NODES);
            peers.owners.lock().insert(node.owner().me, Arc::clone(node.owner()));
            let node = Arc::clone(node);
            tokio::spawn(async move { node.run_sweeps().await });
        }
        nodes.sort_by_key(|node| choose_owner(&channel("live/score"), &NODES) != Some(node.owner().me));
        let [owner, first, second] = nodes;
        Self { peers, owner, others: [first, second] }
    }

    fn kill_owner(&self) {
        self.peers.owners.lock().remove(&self.owner.owner().me);
        self.owner.set_owner_candidates(&[]);
    }

    /// The other nodes take the owner for dead.
    fn exclude_owner(&self) {
        let survivors = self.others.each_ref().map(|node| node.owner().me);
        self.others.iter().for_each(|node| node.set_owner_candidates(&survivors));
    }
}

fn channel(path: &str) -> ChannelName {
    ChannelName::new(Label::default_namespace(), path).unwrap()
}

fn event(kind: EventKind, data: impl ToString) -> Event {
    Event::new(kind, data.to_string().into()).unwrap()
}

async fn publish(node: &Channels, data: impl ToString) -> String {
    node.publish(&channel("live/score"), event(EventKind::Message, data)).await.unwrap().to_string()
}

fn request<'a>(function: &'a FunctionName, paths: &[&str]) -> SubscribeRequest<'a> {
    let channels = paths.iter().map(|path| channel(path)).collect();
    let client = IpAddr::from([192, 0, 2, 1]);
    SubscribeRequest { function, client, channels, last_event_id: None, called_at: Instant::now() }
}

fn function(namespace: &str) -> FunctionName {
    FunctionName::new(namespace.parse().unwrap(), "web".parse().unwrap())
}

fn subscribe(node: &Channels, last_event_id: Option<&str>) -> Subscriber {
    node.subscribe(SubscribeRequest { last_event_id, ..request(&function("default"), &["live/score"]) }).unwrap()
}

/// A masked WebSocket frame.
pub(crate) fn client_frame(first_byte: u8, payload: &[u8]) -> Vec<u8> {
    const MASK: [u8; 4] = [1, 2, 4, 8];
    let length = match payload.len() {
        length @ ..=125 => vec![0x80 | length as u8],
        length @ ..=65_535 => [&[0xfe][..], &(length as u16).to_be_bytes()].concat(),
        length => [&[0xff][..], &(length as u64).to_be_bytes()].concat(),
    };
    let masked = payload.iter().zip(MASK.iter().cycle()).map(|(byte, mask)| byte ^ mask);
    [first_byte].into_iter().chain(length).chain(MASK).chain(masked).collect()
}

/// A client of server-sent events.
struct Viewer {
    stream: EventStream,
    last_id: String,
}

impl Viewer {
    fn new(subscriber: Subscriber) -> Self {
        Self { stream: EventStream::new(subscriber, b""), last_id: String::new() }
    }

    /// What arrives until the stream is silent for a second: data, the names of named events, and `end`.
    async fn read(&mut self) -> Vec<String> {
        let mut events = Vec::new();
        while let Ok(frame) = timeout(SECOND, self.stream.frame()).await {
            let Some(Ok(frame)) = frame else { return [events, vec!["end".to_owned()]].concat() };
            let text = String::from_utf8(frame.into_data().unwrap().into()).unwrap();
            let field =
                |name: &str| text.lines().filter_map(|line| line.strip_prefix(name)).collect::<Vec<_>>().join("|");
            let [id, name, data] = ["id: ", "event: ", "data: "].map(field);
            events.extend([name, data].into_iter().find(|text| !text.is_empty()));
            if !id.is_empty() {
                self.last_id = id;
            }
        }
        events
    }
}

#[tokio::test(start_paused = true)]
async fn all_subscribers_get_the_same_order_and_an_event_crosses_to_each_gateway_once() {
    let cluster = TestCluster::new();
    let nodes = [&cluster.owner, &cluster.others[0], &cluster.others[1]];
    let mut viewers: Vec<_> = (0..30).map(|number| Viewer::new(subscribe(nodes[number % 3], None))).collect();
    for (node, data) in nodes.iter().zip(["1", "a\rb\r\n\nevent: forged", "3"]) {
        publish(node, data).await;
    }
    let elsewhere = ChannelName::new("shop".parse().unwrap(), "live/score").unwrap();
    cluster.owner.publish(&elsewhere, event(EventKind::Message, "other namespace")).await.unwrap();

    for viewer in &mut viewers {
        assert_eq!(viewer.read().await, ["1", "a|b||event: forged", "3"]);
    }
    assert_eq!(cluster.peers.crossings.load(SeqCst), 2 * 3);
}

#[tokio::test(start_paused = true)]
async fn a_new_client_gets_what_was_published_since_its_function_was_called() {
    let cluster = TestCluster::new();
    publish(&cluster.owner, "before").await;
    sleep(SECOND).await;
    let called_at = Instant::now();
    publish(&cluster.owner, "during").await;
    sleep(SECOND).await;

    // The first client starts the gateway's mirror, and the second finds it.
    for _ in 0..2 {
        let web = function("default");
        let request = SubscribeRequest { called_at, ..request(&web, &["live/score"]) };
        assert_eq!(Viewer::new(cluster.others[0].subscribe(request).unwrap()).read().await, ["during"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reconnects_gets_what_it_missed_or_a_reset() {
    let cluster = TestCluster::new();
    let mut viewer = Viewer::new(subscribe(&cluster.others[0], None));
    assert!(viewer.read().await.is_empty());
    let before_any = viewer.last_id;
    let first = publish(&cluster.owner, 1).await;
    publish(&cluster.owner, 2).await;

    let resume = async |id: &str| Viewer::new(subscribe(&cluster.others[1], Some(id))).read().await;
    assert_eq!(resume(&before_any).await, ["1", "2"]);
    assert_eq!(resume(&first).await, ["2"]);
    for forged in ["1-1", "nonsense", &format!("{first}99999"), &first.replace("-1", "-0")] {
        assert_eq!(resume(forged).await, ["reset"], "{forged} shows no earlier event");
    }
    sleep(HISTORY + 5 * SECOND).await;
    assert_eq!(resume(&first).await, ["reset"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_of_several_channels_resumes_each() {
    let cluster = TestCluster::new();
    let web = function("default");
    let connect = |last_event_id: Option<&str>| {
        let request = SubscribeRequest { last_event_id, ..request(&web, &["live/score", "live/news"]) };
        Viewer::new(cluster.others[0].subscribe(request).unwrap())
    };
    let mut viewer = connect(None);
    publish(&cluster.owner, "seen").await;
    assert_eq!(viewer.read().await, ["seen"]);
    cluster.owner.publish(&channel("live/news"), event(EventKind::Message, "missed")).await.unwrap();
    assert_eq!(connect(Some(&viewer.last_id)).read().await, ["missed"]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_is_closed_and_others_notice_nothing() {
    let cluster = TestCluster::new();
    let [mut slow, mut quick] = [(); 2].map(|()| Viewer::new(subscribe(&cluster.others[0], None)));
    slow.read().await;
    for _ in 0..3 {
        for number in 0..MAX_EVENTS / 2 {
            publish(&cluster.owner, number).await;
        }
        assert_eq!(quick.read().await.len(), MAX_EVENTS / 2);
    }

    assert_eq!(slow.read().await, ["end"]);
    assert_eq!(cluster.others[0].held_connections(), [(function("default"), 1)]);
    assert_eq!(Viewer::new(subscribe(&cluster.others[0], Some(&slow.last_id))).read().await, ["reset"]);
}

#[tokio::test(start_paused = true)]
async fn slow_new_and_returning_clients_get_only_the_latest_value() {
    let cluster = TestCluster::new();
    let mut slow = Viewer::new(subscribe(&cluster.others[0], None));
    slow.read().await;
    let first_id = slow.last_id.clone();
    for number in 1..=5 {
        cluster.owner.publish(&channel("live/score"), event(EventKind::Latest, number)).await.unwrap();
        sleep(SECOND).await;
    }
    assert_eq!(slow.read().await, ["5"]);

    cluster.owner.publish(&channel("live/score"), event(EventKind::Reset, "")).await.unwrap();
    assert_eq!(slow.read().await, ["reset"]);
    assert_eq!(Viewer::new(subscribe(&cluster.others[0], None)).read().await, ["5"], "an earlier reset");
    cluster.owner.publish(&channel("live/score"), event(EventKind::Latest, 5)).await.unwrap();

    drop(slow);
    sleep(2 * HISTORY).await;
    for id in [None, Some(first_id.as_str()), Some("1-1")] {
        assert_eq!(Viewer::new(subscribe(&cluster.others[1], id)).read().await, ["5"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_publication_waits_for_the_next_owner_and_subscribers_are_reset() {
    let cluster = TestCluster::new();
    let mut early = Viewer::new(subscribe(&cluster.others[0], None));
    publish(&cluster.owner, 1).await;
    assert_eq!(early.read().await, ["1"]);

    cluster.kill_owner();
    let refused = cluster.others[0].publish(&channel("live/score"), event(EventKind::Message, "lost")).await;
    assert_eq!(refused.unwrap_err().code, Code::Unavailable);
    let mut late = Viewer::new(subscribe(&cluster.others[1], None));
    tokio::join!(publish(&cluster.others[0], 2), async {
        sleep(3 * SECOND).await;
        cluster.exclude_owner();
    });
    assert_eq!(early.read().await, ["reset", "2"]);
    assert_eq!(late.read().await, ["reset", "2"]);
}

#[tokio::test(start_paused = true)]
async fn an_owner_that_was_taken_for_dead_tells_its_subscribers_of_the_gap() {
    let cluster = TestCluster::new();
    let mut viewer = Viewer::new(subscribe(&cluster.owner, None));
    viewer.read().await;
    cluster.exclude_owner();
    publish(&cluster.others[0], "to the other owner").await;
    assert!(viewer.read().await.is_empty());

    cluster.others.iter().for_each(|node| node.set_owner_candidates(&NODES));
    assert_eq!(viewer.read().await, ["reset"]);
}

#[tokio::test(start_paused = true)]
async fn an_epoch_that_returns_is_not_repeated() {
    let cluster = TestCluster::new();
    let mut viewer = Viewer::new(subscribe(&cluster.others[0], None));
    publish(&cluster.owner, "seen").await;
    assert_eq!(viewer.read().await, ["seen"]);
    cluster.exclude_owner();
    assert_eq!(viewer.read().await, ["reset"]);
    publish(&cluster.owner, "missed").await;
    cluster.others.iter().for_each(|node| node.set_owner_candidates(&NODES));
    assert_eq!(viewer.read().await, ["reset", "missed"]);
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_cannot_reach_the_owner_closes_its_subscribers() {
    let cluster = TestCluster::new();
    let mut early = Viewer::new(subscribe(&cluster.others[0], None));
    early.read().await;
    cluster.kill_owner();
    let late = Viewer::new(subscribe(&cluster.others[1], None));
    sleep(MAX_INTERRUPTION + 2 * SECOND).await;
    for mut viewer in [early, late] {
        assert_eq!(viewer.read().await, ["end"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_node_drops_only_its_oldest_values() {
    let node = Channels::new(NodeId(0), Arc::new(NoPeers), 100);
    let value = event(EventKind::Latest, "x".repeat(60_000));
    for number in 0..760 {
        node.owner().append(&channel(&format!("live/{number}")), &value).unwrap();
        sleep(Duration::from_millis(1)).await;
    }
    assert!(node.owner().sweep() > MAX_TABLE_BYTES);
    for (path, values) in [("live/0", 0), ("live/200", 1), ("live/759", 1)] {
        let subscriber = node.subscribe(request(&function("default"), &[path])).unwrap();
        assert_eq!(Viewer::new(subscriber).read().await.len(), values, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_has_keep_alives_and_a_random_retry() {
    let node = Channels::new(NodeId(0), Arc::new(NoPeers), 100);
    let next = async |stream: &mut EventStream| stream.frame().await.unwrap().unwrap().into_data().unwrap();
    let mut preambles = Vec::new();
    for _ in 0..20 {
        preambles.push(next(&mut EventStream::new(subscribe(&node, None), b"data: 1")).await);
    }
    assert!(preambles.iter().all(|text| text.starts_with(b"retry: ") && text.ends_with(b"\n\ndata: 1\n\n")));
    assert!(preambles.iter().any(|text| *text != preambles[0]));

    let mut viewer = Viewer::new(subscribe(&node, None));
    viewer.read().await;
    assert_eq!(timeout(50 * SECOND, next(&mut viewer.stream)).await.unwrap(), ":\n");
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_floods_loses_only_its_own_history() {
    let node = Channels::new(NodeId(0), Arc::new(NoPeers), 100);
    let first = publish(&node, 1).await;
    publish(&node, 2).await;
    for number in 0..MAX_TABLE_BYTES / 1_000 {
        let name = ChannelName::new("flood".parse().unwrap(), &format!("live/{number}")).unwrap();
        node.owner().append(&name, &event(EventKind::Message, "")).unwrap();
    }
    assert!(node.owner().sweep() > MAX_TABLE_BYTES);
    assert!(node.owner().sweep() < MAX_TABLE_BYTES);
    assert_eq!(Viewer::new(subscribe(&node, Some(&first))).read().await, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn a_cleared_namespace_has_no_latest_value() {
    let cluster = TestCluster::new();
    cluster.owner.publish(&channel("live/score"), event(EventKind::Latest, "old")).await.unwrap();
    cluster.owner.owner().clear_namespace(&"other".parse().unwrap());
    let mut staying = Viewer::new(subscribe(&cluster.others[0], None));
    assert_eq!(staying.read().await, ["old"]);

    cluster.owner.owner().clear_namespace(&Label::default_namespace());
    assert_eq!(staying.read().await, ["reset"]);
    assert_eq!(Viewer::new(subscribe(&cluster.others[0], None)).read().await, [""; 0]);
}
