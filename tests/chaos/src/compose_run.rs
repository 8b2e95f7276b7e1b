//! `./x chaos compose`: deploys to the cluster of `docker-compose.yml` as a new user does, and then plays one scenario
//! after the other on it.

use std::{path::Path, process::ExitCode};

use anyhow::{Context as _, ensure};
use onrush_tests::guests;

use crate::{
    api_client::ApiClient,
    command::run_within,
    environment::{
        NodeAddress, NodeEnvironment as _,
        compose::{ComposeCluster, find_unsupported},
    },
    report::FaultReport,
    result_table::{ResultTable, ScenarioOutcome},
    runner::{DEPLOY_TIMEOUT, PlayOptions, ScenarioRunner},
    scenario::Scenario,
    scenarios::{ALL_SCENARIOS, COMPOSE_SCENARIOS},
};

/// The scenarios of `./x test`: a kill, a pause, a partition and two half-broken nodes.
const SHORT_FORM: [&str; 5] = ["leader-kill", "pause-5s", "minority", "one-way", "failing-worker"];

/// What all scenarios of a run share.
pub(crate) struct ComposeRun<'a> {
    pub(crate) image: &'a str,
    /// The same program as in the image, for the command line.
    pub(crate) exe: &'a Path,
    pub(crate) logs: &'a Path,
    pub(crate) options: PlayOptions,
}

impl ComposeRun<'_> {
    /// `names` are those of scenarios, or one of `list`, `all` and `short`.
    ///
    /// # Errors
    /// An unknown name, or Docker does not start the containers.
    pub(crate) async fn play(&self, names: &[String]) -> anyhow::Result<ExitCode> {
        let scenarios = select_scenarios(names)?;
        if names == ["list"] {
            for scenario in scenarios {
                let skipped = find_unsupported(scenario.steps).map(|why| format!(" (skipped: {why})"));
                println!("{:14} {}{}", scenario.name, scenario.description, skipped.unwrap_or_default());
            }
            return Ok(ExitCode::SUCCESS);
        }
        let mut table = ResultTable::default();

        println!("first-deploy: a deploy right after `up -d` succeeds, and prints an address that works");
        let mut logs = self.logs.join("first-deploy");
        let cluster = ComposeCluster::create(self.image, &logs).await?;
        let deployed = self.check_first_deploy(&cluster.addresses()[0]).await;
        table.add("first-deploy", judge(deployed, &FaultReport::default(), &logs), &FaultReport::default());

        let mut usable = Some(ScenarioRunner::start(Box::new(cluster), self.exe).await?);
        for scenario in scenarios {
            let mut report = FaultReport::default();
            if let Some(why) = find_unsupported(scenario.steps) {
                table.add(scenario.name, ScenarioOutcome::Skipped(why), &report);
                continue;
            }
            println!("{}: {}", scenario.name, scenario.description);
            if usable.is_none() {
                logs = self.logs.join(scenario.name);
            }
            let played = self.play_scenario(usable.take(), scenario, &logs, &mut report).await;
            println!("{report}");
            let outcome = judge(played.map(|runner| usable = Some(runner)), &report, &logs);
            // A failure would affect the next scenario, so that gets a new cluster.
            usable.take_if(|_| outcome == ScenarioOutcome::Failed);
            table.add(scenario.name, outcome, &report);
        }
        println!("\n{table}");
        Ok(if table.count(ScenarioOutcome::Failed) == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// Plays on the runner's cluster, or on a new one. Returns the runner for the next scenario.
    async fn play_scenario(
        &self,
        runner: Option<ScenarioRunner>,
        scenario: &Scenario,
        logs: &Path,
        report: &mut FaultReport,
    ) -> anyhow::Result<ScenarioRunner> {
        let mut runner = match runner {
            Some(runner) => runner,
            None => ScenarioRunner::start(Box::new(ComposeCluster::create(self.image, logs).await?), self.exe).await?,
        };
        runner.play(scenario, self.options, report).await?;
        Ok(runner)
    }

    async fn check_first_deploy(&self, node: &NodeAddress) -> anyhow::Result<()> {
        let exe = self.exe.display().to_string();
        let component = guests::component("hostile").display().to_string();
        let deploy = [&exe, "--api", &node.api, "deploy", "first", "--wasm", &component];
        let output = run_within(DEPLOY_TIMEOUT, &deploy).await?;
        let url = format!("{}/function/first", node.gateway);
        ensure!(output.lines().any(|line| line.ends_with(&format!("curl {url}"))), "{url} is missing in: {output}");
        ApiClient::new()?.http().get(url).send().await?.error_for_status()?;
        Ok(())
    }
}

fn select_scenarios(names: &[String]) -> anyhow::Result<Vec<&'static Scenario>> {
    let known = || ALL_SCENARIOS.iter().chain(COMPOSE_SCENARIOS);
    let find = |name: &str| {
        let found = known().find(|scenario| scenario.name == name);
        found.with_context(|| format!("unknown scenario {name:?}: `./x chaos compose list` shows all of them"))
    };
    if names == ["all"] || names == ["list"] {
        Ok(known().collect())
    } else if names == ["short"] {
        SHORT_FORM.into_iter().map(find).collect()
    } else {
        names.iter().map(|name| find(name)).collect()
    }
}

/// Prints what went wrong, if anything.
fn judge(result: anyhow::Result<()>, report: &FaultReport, logs: &Path) -> ScenarioOutcome {
    match result {
        Ok(()) if report.violations.is_empty() => return ScenarioOutcome::Passed,
        Ok(()) => {}
        Err(error) => println!("  FAILED: {error:#}"),
    }
    println!("  logs of the nodes: {}", logs.display());
    ScenarioOutcome::Failed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_form_skips_nothing() {
        let scenarios = select_scenarios(&["short".to_owned()]).unwrap();
        assert!(scenarios.iter().all(|scenario| find_unsupported(scenario.steps).is_none()));
        assert!(select_scenarios(&["nonsense".to_owned()]).unwrap_err().to_string().contains("nonsense"));
    }
}
