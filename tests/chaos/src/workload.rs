//! The clients that run during a scenario. At every node, some write and read registers; the results are checked for
//! linearizability. One more writes log entries at a steady rate, whatever the latency; these show lost writes and
//! outages.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::Context as _;
use onrush_linearizability::{History, OperationOutcome, RegisterRequest};
use rand::RngExt as _;
use tokio::{
    task::JoinSet,
    time::{Instant, interval, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{api_client::ApiClient, environment::NodeAddress};

/// Registers that clients write and read.
pub(crate) const REGISTERS: usize = 4;
const CLIENTS_PER_NODE: usize = 2;
/// The interval between two log entries.
const ENTRY_INTERVAL: Duration = Duration::from_millis(100);
/// Names of log entries are reused after this many, which is 70 s later: no write is in flight for that long.
const ENTRY_NAMES: u64 = 700;
/// How long requests in flight may take after the clients were told to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// What the clients have observed so far.
pub(crate) struct Observations {
    history: Mutex<History>,
    writes: Mutex<AcknowledgedWrites>,
}

/// Acknowledged writes, of registers and log entries.
pub(crate) struct AcknowledgedWrites {
    /// The highest acknowledged serial number, by the entry's name.
    entries: BTreeMap<String, u64>,
    last_serial: u64,
    /// Since [`Observations::begin_measurement`].
    pub(crate) count: u64,
    last_at: Instant,
    /// The longest time between two acknowledgements since then.
    pub(crate) longest_gap: Duration,
    /// The latest time at which an acknowledged write was sent.
    pub(crate) last_sent_at: Instant,
}

impl Observations {
    pub(crate) fn new() -> Arc<Self> {
        let now = Instant::now();
        let writes = AcknowledgedWrites {
            entries: BTreeMap::new(),
            last_serial: 1,
            count: 0,
            last_at: now,
            longest_gap: Duration::ZERO,
            last_sent_at: now,
        };
        Arc::new(Self { history: Mutex::default(), writes: Mutex::new(writes) })
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn writes(&self) -> MutexGuard<'_, AcknowledgedWrites> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Resets the count and the longest gap.
    pub(crate) fn begin_measurement(&self) {
        let mut writes = self.writes();
        writes.count = 0;
        writes.last_at = Instant::now();
        writes.longest_gap = Duration::ZERO;
    }

    fn record_acknowledgement(&self, sent_at: Instant) {
        let mut writes = self.writes();
        let now = Instant::now();
        writes.longest_gap = writes.longest_gap.max(now - writes.last_at);
        writes.count += 1;
        writes.last_at = now;
        writes.last_sent_at = writes.last_sent_at.max(sent_at);
    }

    /// The serial numbers of acknowledged log entries that `found` has neither itself nor a later one for.
    pub(crate) fn missing_entries(&self, found: &[(String, u64)]) -> Vec<u64> {
        let found: BTreeMap<_, _> = found.iter().map(|(name, serial)| (name, *serial)).collect();
        let is_missing = |(name, serial): &(&String, &u64)| found.get(name).is_none_or(|found| found < *serial);
        self.writes().entries.iter().filter(is_missing).map(|(_, serial)| *serial).collect()
    }
}

/// The name of a register's route.
pub(crate) fn register_name(number: usize) -> String {
    format!("r{number}")
}

/// The running clients.
pub(crate) struct Workload {
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Workload {
    /// `patience` divides the rate of log entries.
    pub(crate) fn start(
        client: &ApiClient,
        nodes: &[NodeAddress],
        observations: &Arc<Observations>,
        patience: u32,
    ) -> Self {
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        for (node, address) in nodes.iter().enumerate() {
            for _ in 0..CLIENTS_PER_NODE {
                let register_client = RegisterClient {
                    client: client.clone(),
                    api: address.api.clone(),
                    node,
                    observations: Arc::clone(observations),
                };
                tasks.spawn(register_client.run(stop.clone()));
            }
        }
        let apis = nodes.iter().map(|node| node.api.clone()).collect();
        tasks.spawn(write_entries(
            client.clone(),
            apis,
            ENTRY_INTERVAL * patience,
            Arc::clone(observations),
            stop.clone(),
        ));
        Self { stop, tasks }
    }

    /// Stops the clients and waits for their requests in flight.
    ///
    /// # Errors
    /// If one gets no reply in time.
    pub(crate) async fn finish(mut self) -> anyhow::Result<()> {
        self.stop.cancel();
        let join_all = async {
            while let Some(result) = self.tasks.join_next().await {
                result.context("a client panicked")?;
            }
            Ok(())
        };
        let joined = timeout(STOP_TIMEOUT, join_all).await;
        joined.with_context(|| format!("a client got no reply within {STOP_TIMEOUT:?}"))?
    }
}

/// Writes and reads registers through one node.
struct RegisterClient {
    client: ApiClient,
    api: String,
    node: usize,
    observations: Arc<Observations>,
}

impl RegisterClient {
    async fn run(self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let pause = rand::rng().random_range(20..120);
            sleep(Duration::from_millis(pause)).await;
            self.write_or_read().await;
        }
    }

    async fn write_or_read(&self) {
        let register = rand::rng().random_range(0..REGISTERS);
        let name = register_name(register);
        let is_write = rand::rng().random_bool(0.5);
        let value = rand::rng().random::<u64>() >> 1;
        let request = if is_write { RegisterRequest::Write(value) } else { RegisterRequest::Read };
        let sent_at = Instant::now();
        let number = self.observations.history().begin(self.node, register, request);
        let outcome = if is_write {
            self.client.write(&self.api, &name, value).await
        } else {
            self.client.read(&self.api, &name).await
        };
        self.observations.history().end(number, outcome);
        if outcome == OperationOutcome::Written {
            self.observations.record_acknowledgement(sent_at);
        }
    }
}

/// Writes log entries at a steady rate, through each node in turn.
async fn write_entries(
    client: ApiClient,
    apis: Vec<String>,
    period: Duration,
    observations: Arc<Observations>,
    stop: CancellationToken,
) {
    let mut ticks = interval(period);
    let mut in_flight = JoinSet::new();
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let serial = {
            let mut writes = observations.writes();
            writes.last_serial += 1;
            writes.last_serial
        };
        let api = apis[usize::try_from(serial).unwrap_or_default() % apis.len()].clone();
        let client = client.clone();
        let observations = Arc::clone(&observations);
        in_flight.spawn(async move {
            let name = format!("e{}", serial % ENTRY_NAMES);
            let sent_at = Instant::now();
            if client.write(&api, &name, serial).await == OperationOutcome::Written {
                observations.record_acknowledgement(sent_at);
                let mut writes = observations.writes();
                let highest = writes.entries.entry(name).or_default();
                *highest = serial.max(*highest);
            }
        });
        while in_flight.try_join_next().is_some() {}
    }
    while in_flight.join_next().await.is_some() {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_missing_unless_it_or_a_later_one_is_found() {
        let observations = Observations::new();
        observations.writes().entries = [("e1".to_owned(), 1), ("e2".to_owned(), 702), ("e3".to_owned(), 3)].into();
        let found = [("e1".to_owned(), 701), ("e2".to_owned(), 2), ("r1".to_owned(), 9)];
        assert_eq!(observations.missing_entries(&found), [702, 3]);
    }
}
