//! Counts how often each call was executed: the deployed function sends a request with the call's number to this
//! server.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};

/// Longer than any pause of a node. One that is paused between its connect and its request would otherwise run a call
/// that is not counted.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const REPLY: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// How often a call was executed.
#[derive(Debug, Clone, Copy)]
struct Executions {
    count: u32,
    /// The number of other calls that were executed before.
    position: usize,
}

type CountsByCall = BTreeMap<u64, Executions>;

/// The server, which stops when this is dropped.
pub(crate) struct ExecutionCounter {
    counts: Arc<Mutex<CountsByCall>>,
    address: SocketAddr,
    server: JoinHandle<()>,
}

impl ExecutionCounter {
    /// Starts the server on a free port of this address.
    pub(crate) async fn start(address: IpAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((address, 0)).await?;
        let address = listener.local_addr()?;
        let counts = Arc::<Mutex<CountsByCall>>::default();
        let server_counts = Arc::clone(&counts);
        let server = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let counts = Arc::clone(&server_counts);
                tokio::spawn(tokio::time::timeout(
                    REQUEST_TIMEOUT,
                    async move { count_request(stream, &counts).await },
                ));
            }
        });
        Ok(Self { counts, address, server })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The path to call a function under, by number: the function reports the call as `first + number`.
    pub(crate) fn call_path(&self, function: &str, first: u64) -> impl Fn(u64) -> String + Send + use<> {
        let start = format!("/function/{function}/fetch?http://{}/", self.address);
        move |number| format!("{start}{}", first + number)
    }

    /// How many calls from this number on were executed.
    pub(crate) fn executed_calls(&self, first: u64) -> usize {
        self.counts().range(first..).count()
    }

    /// How many calls were executed more than once, since the start.
    pub(crate) fn repeated_calls(&self) -> usize {
        self.counts().values().filter(|executions| executions.count > 1).count()
    }

    /// How often a call was executed.
    pub(crate) fn count(&self, number: u64) -> u32 {
        self.counts().get(&number).map_or(0, |executions| executions.count)
    }

    /// The place of a call in the order in which calls were first executed.
    pub(crate) fn position(&self, number: u64) -> Option<usize> {
        self.counts().get(&number).map(|executions| executions.position)
    }

    fn counts(&self) -> MutexGuard<'_, CountsByCall> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ExecutionCounter {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn count_request(stream: TcpStream, counts: &Mutex<CountsByCall>) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    let number = line.split(' ').nth(1).and_then(|path| path.trim_start_matches('/').parse().ok());
    if let Some(number) = number {
        let mut counts = counts.lock().unwrap_or_else(PoisonError::into_inner);
        let position = counts.len();
        counts.entry(number).or_insert(Executions { count: 0, position }).count += 1;
    }
    // Closing the connection with unread headers would reset it, and the client would not see the reply.
    while !line.trim_end().is_empty() {
        line.clear();
        stream.read_line(&mut line).await?;
    }
    stream.write_all(REPLY).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn executions_are_counted_by_call() {
        let counter = ExecutionCounter::start(IpAddr::from([127, 0, 0, 1])).await.unwrap();
        let path = counter.call_path("f", 100);
        for number in [7, 8, 7] {
            let path = path(number);
            let url = path.split_once('?').unwrap().1;
            assert_eq!(reqwest::get(url).await.unwrap().status(), 200);
        }
        let executed = [0, 108, 109].map(|first| counter.executed_calls(first));
        assert_eq!(executed, [2, 1, 0]);
        assert_eq!(counter.repeated_calls(), 1);
        assert_eq!([107, 108, 109].map(|number| counter.count(number)), [2, 1, 0]);
        assert_eq!([107, 108, 109].map(|number| counter.position(number)), [Some(0), Some(1), None]);
    }
}
