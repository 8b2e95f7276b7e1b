//! `subscribers`: deliveries of server-sent events, and memory per subscriber, beside Nchan.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::cost_turns::{self, PairedCosts, cpu_micros_each},
    peers::nginx,
    results::RowResult,
    server_process::ServerProcess,
};

const SUBSCRIBERS: u32 = 12_000;
/// How many clients connect concurrently.
const CONNECT_BATCH: u32 = 50;
const EVENTS_PER_TURN: u32 = 10;
const EVENT_BYTES: usize = 100;
const READ_TIMEOUT: Duration = Duration::from_secs(30);

const PATH: &str = "/function/live";
const SCRIPT: &str = r#"if (request.method === "GET") return env.LIVE.subscribe("score", request);
    await env.LIVE.publish("score", await request.text());
    return new Response("published");"#;

struct Broker<'a> {
    process: &'a ServerProcess,
    address: String,
    /// From the first turn, because later ones reuse its memory.
    kib_per_subscriber: Option<f64>,
}

/// The subscribers connect again for each turn, so that this process needs open files for only one server.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let mut cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    cluster.deploy_script("live", SCRIPT, "channels = [\"live\"]").await?;
    // Otherwise subscribers would reuse the memory that compiling the engine has left.
    cluster.nodes[0].server.take().context("the node is stopped")?.stop().await;
    cluster.restart(0).await?;
    let node = &cluster.nodes[0];
    node.wait_until_callable(context, PATH).await?;
    let (nchan, nchan_address) = nginx::start_nchan(context, cluster.dir()).await?;

    let mut brokers = [(node.process()?, node.gateway_address()), (&nchan, nchan_address)]
        .map(|(process, address)| Broker { process, address, kib_per_subscriber: None });
    let costs = cost_turns::measure(context, &mut brokers, async |broker| broker.run_turn(context).await).await?;
    let memory = PairedCosts(vec![brokers.map(|broker| broker.kib_per_subscriber.unwrap_or(f64::NAN))]);
    nchan.stop().await;
    cluster.stop().await;

    let note = format!(
        "Each event has {EVENT_BYTES} bytes, and reaches all subscribers before the next. Memory excludes the kernel's."
    );
    let mut result = cost_turns::new_result(context, ["cost", "onrush", "Nchan"], &note);
    costs.add_to(&mut result, "CPU µs per delivery", Some(1.0));
    memory.add_to(&mut result, "KiB per subscriber", Some(1.0));
    Ok(result)
}

impl Broker<'_> {
    /// Returns the CPU time per delivery.
    async fn run_turn(&mut self, context: &BenchContext) -> anyhow::Result<f64> {
        self.deliver(context, &mut []).await?;
        let resident_before = self.process.resident_bytes()?;
        let mut subscribers = Vec::new();
        for _ in 0..SUBSCRIBERS / CONNECT_BATCH {
            subscribers.extend(try_join_all((0..CONNECT_BATCH).map(|_| self.subscribe())).await?);
        }
        self.deliver(context, &mut subscribers).await?;

        let deliver_all = async {
            for _ in 0..EVENTS_PER_TURN {
                self.deliver(context, &mut subscribers).await?;
            }
            Ok(f64::from(EVENTS_PER_TURN * SUBSCRIBERS))
        };
        let cost = cpu_micros_each(&[self.process], deliver_all).await?;
        let growth = self.process.resident_bytes()?.saturating_sub(resident_before);
        self.kib_per_subscriber.get_or_insert(growth as f64 / 1_024.0 / f64::from(SUBSCRIBERS));
        Ok(cost)
    }

    async fn subscribe(&self) -> anyhow::Result<TcpStream> {
        let mut stream = TcpStream::connect(&self.address).await.context("cannot connect; is `ulimit -n` too low?")?;
        let request = format!("GET {PATH} HTTP/1.1\r\nhost: {}\r\naccept: text/event-stream\r\n\r\n", self.address);
        stream.write_all(request.as_bytes()).await?;
        let head = read_until(&mut stream, "\r\n\r\n").await?;
        let is_held = head.starts_with("HTTP/1.1 200") && !head.contains("x-onrush-refusal");
        ensure!(is_held, "{} refused a subscriber:\n{head}", self.address);
        Ok(stream)
    }

    /// Publishes an event, and waits until all subscribers have it.
    async fn deliver(&self, context: &BenchContext, subscribers: &mut [TcpStream]) -> anyhow::Result<()> {
        let event = format!("{:x<EVENT_BYTES$}", rand::random::<u64>());
        let url = format!("http://{}{PATH}", self.address);
        context.http.post(url).body(event.clone()).send().await?.error_for_status()?;
        for subscriber in subscribers {
            read_until(subscriber, &event).await?;
        }
        Ok(())
    }
}

async fn read_until(stream: &mut TcpStream, expected: &str) -> anyhow::Result<String> {
    let mut text = String::new();
    let mut buffer = [0; 1_024];
    while !text.contains(expected) {
        let read = tokio::time::timeout(READ_TIMEOUT, stream.read(&mut buffer)).await;
        let length = read.with_context(|| format!("a subscriber did not get {expected:?}"))??;
        ensure!(length > 0, "a subscriber was closed after {text:?}");
        text += &String::from_utf8_lossy(&buffer[..length]);
    }
    Ok(text)
}
