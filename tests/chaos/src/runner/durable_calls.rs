//! Asynchronous calls while nodes are killed, paused and cut off: each accepted one runs, those of one ordering key in
//! their order, and each that runs again has a reason.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use rand::seq::SliceRandom as _;
use reqwest::StatusCode;
use serde_json::Value;
use tokio::{
    task::JoinSet,
    time::{Instant, interval, sleep},
};

use super::{CALL_NUMBERS_PER_ROUND, POLL_INTERVAL, ScenarioRunner};
use crate::{
    api_client::{ApiClient, FUNCTION},
    report::{DurableCallsReport, FaultReport, WITHOUT_REASON},
    scenario::{Scenario, ScenarioStep},
};

/// Clients that send one call after the other.
const CLIENTS: u64 = 32;
/// Clients whose calls have an ordering key: the number of the client.
const ORDERED_CLIENTS: u64 = 8;
/// After this time, a client sends its call again through another node, with the same idempotency key.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a single call may not be accepted, and how long no call may run.
const MAX_STALL: Duration = Duration::from_mins(2);
/// A fault is its beginning, a wait and its end.
const STEPS_PER_FAULT: usize = 3;
/// Fewer faults prove nothing.
const MIN_FAULTS: usize = 3;

/// The ids of accepted calls, by their number.
type AcceptedCalls = BTreeMap<u64, String>;

/// What all clients share.
struct CallClients {
    client: ApiClient,
    gateways: Vec<String>,
    /// The path for the call with this number.
    path: Box<dyn Fn(u64) -> String + Send + Sync>,
    /// The number of the first call.
    first: u64,
    count: u64,
    /// The pace of each client.
    call_interval: Duration,
    accepted: Mutex<AcceptedCalls>,
}

impl CallClients {
    fn accepted(&self) -> MutexGuard<'_, AcceptedCalls> {
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The numbers of one client's calls, in the order in which it sends them.
    fn numbers(&self, client: u64) -> impl Iterator<Item = u64> + use<> {
        (self.first + client..self.first + self.count).step_by(CLIENTS as usize)
    }

    async fn send_calls(self: Arc<Self>, client: u64) -> anyhow::Result<()> {
        let order = (client < ORDERED_CLIENTS).then(|| format!("client-{client}"));
        let mut ticks = interval(self.call_interval);
        for number in self.numbers(client) {
            ticks.tick().await;
            let id = self.send_call(number, order.as_deref()).await?;
            self.accepted().insert(number, id);
        }
        Ok(())
    }

    /// Sends a call through one node after the other until it is accepted. Returns its id.
    async fn send_call(&self, number: u64, order: Option<&str>) -> anyhow::Result<String> {
        let path = (self.path)(number);
        let started = Instant::now();
        let mut last_error = String::new();
        for gateway in self.gateways.iter().cycle().skip(number as usize % self.gateways.len()) {
            ensure!(started.elapsed() < MAX_STALL, "call {number} was not accepted within {MAX_STALL:?}: {last_error}");
            let request = self.client.http().post(format!("{gateway}{path}")).timeout(REQUEST_TIMEOUT);
            let request = request.header("idempotency-key", number.to_string());
            let request = match order {
                Some(order) => request.header("x-onrush-order-key", order),
                None => request,
            };
            match request.send().await {
                Ok(reply) if reply.status() == StatusCode::ACCEPTED => {
                    let id = reply.headers().get("x-call-id").and_then(|id| id.to_str().ok());
                    return id.map(str::to_owned).context("an accepted call has no id");
                }
                Ok(reply) => last_error = format!("{} {}", reply.status(), reply.text().await.unwrap_or_default()),
                Err(error) => last_error = error.to_string(),
            }
            sleep(RETRY_PAUSE).await;
        }
        bail!("there is no gateway")
    }
}

impl ScenarioRunner {
    /// Sends `count` calls, `rate` per second, while the faults of the scenario follow each other at random, and waits
    /// until all have run.
    ///
    /// # Errors
    /// If the cluster does not recover, or if calls are no longer accepted.
    pub(super) async fn play_calls(
        &mut self,
        scenario: &Scenario,
        count: u64,
        rate: u32,
    ) -> anyhow::Result<FaultReport> {
        ensure!(count < CALL_NUMBERS_PER_ROUND, "--calls: must be below {CALL_NUMBERS_PER_ROUND}");
        self.first_call += CALL_NUMBERS_PER_ROUND;
        let path = self.executions.call_path(FUNCTION, self.first_call);
        let first = self.first_call;
        let clients = Arc::new(CallClients {
            client: self.client.clone(),
            gateways: self.nodes.iter().map(|node| node.gateway.clone()).collect(),
            path: Box::new(move |number| path(number - first).replacen("/function/", "/async-function/", 1)),
            first,
            count,
            call_interval: Duration::from_secs(CLIENTS) / rate,
            accepted: Mutex::default(),
        });
        let mut running = JoinSet::new();
        for client in 0..CLIENTS {
            running.spawn(Arc::clone(&clients).send_calls(client));
        }
        let faults = self.inject_faults(scenario, &mut running).await?;
        self.end_all_faults().await.context("ending all faults")?;
        self.await_full_cluster().await?;
        self.await_executions(count).await?;
        let accepted = std::mem::take(&mut *clients.accepted());
        let calls = self.check_durable_calls(&clients, &accepted, faults).await?;
        Ok(FaultReport { violations: calls.violations(), durable_calls: Some(calls), ..FaultReport::default() })
    }

    /// Injects one fault after the other, in random order, until all calls are accepted. Returns the number of faults.
    async fn inject_faults(
        &mut self,
        scenario: &Scenario,
        running: &mut JoinSet<anyhow::Result<()>>,
    ) -> anyhow::Result<usize> {
        let mut next_faults: Vec<&[ScenarioStep]> = Vec::new();
        for injected in 0.. {
            while let Some(ended) = running.try_join_next() {
                ended.context("a client panicked")??;
            }
            if running.is_empty() && injected >= MIN_FAULTS {
                return Ok(injected);
            }
            if next_faults.is_empty() {
                next_faults.extend(scenario.steps.chunks(STEPS_PER_FAULT));
                next_faults.shuffle(&mut rand::rng());
            }
            let leader = self.await_full_cluster().await?;
            for step in next_faults.pop().unwrap_or_default() {
                let result = self.run_step(*step, leader, &mut FaultReport::default()).await;
                result.with_context(|| format!("{step:?}, with {} as leader", self.nodes[leader].name))?;
            }
        }
        bail!("there are no faults")
    }

    /// Waits until all calls have run and ended, or until none has run for a while.
    async fn await_executions(&self, count: u64) -> anyhow::Result<()> {
        let mut executed = 0;
        let mut progressed_at = Instant::now();
        while (executed as u64) < count && progressed_at.elapsed() < MAX_STALL {
            sleep(POLL_INTERVAL).await;
            let now = self.executions.executed_calls(self.first_call);
            if now > executed {
                executed = now;
                progressed_at = Instant::now();
            }
        }
        // Some of them may be about to run again.
        let url = format!("{}/v1/calls?limit=1", self.nodes[0].api);
        let started = Instant::now();
        while started.elapsed() < MAX_STALL {
            let open = self.read_json(&url).await.unwrap_or_default();
            if open["calls"].as_array().is_some_and(Vec::is_empty) {
                return Ok(());
            }
            sleep(POLL_INTERVAL * 10).await;
        }
        bail!("some calls have not ended {MAX_STALL:?} after the last one has run")
    }

    async fn read_json(&self, url: &str) -> anyhow::Result<Value> {
        Ok(self.client.http().get(url).send().await?.error_for_status()?.json().await?)
    }

    /// Finds calls that were lost, that ran again, or that overtook others.
    async fn check_durable_calls(
        &self,
        clients: &CallClients,
        accepted: &AcceptedCalls,
        faults: usize,
    ) -> anyhow::Result<DurableCallsReport> {
        let mut report = DurableCallsReport { accepted: accepted.len(), faults, ..DurableCallsReport::default() };
        for (number, id) in accepted {
            match self.executions.count(*number) {
                0 => report.lost.push(id.clone()),
                1 => {}
                executions => {
                    let call = self.read_json(&format!("{}/v1/calls/{id}", self.nodes[0].api)).await?;
                    *report.repeated.entry(repetition_reason(&call, executions)).or_default() += 1;
                }
            }
        }
        for client in 0..ORDERED_CLIENTS {
            let began: Vec<_> = clients.numbers(client).filter_map(|number| self.executions.position(number)).collect();
            report.overtaken += began.windows(2).filter(|pair| pair[0] > pair[1]).count();
        }
        Ok(report)
    }
}

/// Why a call has run this often. Refusals are among the failures, and are no reason.
fn repetition_reason(call: &Value, executions: u32) -> String {
    let failures = call["failures"].as_array().map(Vec::as_slice).unwrap_or_default();
    let reasons: Vec<_> = failures.iter().filter_map(|failure| failure["why"].as_str()).collect();
    let lost = reasons.iter().find(|why| why.starts_with("the node that"));
    let has_attempts = call["attempts"].as_u64().is_some_and(|attempts| attempts >= u64::from(executions));
    lost.or(reasons.last()).filter(|_| has_attempts).map_or(WITHOUT_REASON, |why| *why).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_call_runs_again_only_with_a_new_attempt() {
        let failure = |why: &str| json!({ "at_ms": 1, "why": why });
        let lost = "the node that ran it has failed";
        let call = json!({ "attempts": 2, "failures": [failure(lost), failure("full")] });
        assert_eq!(repetition_reason(&call, 2), lost);
        assert_eq!(repetition_reason(&call, 3), WITHOUT_REASON);
        assert_eq!(repetition_reason(&json!({ "attempts": 2 }), 2), WITHOUT_REASON);
    }
}
