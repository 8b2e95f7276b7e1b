//! Calls through every gateway of three nodes while a function is deployed again and again.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use bytes::Bytes;
use tokio::{process::Command, time::Instant};

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::open_loop::{self, RequestSample, RequestStream},
    number_format::format_number,
    results::{ResultTable, RowResult},
};

/// Calls per second at each gateway.
const CALL_RATE: f64 = 50.0;
/// Calls without a deploy, to compare with.
const QUIET_DURATION: Duration = Duration::from_secs(20);
const DEPLOYS: u8 = 5;

/// A PNG picture of one pixel.
const PICTURE: &[u8] = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\0\x01\0\0\0\x01\x08\x06\0\0\0\x1f\x15\xc4\x89\0\0\0\rIDATx\xdacd\xf8\xcfP\x0f\0\x03\x86\x01\x80Z4}k\0\0\0\0IEND\xaeB`\x82";

/// A component that is deployed, and how it is called.
struct DeployedComponent {
    name: &'static str,
    file: PathBuf,
    path: &'static str,
    body: &'static [u8],
}

/// What clients saw of the deploys of one component.
struct DeployImpact {
    deploy_times: Vec<Duration>,
    quiet_calls: Vec<RequestSample>,
    calls: Vec<RequestSample>,
}

impl DeployImpact {
    fn failed_calls(&self) -> usize {
        self.calls.iter().chain(&self.quiet_calls).filter(|call| !call.is_success()).count()
    }

    /// The times of the deploys, the calls, failed ones, the longest, and the longest without a deploy.
    fn table_cells(&self) -> Vec<String> {
        let deploy_times: Vec<_> = self.deploy_times.iter().map(|time| format_number(time.as_secs_f64())).collect();
        vec![
            deploy_times.join(", "),
            self.calls.len().to_string(),
            self.failed_calls().to_string(),
            format_number(longest_ms(&self.calls)),
            format_number(longest_ms(&self.quiet_calls)),
        ]
    }
}

pub(super) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let image = DeployedComponent {
        name: "image",
        file: context.guest("image")?,
        path: "/function/image?w=1&h=1",
        body: PICTURE,
    };
    let dir = tempfile::tempdir()?;
    let python = build_python_component(context, dir.path()).await;
    let mut table = ResultTable::new(&[
        "component",
        "MiB",
        "time of each deploy, s",
        "calls",
        "failed",
        "longest call, ms",
        "without a deploy, ms",
    ]);
    let mut failed_calls = 0;
    let mut largest_increase = f64::NEG_INFINITY;
    let python_problem = python.as_ref().err().map(|error| format!("{error:#}"));
    for component in [Some(image), python.ok()].into_iter().flatten() {
        let impact = measure(context, &component, dir.path()).await?;
        let size = std::fs::metadata(&component.file)?.len() as f64 / f64::from(1 << 20);
        table.add_figures(component.name, &[vec![format_number(size)], impact.table_cells()].concat());
        print_progress(format!("{}: {}", component.name, impact.table_cells().join(" | ")));
        failed_calls += impact.failed_calls();
        largest_increase = largest_increase.max(longest_ms(&impact.calls) - longest_ms(&impact.quiet_calls));
    }
    let mut notes = vec![format!(
        "Each node compiles each component. {CALL_RATE} calls per second at each gateway; nodes and clients share two \
         cores."
    )];
    notes.extend(python_problem.map(|error| format!("Without the Python component, whose build failed: {error}.")));
    Ok(RowResult {
        claims: vec![
            Claim::at_most("failed calls", "", Goals { threshold: 0.0, target: 0.0 }, failed_calls as f64),
            Claim::at_most(
                "longest call, more than without a deploy",
                "ms",
                Goals { threshold: 250.0, target: 100.0 },
                largest_increase,
            ),
        ],
        table,
        notes,
    })
}

async fn measure(context: &BenchContext, component: &DeployedComponent, dir: &Path) -> anyhow::Result<DeployImpact> {
    let cores = vec![context.cores.server, context.cores.load, context.cores.server];
    let cluster = OnrushCluster::start(context, &ClusterSpec { cores, ..ClusterSpec::new(context, 3) }).await?;
    deploy_changed(&cluster, component, dir, 0).await?;
    for node in &cluster.nodes {
        node.wait_until_callable(context, component.path).await?;
    }
    let quiet_calls = open_loop::run(streams(&cluster, component, QUIET_DURATION)?).await?.concat();
    let mut deploy_times = Vec::new();
    // The streams run longer than the deploys; calls that are due after the last deploy are dropped below.
    let max_duration = Duration::from_secs(900);
    let start = Instant::now();
    let deploys = async {
        for number in 1..=context.pick(2, DEPLOYS) {
            let started = Instant::now();
            deploy_changed(&cluster, component, dir, number).await?;
            deploy_times.push(started.elapsed());
        }
        anyhow::Ok(start.elapsed())
    };
    let mut calls = Vec::new();
    let duration = {
        let mut deploys = std::pin::pin!(deploys);
        loop {
            // Short runs one after the other, until the deploys are complete.
            let next = open_loop::run(streams(&cluster, component, Duration::from_secs(5))?);
            let mut next = std::pin::pin!(next);
            tokio::select! {
                duration = &mut deploys => {
                    calls.extend(next.await?.concat());
                    break duration?;
                }
                samples = &mut next => calls.extend(samples?.concat()),
            }
            anyhow::ensure!(start.elapsed() < max_duration, "the deploys take longer than {max_duration:?}");
        }
    };
    print_progress(format!("{}: {} deploys in {:.1} s", component.name, deploy_times.len(), duration.as_secs_f64()));
    cluster.stop().await;
    Ok(DeployImpact { deploy_times, quiet_calls, calls })
}

fn streams(
    cluster: &OnrushCluster,
    component: &DeployedComponent,
    duration: Duration,
) -> anyhow::Result<Vec<RequestStream>> {
    let stream = |url: String| {
        Ok(RequestStream {
            urls: vec![url.parse()?],
            body: Bytes::from_static(component.body),
            rate: CALL_RATE,
            begin: Duration::ZERO,
            end: duration,
            max_connections: 500,
        })
    };
    cluster.nodes.iter().map(|node| stream(format!("{}{}", node.gateway(), component.path))).collect()
}

/// Deploys the component with another digest, so that it is compiled again.
async fn deploy_changed(
    cluster: &OnrushCluster,
    component: &DeployedComponent,
    dir: &Path,
    number: u8,
) -> anyhow::Result<()> {
    let mut bytes = std::fs::read(&component.file)?;
    // A custom section: id 0, its length, the length of its name, its name, one byte of content.
    bytes.extend([0, 5, 3, b'n', b'e', b'w', number]);
    let file = dir.join(format!("{}-{number}.wasm", component.name));
    std::fs::write(&file, bytes)?;
    cluster.run(&["deploy", component.name, "--wasm", &file.display().to_string()]).await.map(drop)
}

/// Builds the template `python`, which contains an interpreter.
async fn build_python_component(context: &BenchContext, dir: &Path) -> anyhow::Result<DeployedComponent> {
    let onrush = &context.paths.onrush;
    for (folder, arguments) in
        [(dir.to_owned(), vec!["new", "greeter", "--template", "python"]), (dir.join("greeter"), vec!["build"])]
    {
        let output = Command::new(onrush).args(arguments).current_dir(folder).kill_on_drop(true).output().await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "{}", errors.trim().lines().last().unwrap_or("the build failed"));
    }
    let file = dir.join("greeter/function.wasm");
    std::fs::metadata(&file).with_context(|| format!("{} was not built", file.display()))?;
    Ok(DeployedComponent { name: "greeter", file, path: "/function/greeter", body: b"" })
}

/// The longest latency in milliseconds, failed calls included.
fn longest_ms(calls: &[RequestSample]) -> f64 {
    calls.iter().map(|call| call.latency).max().unwrap_or_default().as_secs_f64() * 1e3
}
