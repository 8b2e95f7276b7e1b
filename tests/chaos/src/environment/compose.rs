//! The nodes of `docker-compose.yml` as containers, with the one that is only a gateway. They share the machine's disk
//! and clock, so only their processes and their network can be broken.

use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
    process::{Child, Stdio},
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use onrush_tests::ports::Port;
use tokio::time::{Instant, sleep};

use super::{NodeAddress, NodeEnvironment, container_firewall::ContainerFirewall};
use crate::{
    command::{run, run_line},
    scenario::ScenarioStep,
};

const CONTAINERS: usize = crate::NODES + 1;
const READY_TIMEOUT: Duration = Duration::from_secs(90);
/// Lets functions call the execution counter, at the network's gateway address.
const SETTINGS: &str = "[tune.wasm.egress]\nallow-networks = [\"172.16.0.0/12\", \"192.168.0.0/16\", \"10.0.0.0/8\"]\n";

/// What containers lack for one of these steps, if anything.
pub(crate) fn find_unsupported(steps: &[ScenarioStep]) -> Option<&'static str> {
    steps.iter().find_map(|step| match step {
        ScenarioStep::FillDisk(_) | ScenarioStep::DelaySyncs(..) | ScenarioStep::Replace(_) => Some("needs own disks"),
        ScenarioStep::SkewClock(..) => Some("needs own clocks"),
        _ => None,
    })
}

/// A Compose project of its own.
pub(crate) struct ComposeCluster {
    containers: Vec<String>,
    network: String,
    local_address: IpAddr,
    gateways: Vec<Port>,
    apis: Vec<Port>,
    unplugged: Vec<usize>,
    firewall: ContainerFirewall,
    http: reqwest::Client,
    _cleanup: CleanupProcess,
}

/// A process that removes the project when this one ends, in whatever way: it waits until its standard input is
/// closed.
struct CleanupProcess(Child);

impl Drop for CleanupProcess {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _finished = self.0.wait().is_ok();
    }
}

impl ComposeCluster {
    /// Starts the containers, and does not wait for their nodes. The image needs `nft`.
    pub(crate) async fn create(image: &str, logs: &Path) -> anyhow::Result<Self> {
        let project = format!("onrushchaos{}", std::process::id());
        let gateways = reserve_ports();
        let apis = reserve_ports();
        // The cleanup process removes it.
        let files = tempfile::tempdir()?.keep();
        let environment = files.join("env");
        let overrides = files.join("overrides.json");
        std::fs::write(&environment, environment_file(image, &gateways, &apis))?;
        std::fs::write(files.join("settings.toml"), SETTINGS)?;
        std::fs::write(&overrides, compose_overrides(&files))?;
        let has_plugin = run_line("docker compose version").await.is_ok();
        let compose = format!(
            "{} --env-file {} -p {project} --profile gateway -f docker-compose.yml -f {}",
            if has_plugin { "docker compose" } else { "docker-compose" },
            environment.display(),
            overrides.display()
        );
        let cleanup = spawn_cleanup(&compose, &files, logs)?;
        run_line(&format!("{compose} up -d --no-build")).await?;
        let mut containers = Vec::new();
        let label = "--filter label=com.docker.compose";
        for node in 1..=CONTAINERS {
            let find = format!("docker ps --all --quiet {label}.project={project} {label}.service=node{node}");
            containers.push(run_line(&find).await?.trim().to_owned());
        }
        let network = format!("{project}_default");
        let inspect = ["docker", "network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", &network];
        let local_address = run(&inspect).await?.trim().parse().context("the network has no gateway address")?;
        let http = reqwest::Client::builder().timeout(Duration::from_secs(2)).no_proxy().build()?;
        let (unplugged, firewall) = Default::default();
        Ok(Self { containers, network, local_address, gateways, apis, unplugged, firewall, http, _cleanup: cleanup })
    }

    async fn docker(&self, verb: &str, nodes: &[usize]) -> anyhow::Result<()> {
        let mut words = vec!["docker", verb];
        words.extend(nodes.iter().map(|node| self.containers[*node].as_str()));
        run(&words).await.map(drop)
    }

    async fn inspect(&self, node: usize, template: &str) -> anyhow::Result<String> {
        Ok(run(&["docker", "inspect", "-f", template, &self.containers[node]]).await?.trim().to_owned())
    }
}

fn reserve_ports() -> Vec<Port> {
    (0..CONTAINERS).map(|_| Port::reserve()).collect()
}

fn environment_file(image: &str, gateways: &[Port], apis: &[Port]) -> String {
    let mut lines = format!("ONRUSH_IMAGE={image}\nONRUSH_BIND=127.0.0.1\n");
    for (index, (gateway, api)) in gateways.iter().zip(apis).enumerate() {
        let node = index + 1;
        lines += &format!("ONRUSH_GATEWAY_{node}={}\nONRUSH_API_{node}={}\n", gateway.number(), api.number());
    }
    lines
}

/// Adds a settings file to every service, and lets its root user change its own firewall.
fn compose_overrides(files: &Path) -> String {
    let settings = format!("{}:/etc/onrush.toml:ro", files.join("settings.toml").display());
    let entrypoint = ["bash", "-c", "exec onrush \"$$@\" --config /etc/onrush.toml", "onrush"];
    let service = serde_json::json!({ "volumes": [settings], "entrypoint": entrypoint, "cap_add": ["NET_ADMIN"] });
    serde_json::json!({ "services": { "node1": service, "node2": service, "node3": service, "node4": service } })
        .to_string()
}

fn spawn_cleanup(compose: &str, files: &Path, logs: &Path) -> anyhow::Result<CleanupProcess> {
    std::fs::create_dir_all(logs)?;
    let script = format!(
        "cat >/dev/null; {compose} logs --no-color >'{}'; {compose} down --volumes --timeout 0; rm -r '{}'",
        logs.join("compose.log").display(),
        files.display()
    );
    let mut command = std::process::Command::new("bash");
    command.args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    // A signal to this process's group, such as Ctrl-C, must not end the cleanup.
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    Ok(CleanupProcess(command.spawn()?))
}

#[async_trait]
impl NodeEnvironment for ComposeCluster {
    fn addresses(&self) -> Vec<NodeAddress> {
        let address = |(node, (gateway, api)): (usize, (&Port, &Port))| NodeAddress {
            name: format!("node{}", node + 1),
            gateway: format!("http://{}", gateway.address()),
            api: format!("http://{}", api.address()),
        };
        self.gateways.iter().zip(&self.apis).enumerate().map(address).collect()
    }

    fn local_address(&self) -> IpAddr {
        self.local_address
    }

    async fn kill(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        self.docker("kill", nodes).await
    }

    async fn stop(&mut self, node: usize) -> anyhow::Result<()> {
        self.docker("stop", &[node]).await
    }

    async fn start(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        for node in nodes {
            // Docker restarts a node that exits, which would hide a crash.
            let restarts = self.inspect(*node, "{{.RestartCount}}").await?;
            ensure!(restarts == "0", "node{} has exited by itself", node + 1);
        }
        self.docker("start", nodes).await?;
        for node in nodes {
            let url = format!("http://{}/readyz", self.gateways[*node].address());
            let started = Instant::now();
            while !self.http.get(&url).send().await.is_ok_and(|reply| reply.status().is_success()) {
                let is_in_time = started.elapsed() < READY_TIMEOUT;
                ensure!(is_in_time, "node{} was not ready within {READY_TIMEOUT:?}", node + 1);
                sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    async fn pause(&mut self, node: usize) -> anyhow::Result<()> {
        self.docker("pause", &[node]).await
    }

    async fn resume(&mut self, node: usize) -> anyhow::Result<()> {
        let is_paused = self.inspect(node, "{{.State.Paused}}").await? == "true";
        if is_paused { self.docker("unpause", &[node]).await } else { Ok(()) }
    }

    async fn drop_packets(&mut self, from: usize, to: usize) -> anyhow::Result<()> {
        // A container may get another address at each start.
        let sender = self.inspect(from, "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}").await?;
        self.firewall.drop_incoming(&self.containers[to], &format!("ip saddr {sender}")).await
    }

    async fn drop_udp(&mut self, node: usize) -> anyhow::Result<()> {
        self.firewall.drop_incoming(&self.containers[node], "udp dport 7071").await
    }

    async fn drop_service(&mut self, node: usize, service: SocketAddr) -> anyhow::Result<()> {
        let packets = format!("ip saddr {} tcp sport {}", service.ip(), service.port());
        self.firewall.drop_incoming(&self.containers[node], &packets).await
    }

    async fn unplug(&mut self, node: usize) -> anyhow::Result<()> {
        run_line(&format!("docker network disconnect {} {}", self.network, self.containers[node])).await?;
        self.unplugged.push(node);
        Ok(())
    }

    async fn heal_network(&mut self) -> anyhow::Result<()> {
        while let Some(node) = self.unplugged.pop() {
            let container = &self.containers[node];
            let alias = format!("node{}", node + 1);
            run_line(&format!("docker network connect --alias {alias} {} {container}", self.network)).await?;
        }
        self.firewall.remove_rules().await
    }

    async fn fill_disk(&mut self, _: usize) -> anyhow::Result<()> {
        bail!("Docker volumes have no size limit")
    }

    async fn free_disk(&mut self, _: usize) -> anyhow::Result<()> {
        Ok(())
    }

    async fn delay_syncs(&mut self, _: usize, delay: Duration) -> anyhow::Result<()> {
        ensure!(delay.is_zero(), "Docker cannot delay fsyncs");
        Ok(())
    }

    async fn skew_clock(&mut self, _: usize, _: i64) -> anyhow::Result<()> {
        bail!("all containers share the machine's clock")
    }

    async fn wipe_disk(&mut self, _: usize) -> anyhow::Result<()> {
        bail!("the volume belongs to Docker")
    }
}
