//! Clients that write small values to a cluster: to Onrush and etcd over HTTP, and to NATS JetStream.

use std::{cell::RefCell, rc::Rc, sync::LazyLock, time::Duration};

use anyhow::{bail, ensure};
use bytes::Bytes;
use http::{Method, Request, Uri};
use http_body_util::Full;
use tokio::{
    task::LocalSet,
    time::{Instant, timeout},
};

use crate::{
    cluster::CALLED_FUNCTION,
    load::{
        http_connection::{HttpConnection, build_request},
        nats_connection::NatsConnection,
    },
    peers::nats,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The size of the values that key-value stores are compared with.
pub(crate) const VALUE_BYTES: usize = 256;
/// The pause after a failed write.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// The size of the text that bodies are taken from. No body is larger.
const RANDOM_TEXT_BYTES: usize = 1 << 20;

/// A body that does not compress. Onrush compresses its files and JetStream does not, so a regular one would favour it.
fn random_body(bytes: usize) -> &'static str {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| (0..RANDOM_TEXT_BYTES).map(|_| char::from(b'0' + rand::random::<u8>() % 64)).collect());
    let start = rand::random::<u32>() as usize % (RANDOM_TEXT_BYTES - bytes + 1);
    &TEXT.as_str()[start..start + bytes]
}

/// What is written, and to which system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// Changes a route of Onrush.
    OnrushRoute,
    /// Deploys a new version of a function: it is checked, replicated, and prepared on all nodes.
    OnrushDeploy,
    /// Stores a value of [`VALUE_BYTES`] in a key-value store of Onrush.
    OnrushValue,
    /// Sends an asynchronous call with a body of this size to [`CALLED_FUNCTION`], at the gateway.
    OnrushCall { bytes: usize },
    /// Puts a key into etcd. Its value is about as long as a route.
    EtcdKey,
    /// Puts a key with a value of [`VALUE_BYTES`] into etcd.
    EtcdValue,
    /// Adds a message of this size to a work queue of NATS JetStream.
    JetStreamMessage { bytes: usize },
}

/// The connection of one client.
enum WriterConnection {
    Http(HttpConnection),
    JetStream { connection: NatsConnection, message_bytes: usize },
}

impl WriterConnection {
    async fn open(kind: WriteKind, member: &str) -> anyhow::Result<Self> {
        Ok(match kind {
            WriteKind::JetStreamMessage { bytes } => {
                Self::JetStream { connection: NatsConnection::open(member).await?, message_bytes: bytes }
            }
            _ => Self::Http(HttpConnection::open(&member.parse()?).await?),
        })
    }

    /// Whether another write can be sent, as far as is known.
    fn is_open(&self) -> bool {
        match self {
            Self::Http(connection) => connection.is_open(),
            Self::JetStream { .. } => true,
        }
    }
}

/// The outcome of one write.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteSample {
    /// From the start of the run.
    pub(crate) completed_at: Duration,
    pub(crate) latency: Duration,
    pub(crate) is_success: bool,
}

/// Clients that each send one write after the other.
#[derive(Debug, Clone)]
pub(crate) struct Writers {
    pub(crate) kind: WriteKind,
    /// The URLs of the members, without a path. Writers are spread over them.
    pub(crate) members: Vec<String>,
    pub(crate) count: usize,
    /// The digest of an uploaded artifact, for deploys.
    pub(crate) artifact: String,
    /// Makes the values of this run differ from those of others.
    pub(crate) run: usize,
}

impl Writers {
    fn member(&self, writer: usize) -> &str {
        &self.members[writer % self.members.len()]
    }

    /// Digits that differ from those of the client's other writes.
    fn content(&self, number: usize, bytes: usize) -> String {
        format!("{:0>bytes$}", format!("{:08}{number:08}", self.run))
    }

    fn request(&self, writer: usize, number: usize) -> anyhow::Result<Request<Full<Bytes>>> {
        let run = self.run;
        let (method, path, body) = match self.kind {
            WriteKind::OnrushRoute => (
                Method::PUT,
                format!("/v1/namespaces/default/routes/w{writer}"),
                format!("{{\"path\":\"/w/{writer}/{run}/{number}\",\"function\":\"hello\"}}"),
            ),
            WriteKind::OnrushDeploy => {
                let artifact = &self.artifact;
                (
                    Method::PUT,
                    format!("/v1/namespaces/default/functions/w{writer}"),
                    format!("{{\"digest\":\"{artifact}\",\"environment\":{{\"TURN\":\"{run}-{number}\"}}}}"),
                )
            }
            WriteKind::OnrushValue => {
                (Method::PUT, format!("/v1/keys/bench/{writer:08}"), self.content(number, VALUE_BYTES))
            }
            WriteKind::OnrushCall { bytes } => {
                (Method::POST, format!("/async-function/{CALLED_FUNCTION}"), random_body(bytes).to_owned())
            }
            WriteKind::EtcdKey | WriteKind::EtcdValue => {
                // Keys and values are base64, and digits are valid base64.
                let length = if self.kind == WriteKind::EtcdKey { 96 } else { VALUE_BYTES.div_ceil(3) * 4 };
                let key = format!("{writer:08}");
                let value = self.content(number, length);
                (Method::POST, "/v3/kv/put".to_owned(), format!("{{\"key\":\"{key}\",\"value\":\"{value}\"}}"))
            }
            WriteKind::JetStreamMessage { .. } => bail!("NATS has a protocol of its own"),
        };
        let url: Uri = format!("{}{path}", self.member(writer)).parse()?;
        let mut request = build_request(method, &url, Bytes::from(body))?;
        let json = http::HeaderValue::from_static("application/json");
        request.headers_mut().insert(http::header::CONTENT_TYPE, json);
        Ok(request)
    }

    /// Sends one write over the connection, and opens one if there is none.
    ///
    /// # Errors
    /// With the reply, if the write fails.
    async fn write(
        &self,
        connection: &mut Option<WriterConnection>,
        writer: usize,
        number: usize,
    ) -> anyhow::Result<()> {
        if connection.as_ref().is_some_and(|connection| !connection.is_open()) {
            *connection = None;
        }
        let connection = match connection {
            Some(connection) => connection,
            None => connection.insert(WriterConnection::open(self.kind, self.member(writer)).await?),
        };
        match connection {
            WriterConnection::Http(connection) => {
                let reply = connection.send(self.request(writer, number)?).await?;
                ensure!(reply.status.is_success(), "{}: {}", reply.status, String::from_utf8_lossy(&reply.body));
            }
            WriterConnection::JetStream { connection, message_bytes } => {
                nats::add_message(connection, random_body(*message_bytes)).await?;
            }
        }
        Ok(())
    }

    /// Checks that writes succeed. Falls back to deploys if the measured build has no routes.
    pub(crate) async fn with_supported_kind(mut self) -> anyhow::Result<Self> {
        if self.kind == WriteKind::OnrushRoute && self.write(&mut None, 0, 0).await.is_err() {
            self.kind = WriteKind::OnrushDeploy;
        }
        self.write(&mut None, 0, 0).await?;
        Ok(self)
    }

    /// Runs all writers for this long. Returns the samples, sorted by completion time.
    pub(crate) async fn write_for(&self, duration: Duration) -> anyhow::Result<Vec<WriteSample>> {
        let start = Instant::now();
        let samples = Rc::new(RefCell::new(Vec::new()));
        let local = LocalSet::new();
        let mut running = Vec::new();
        for writer in 0..self.count {
            let writers = self.clone();
            let samples = Rc::clone(&samples);
            running.push(local.spawn_local(async move { writers.run_writer(writer, start, duration, &samples).await }));
        }
        local
            .run_until(async {
                for writer in running {
                    writer.await??;
                }
                anyhow::Ok(())
            })
            .await?;
        let mut samples = std::mem::take(&mut *samples.borrow_mut());
        samples.sort_by_key(|sample: &WriteSample| sample.completed_at);
        Ok(samples)
    }

    async fn run_writer(
        &self,
        writer: usize,
        start: Instant,
        duration: Duration,
        samples: &RefCell<Vec<WriteSample>>,
    ) -> anyhow::Result<()> {
        let mut connection = None;
        for number in 1.. {
            if start.elapsed() >= duration {
                break;
            }
            let sent_at = Instant::now();
            let written = timeout(REQUEST_TIMEOUT, self.write(&mut connection, writer, number)).await;
            let is_success = matches!(written, Ok(Ok(())));
            let sample = WriteSample { completed_at: start.elapsed(), latency: sent_at.elapsed(), is_success };
            samples.borrow_mut().push(sample);
            if !is_success {
                // A late reply on this connection would be taken for the next one.
                connection = None;
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }
}

/// The longest time without a successful write. An outage that lasts until `end` counts, too. With fewer than two
/// successes, the time is unknown and the maximum is returned.
pub(crate) fn longest_outage(samples: &[WriteSample], end: Duration) -> Duration {
    let successes = samples.iter().filter(|sample| sample.is_success);
    let mut times: Vec<_> = successes.map(|sample| sample.completed_at).collect();
    if times.len() < 2 {
        return Duration::MAX;
    }
    times.push(end);
    times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_outage_counts_successes_only() {
        let sample = |completed_at: u64, is_success| WriteSample {
            completed_at: Duration::from_millis(completed_at),
            latency: Duration::ZERO,
            is_success,
        };
        let samples = [sample(10, true), sample(20, true), sample(500, false), sample(900, true), sample(910, true)];
        let outage = |samples: &[WriteSample]| longest_outage(samples, Duration::from_millis(1_000));
        assert_eq!(outage(&samples), Duration::from_millis(880));
        assert_eq!(outage(&samples[..3]), Duration::from_millis(980), "no write succeeded until the end");
        assert_eq!(outage(&samples[..1]), Duration::MAX, "one success is not enough");
    }
}
