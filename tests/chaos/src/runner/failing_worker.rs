//! A worker cannot reach the service that a function needs. Its calls time out there while the worker looks healthy,
//! and gateways have to learn that from the calls alone.

use std::time::Duration;

use anyhow::ensure;
use onrush_tests::balanced_load::BalancedLoad;
use tokio::time::sleep;

use super::{MIN_COVERAGE, ScenarioRunner};
use crate::{
    NODES,
    execution_counter::ExecutionCounter,
    report::{FaultReport, was_sent},
};

const CALL_TIMEOUT: &str = "3s";
/// Through each gateway.
const CALLS_PER_SECOND: u32 = 10;
/// Gateways have one period to learn, and are judged in the next.
const PERIOD: Duration = Duration::from_secs(6);
/// Allows for the trials of an avoided worker.
const MAX_FAILED_PERCENT: usize = 10;

/// The calls through one gateway in one period.
struct PeriodCalls {
    gateway: String,
    sent: usize,
    failed: usize,
}

impl PeriodCalls {
    fn is_good(&self) -> bool {
        self.sent >= MIN_COVERAGE && self.failed * 100 <= self.sent * MAX_FAILED_PERCENT
    }
}

impl ScenarioRunner {
    /// Cuts a worker off from the service of a new function, and calls that through the worker's own gateway and
    /// through the node that is only a gateway.
    pub(super) async fn check_failing_worker(&mut self, worker: usize, report: &mut FaultReport) -> anyhow::Result<()> {
        let service = ExecutionCounter::start(self.environment.local_address()).await?;
        // Gateways remember the failures of earlier rounds.
        let function = format!("dependent-{}", self.first_call);
        self.deploy_function(&function, &["--timeout", CALL_TIMEOUT]).await?;
        self.environment.drop_service(worker, service.address()).await?;

        let learning = self.call_for_period(worker, &service, &function).await;
        ensure!(learning.iter().any(|calls| calls.failed > 0), "no coverage: no call has failed on the worker");
        report.notes.push(format!("at first, {}", describe(&learning)));
        for _ in 0..self.patience {
            let period = self.call_for_period(worker, &service, &function).await;
            report.notes.push(format!("then {}", describe(&period)));
            if period.iter().all(PeriodCalls::is_good) {
                return Ok(());
            }
        }
        let name = &self.nodes[worker].name;
        report.violations.push(format!("{name} is not avoided: more than {MAX_FAILED_PERCENT} % of the calls fail"));
        Ok(())
    }

    async fn call_for_period(&self, worker: usize, service: &ExecutionCounter, function: &str) -> [PeriodCalls; 2] {
        let call_through = async |node: usize| {
            let (gateway, path) = (std::slice::from_ref(&self.nodes[node].gateway), service.call_path(function, 0));
            let load = BalancedLoad::start(self.client.http(), gateway, CALLS_PER_SECOND, path);
            sleep(PERIOD).await;
            let calls: Vec<_> = load.finish().await.into_iter().filter(was_sent).collect();
            // The function replies with the status that it got from the service.
            let failed = calls.iter().filter(|call| call.status != Some(200) || !call.body.starts_with("200 ")).count();
            PeriodCalls { gateway: self.nodes[node].name.clone(), sent: calls.len(), failed }
        };
        tokio::join!(call_through(worker), call_through(NODES)).into()
    }
}

fn describe(period: &[PeriodCalls]) -> String {
    let describe_gateway = |it: &PeriodCalls| format!("{} of {} through {}", it.failed, it.sent, it.gateway);
    format!("calls failed: {}", period.iter().map(describe_gateway).collect::<Vec<_>>().join(", "))
}
