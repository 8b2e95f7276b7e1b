//! Plays a scenario on a running cluster: a phase without faults, the scenario's steps, recovery, and the checks.

mod durable_calls; // asynchronous calls during random faults
mod failing_worker; // a worker that cannot reach a service

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use onrush_linearizability::{OperationOutcome, RegisterRequest};
use onrush_tests::{balanced_load::BalancedLoad, guests, load::Call};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    NODES,
    api_client::{ApiClient, FUNCTION, build_http_client},
    command,
    environment::{NodeAddress, NodeEnvironment},
    execution_counter::ExecutionCounter,
    report::{FaultReport, classify_failure, was_sent},
    scenario::{NodeRole, Scenario, ScenarioStep},
    scenarios::DURABLE_CALLS,
    workload::{Observations, REGISTERS, Workload, register_name},
};

const CALLS_PER_SECOND: u32 = 40;
/// Through a node that is only a gateway.
const FORWARDED_CALLS_PER_SECOND: u32 = 10;
/// Enough calls in a row for each worker to get some.
const STEADY_CALLS: usize = 30;
/// A debug build compiles slowly, and a node that is starting is waited for.
pub(crate) const DEPLOY_TIMEOUT: Duration = Duration::from_mins(3);
/// Call numbers are reserved in blocks of this size, one per round.
const CALL_NUMBERS_PER_ROUND: u64 = 1_000_000;
/// How long a cluster without faults may take to be complete, and to serve all clients.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const ROUND_TIMEOUT: Duration = Duration::from_secs(400);
/// How long a node may take to notice a fault, or to answer a call in spite of one.
const REACTION_TIMEOUT: Duration = Duration::from_secs(15);
/// The least number of successful operations of each kind. A round with fewer has tested nothing and fails.
const MIN_COVERAGE: usize = 30;
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// How long a scenario is played.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct PlayOptions {
    /// How often to play each scenario, on the same cluster.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Asynchronous calls in each round of the scenario `calls`. A full test has 100,000.
    #[arg(long, default_value_t = 3_000)]
    calls: u64,
    /// How many of them are sent per second. At a higher rate the scenario is shorter, and has fewer faults.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    call_rate: u32,
    /// Allow for a busy machine or a debug build in scenarios with faults. Multiplies the time that the cluster has for
    /// a call or to react to a fault, divides the rates of calls and writes, and lets nodes refuse calls for load.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10))]
    patience: u32,
}

/// A running cluster, and what its clients have observed.
pub(crate) struct ScenarioRunner {
    environment: Box<dyn NodeEnvironment>,
    exe: PathBuf,
    /// [`PlayOptions::patience`] of the current scenario.
    patience: u32,
    nodes: Vec<NodeAddress>,
    client: ApiClient,
    executions: ExecutionCounter,
    observations: Arc<Observations>,
    /// Must stay the same: nodes may not form a new cluster.
    cluster_id: Value,
    /// The number of the round's first call.
    first_call: u64,
    /// Calls of earlier rounds that ran more than once.
    repeated_before: usize,
}

impl ScenarioRunner {
    /// Forms a cluster and deploys the function that clients call.
    pub(crate) async fn start(mut environment: Box<dyn NodeEnvironment>, exe: &Path) -> anyhow::Result<Self> {
        let nodes = environment.addresses();
        environment.start(&(0..nodes.len()).collect::<Vec<_>>()).await.context("the cluster did not form")?;
        let executions = ExecutionCounter::start(environment.local_address()).await?;
        let mut runner = Self {
            environment,
            exe: exe.to_owned(),
            patience: 1,
            nodes,
            client: ApiClient::new()?,
            executions,
            observations: Observations::new(),
            cluster_id: Value::Null,
            first_call: 0,
            repeated_before: 0,
        };
        runner.await_full_cluster().await?;
        runner.cluster_id = runner.client.cluster_status(&runner.nodes[0].api).await?["cluster"].take();
        // Only for asynchronous calls: none may become a dead letter.
        runner.deploy_function(FUNCTION, &["--retries", "50"]).await?;
        Ok(runner)
    }

    /// Deploys a function that may reach the servers of this process.
    async fn deploy_function(&self, name: &str, flags: &[&str]) -> anyhow::Result<()> {
        let exe = self.exe.display().to_string();
        let component = guests::component("hostile").display().to_string();
        let egress = format!("http://{}:*", self.environment.local_address());
        let api = &self.nodes[0].api;
        let deploy = [&exe, "--api", api, "deploy", name, "--wasm", &component, "--egress", &egress];
        command::run_within(DEPLOY_TIMEOUT, &[&deploy, flags].concat()).await.map(drop)
    }

    /// Plays a scenario. Adds the figures of each round to `report`, so that those before an error are kept.
    ///
    /// # Errors
    /// If the cluster does not recover, or if there were too few operations to prove anything.
    pub(crate) async fn play(
        &mut self,
        scenario: &Scenario,
        options: PlayOptions,
        report: &mut FaultReport,
    ) -> anyhow::Result<()> {
        self.patience = options.patience;
        for round in 1..=options.rounds {
            let played = if scenario.name == DURABLE_CALLS.name {
                self.play_calls(scenario, options.calls, options.call_rate).await
            } else {
                let played = timeout(ROUND_TIMEOUT, self.play_round(scenario)).await;
                played.with_context(|| format!("the round did not end within {ROUND_TIMEOUT:?}")).flatten()
            };
            let round_report = played.with_context(|| format!("round {round}"))?;
            if options.rounds > 1 {
                println!("round {round} of {}\n{round_report}", options.rounds);
            }
            report.merge(round_report);
        }
        Ok(())
    }

    async fn play_round(&mut self, scenario: &Scenario) -> anyhow::Result<FaultReport> {
        self.await_full_cluster().await?;
        let workload = Workload::start(&self.client, &self.nodes, &self.observations, self.patience);
        let gateways: Vec<_> = self.nodes.iter().map(|node| node.gateway.clone()).collect();
        self.first_call += CALL_NUMBERS_PER_ROUND;
        let path = self.executions.call_path(FUNCTION, self.first_call);
        let http = build_http_client(self.patience)?;
        let calls = BalancedLoad::start(&http, &gateways[..NODES], CALLS_PER_SECOND / self.patience, path);
        let first_forwarded = self.first_call + CALL_NUMBERS_PER_ROUND / 2;
        let forwarded = gateways.get(NODES).map(|gateway| {
            let path = self.executions.call_path(FUNCTION, first_forwarded);
            BalancedLoad::start(&http, std::slice::from_ref(gateway), FORWARDED_CALLS_PER_SECOND, path)
        });
        self.warm_up(if forwarded.is_some() { first_forwarded } else { self.first_call }).await?;
        let leader = self.await_full_cluster().await?;
        self.observations.begin_measurement();
        let mut report = FaultReport::default();
        for step in scenario.steps {
            let result = self.run_step(*step, leader, &mut report).await;
            result.with_context(|| format!("{step:?}, with {} as leader", self.nodes[leader].name))?;
        }
        let recovery_started = Instant::now();
        self.end_all_faults().await.context("ending all faults")?;
        self.await_full_cluster().await?;
        self.await_all_clients_served().await?;
        let recovery_time = recovery_started.elapsed();
        workload.finish().await?;
        let mut calls = calls.finish().await;
        if let Some(forwarded) = forwarded {
            calls.extend(self.check_forwarded_calls(forwarded.finish().await, &mut report)?);
        }
        report.recovery_times.push(recovery_time);
        self.check_writes(scenario, &mut report).await?;
        self.check_calls(&calls, scenario, leader, &mut report)?;
        Ok(report)
    }

    /// Waits until there is enough traffic for a fault to affect, counting calls from this number on.
    async fn warm_up(&self, first_call: u64) -> anyhow::Result<()> {
        self.observations.begin_measurement();
        let started = Instant::now();
        while self.observations.writes().count < MIN_COVERAGE as u64
            || self.executions.executed_calls(first_call) < MIN_COVERAGE
        {
            ensure!(started.elapsed() < RECOVERY_TIMEOUT, "no coverage: too little traffic for a fault to affect");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn run_step(&mut self, step: ScenarioStep, leader: usize, report: &mut FaultReport) -> anyhow::Result<()> {
        let node_count = self.nodes.len();
        let nodes = |role: NodeRole| role.nodes(leader, node_count);
        match step {
            ScenarioStep::Kill(role) => self.environment.kill(&nodes(role)).await?,
            ScenarioStep::Start(role) => self.environment.start(&nodes(role)).await?,
            ScenarioStep::HealNetwork => self.environment.heal_network().await?,
            ScenarioStep::Wait(time) => sleep(time).await,
            ScenarioStep::AwaitFullCluster => drop(self.await_full_cluster().await?),
            ScenarioStep::AwaitWrite(limit) => self.await_write(limit * self.patience).await?,
            ScenarioStep::DropService(role) => {
                for worker in nodes(role) {
                    self.check_failing_worker(worker, report).await?;
                }
            }
            ScenarioStep::DropPackets(senders, receivers) => {
                for from in nodes(senders) {
                    for to in nodes(receivers) {
                        self.environment.drop_packets(from, to).await?;
                    }
                }
            }
            ScenarioStep::Stop(role)
            | ScenarioStep::Pause(role)
            | ScenarioStep::Resume(role)
            | ScenarioStep::Isolate(role)
            | ScenarioStep::DropUdp(role)
            | ScenarioStep::Unplug(role)
            | ScenarioStep::FillDisk(role)
            | ScenarioStep::FreeDisk(role)
            | ScenarioStep::Replace(role)
            | ScenarioStep::DelaySyncs(role, _)
            | ScenarioStep::SkewClock(role, _)
            | ScenarioStep::AwaitReadsRefused(role)
            | ScenarioStep::AwaitWritesRefused(role)
            | ScenarioStep::AwaitSteadyCalls(role)
            | ScenarioStep::AwaitCalls(role) => {
                for node in nodes(role) {
                    self.run_node_step(step, node).await.with_context(|| self.nodes[node].name.clone())?;
                }
            }
        }
        Ok(())
    }

    /// Runs a step that applies to each node separately.
    async fn run_node_step(&mut self, step: ScenarioStep, node: usize) -> anyhow::Result<()> {
        match step {
            ScenarioStep::Stop(_) => self.environment.stop(node).await,
            ScenarioStep::Pause(_) => self.environment.pause(node).await,
            ScenarioStep::Resume(_) => self.environment.resume(node).await,
            ScenarioStep::Isolate(_) => self.environment.isolate(node).await,
            ScenarioStep::DropUdp(_) => self.environment.drop_udp(node).await,
            ScenarioStep::Unplug(_) => self.environment.unplug(node).await,
            ScenarioStep::FillDisk(_) => self.environment.fill_disk(node).await,
            ScenarioStep::FreeDisk(_) => self.environment.free_disk(node).await,
            ScenarioStep::DelaySyncs(_, delay) => self.environment.delay_syncs(node, delay).await,
            ScenarioStep::SkewClock(_, seconds) => self.environment.skew_clock(node, seconds).await,
            ScenarioStep::Replace(_) => self.replace_node(node).await,
            ScenarioStep::AwaitReadsRefused(_) => self.await_reads_refused(node).await,
            ScenarioStep::AwaitWritesRefused(_) => self.await_writes_refused(node).await,
            ScenarioStep::AwaitCalls(_) => self.await_calls(node, 1).await,
            ScenarioStep::AwaitSteadyCalls(_) => self.await_calls(node, STEADY_CALLS).await,
            other => bail!("{other:?} does not apply to a single node"),
        }
    }

    /// What an operator does after losing a machine.
    async fn replace_node(&mut self, node: usize) -> anyhow::Result<()> {
        self.environment.kill(&[node]).await?;
        self.environment.wipe_disk(node).await?;
        let other_api = &self.nodes[(node + 1) % self.nodes.len()].api;
        self.client.remove_node(other_api, &self.nodes[node].name).await?;
        self.environment.start(&[node]).await
    }

    async fn end_all_faults(&mut self) -> anyhow::Result<()> {
        self.environment.heal_network().await?;
        for node in 0..self.nodes.len() {
            self.environment.resume(node).await?;
            self.environment.free_disk(node).await?;
            self.environment.delay_syncs(node, Duration::ZERO).await?;
        }
        self.environment.start(&(0..self.nodes.len()).collect::<Vec<_>>()).await
    }

    /// Waits until every node sees that all nodes are ready, and all voters, under one leader. Returns the leader.
    async fn await_full_cluster(&mut self) -> anyhow::Result<usize> {
        let mut last_error = String::new();
        let started = Instant::now();
        while started.elapsed() < RECOVERY_TIMEOUT {
            match self.find_leader_of_full_cluster().await {
                Ok(leader) => return Ok(leader),
                Err(error) => last_error = format!("{error:#}"),
            }
            self.environment.restart_exited().await?;
            sleep(POLL_INTERVAL).await;
        }
        bail!("the cluster was not complete within {RECOVERY_TIMEOUT:?}: {last_error}")
    }

    async fn find_leader_of_full_cluster(&self) -> anyhow::Result<usize> {
        let mut leaders = BTreeSet::new();
        for node in &self.nodes {
            let status = self.client.cluster_status(&node.api).await.with_context(|| node.name.clone())?;
            let cluster_id = &status["cluster"];
            let is_same_cluster = self.cluster_id.is_null() || *cluster_id == self.cluster_id;
            ensure!(is_same_cluster, "{} is in another cluster: {cluster_id}", node.name);
            let members = status["nodes"].as_array().context("the status has no nodes")?;
            let is_healthy = |member: &Value| member["alive"] == true && member["ready"] == true;
            let voters = members.iter().filter(|member| member["voter"] == true).count();
            let is_complete = members.len() == self.nodes.len() && voters == NODES && members.iter().all(is_healthy);
            ensure!(is_complete, "{} sees {status}", node.name);
            let leader = members.iter().find(|member| member["leader"] == true).context("no leader")?;
            leaders.insert(leader["name"].as_str().context("the leader has no name")?.to_owned());
        }
        ensure!(leaders.len() == 1, "nodes see different leaders: {leaders:?}");
        let leader = self.nodes.iter().position(|node| leaders.contains(&node.name));
        leader.context("the leader is not a node of this cluster")
    }

    /// Waits until clients of every node have written, and have read every register.
    async fn await_all_clients_served(&self) -> anyhow::Result<()> {
        self.observations.history().begin_window();
        let started = Instant::now();
        while !self.observations.history().is_served(self.nodes.len(), 0..REGISTERS) {
            let is_in_time = started.elapsed() < RECOVERY_TIMEOUT;
            ensure!(is_in_time, "clients of some node are still not served, {RECOVERY_TIMEOUT:?} after the last fault");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn await_write(&self, limit: Duration) -> anyhow::Result<()> {
        let started = Instant::now();
        while self.observations.writes().last_sent_at <= started {
            ensure!(started.elapsed() < limit, "no write was acknowledged within {limit:?}");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn await_reads_refused(&self, node: usize) -> anyhow::Result<()> {
        let started = Instant::now();
        while let OperationOutcome::Found(_) = self.client.read(&self.nodes[node].api, &register_name(0)).await {
            let is_in_time = started.elapsed() < REACTION_TIMEOUT * self.patience;
            ensure!(is_in_time, "it still answers linearizable reads without a quorum");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn await_writes_refused(&self, node: usize) -> anyhow::Result<()> {
        let started = Instant::now();
        while self.client.write(&self.nodes[node].api, "probe", 0).await == OperationOutcome::Written {
            ensure!(started.elapsed() < REACTION_TIMEOUT * self.patience, "it still accepts writes");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until this many calls in a row have succeeded through a node's gateway.
    async fn await_calls(&self, node: usize, count: usize) -> anyhow::Result<()> {
        let url = format!("{}/function/{FUNCTION}/", self.nodes[node].gateway);
        let limit = REACTION_TIMEOUT * self.patience;
        let mut successes = 0;
        let mut last_error = String::new();
        let started = Instant::now();
        while started.elapsed() < limit {
            match self.call(&url).await {
                Ok(()) => successes += 1,
                Err(error) => (successes, last_error) = (0, format!("{error:#}")),
            }
            if successes == count {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        bail!("only {successes} of {count} calls in a row succeeded within {limit:?}: {last_error}")
    }

    async fn call(&self, url: &str) -> anyhow::Result<()> {
        let reply = self.client.http().get(url).send().await?;
        let status = reply.status();
        ensure!(status.is_success(), "{status} {}", reply.text().await.unwrap_or_default());
        Ok(())
    }

    /// Checks that every node has all acknowledged writes, and that the history of the registers is linearizable.
    async fn check_writes(&self, scenario: &Scenario, report: &mut FaultReport) -> anyhow::Result<()> {
        let final_values = self.read_final_values().await?;
        for node in &self.nodes {
            let missing = self.observations.missing_entries(&self.client.local_values(&node.api).await?);
            report.lost_writes = report.lost_writes.max(missing.len());
            if !missing.is_empty() {
                report.violations.push(format!("{} lacks acknowledged writes: {missing:?}", node.name));
            }
        }
        {
            let mut history = self.observations.history();
            report.checked_operations = history.success_count(0..REGISTERS);
            report.violations.extend(history.find_violation());
            let next_history = history.continued(&final_values);
            *history = next_history;
        }
        let writes = self.observations.writes();
        report.acknowledged_writes = writes.count;
        report.outages.push(writes.longest_gap);
        let limit = scenario.max_outage * self.patience;
        if writes.longest_gap > limit {
            report.violations.push(format!("no write for {:?}, allowed are {limit:?}", writes.longest_gap));
        }
        Ok(())
    }

    /// Reads every register through every node.
    async fn read_final_values(&self) -> anyhow::Result<BTreeMap<usize, u64>> {
        let mut final_values = BTreeMap::new();
        for register in 0..REGISTERS {
            for (index, node) in self.nodes.iter().enumerate() {
                let number = self.observations.history().begin(index, register, RegisterRequest::Read);
                let outcome = self.client.read(&node.api, &register_name(register)).await;
                self.observations.history().end(number, outcome);
                let OperationOutcome::Found(value) = outcome else {
                    bail!("register {register} cannot be read through {}", node.name)
                };
                final_values.extend(value.map(|value| (register, value)));
            }
        }
        Ok(final_values)
    }

    /// Checks that the node that is only a gateway has forwarded its calls. Returns those that a load balancer would
    /// not have sent elsewhere.
    fn check_forwarded_calls(&self, mut calls: Vec<Call>, report: &mut FaultReport) -> anyhow::Result<Vec<Call>> {
        calls.retain(was_sent);
        let is_forwarded = |call: &&Call| self.nodes[..NODES].iter().any(|worker| worker.name == call.node);
        report.forwarded_calls = calls.iter().filter(|call| call.status == Some(200)).filter(is_forwarded).count();
        ensure!(report.forwarded_calls >= MIN_COVERAGE, "no coverage: {} forwarded calls", report.forwarded_calls);
        Ok(calls)
    }

    /// Checks that no call ran twice, and that calls failed only with errors that the scenario allows.
    fn check_calls(
        &mut self,
        calls: &[Call],
        scenario: &Scenario,
        leader: usize,
        report: &mut FaultReport,
    ) -> anyhow::Result<()> {
        let executed = self.executions.executed_calls(self.first_call);
        let repeated = self.executions.repeated_calls();
        report.calls = calls.len();
        report.repeated_calls = repeated - self.repeated_before;
        self.repeated_before = repeated;
        let interrupted = scenario.interrupted_nodes(leader, self.nodes.len());
        let interrupted: Vec<_> = interrupted.into_iter().map(|node| self.nodes[node].gateway.clone()).collect();
        for call in calls.iter().filter(|call| call.status != Some(200)) {
            let error = classify_failure(call, &interrupted);
            let is_new = !report.failed_calls.contains_key(&error);
            let is_for_load = self.patience > 1 && error == "503 overloaded";
            if is_new && !is_for_load && !scenario.allowed_errors.contains(&error.as_str()) {
                report.violations.push(format!("a call failed with {error}: {}", call.body));
            }
            *report.failed_calls.entry(error).or_default() += 1;
        }
        if report.repeated_calls > 0 {
            report.violations.push(format!("{} calls ran more than once", report.repeated_calls));
        }
        // The function replies with the result of its request to the counter, which an unplugged node cannot reach.
        let reported = calls.iter().filter(|call| call.status == Some(200) && call.body.starts_with("200 ")).count();
        if reported > executed {
            report.violations.push(format!("{reported} calls succeeded, but only {executed} were executed"));
        }
        let has_coverage = reported >= MIN_COVERAGE && report.checked_operations >= MIN_COVERAGE;
        ensure!(has_coverage, "no coverage: {reported} calls, {} register operations", report.checked_operations);
        Ok(())
    }
}
