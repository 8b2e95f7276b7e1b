//! Runs `wrk`, a closed loop that finds the highest rate over persistent connections.

use std::{process::Stdio, time::Duration};

use anyhow::{Context as _, bail, ensure};
use tokio::process::Command;

use crate::{
    context::BenchContext,
    machine,
    server_process::{DEFAULT_OPENSSL, ServerProcess},
};

/// The duration of a short turn.
pub(crate) const TURN_DURATION: Duration = Duration::from_secs(2);

/// What `wrk` sends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WrkTarget<'a> {
    pub(crate) url: &'a str,
    pub(crate) connections: usize,
    /// The path of a Lua script, unless the request is a plain GET.
    pub(crate) script: Option<&'a str>,
}

/// What one run measured.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct WrkResult {
    /// Requests per second.
    pub(crate) rate: f64,
    /// CPU time of all servers per request, in microseconds.
    pub(crate) cpu_micros: f64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// See [`machine::steal_ticks`].
    pub(crate) steal_ticks: u64,
}

/// The output of `wrk`.
#[derive(Debug, Clone, Copy, PartialEq)]
struct WrkOutput {
    requests: f64,
    rate: f64,
    p50: Duration,
    p99: Duration,
}

/// Measures a round after a warm-up. Fails if any reply is not a success.
pub(crate) async fn measure_round(
    context: &BenchContext,
    target: &WrkTarget<'_>,
    servers: &[&ServerProcess],
) -> anyhow::Result<WrkResult> {
    run(context, target, context.pick(Duration::from_secs(1), Duration::from_secs(2))).await?;
    measure(context, target, servers, context.round_duration()).await
}

/// Measures a short turn without a warm-up, for servers that are compared in many turns.
pub(crate) async fn measure_turn(
    context: &BenchContext,
    target: &WrkTarget<'_>,
    servers: &[&ServerProcess],
) -> anyhow::Result<WrkResult> {
    measure(context, target, servers, TURN_DURATION).await
}

/// Returns the number of requests that are answered within `duration`.
pub(crate) async fn count_requests(
    context: &BenchContext,
    target: &WrkTarget<'_>,
    duration: Duration,
) -> anyhow::Result<f64> {
    Ok(run(context, target, duration).await?.requests)
}

async fn measure(
    context: &BenchContext,
    target: &WrkTarget<'_>,
    servers: &[&ServerProcess],
    duration: Duration,
) -> anyhow::Result<WrkResult> {
    let cpu_time = || servers.iter().map(|server| server.cpu_time()).sum::<anyhow::Result<Duration>>();
    let cpu_before = cpu_time()?;
    let steal_before = machine::steal_ticks()?;
    let output = run(context, target, duration).await?;
    let cpu_spent = cpu_time()?.saturating_sub(cpu_before);
    let steal_ticks = machine::steal_ticks()?.saturating_sub(steal_before);
    ensure!(output.requests > 0.0, "{} answered no request", target.url);
    let cpu_micros = cpu_spent.as_secs_f64() * 1e6 / output.requests;
    Ok(WrkResult { rate: output.rate, cpu_micros, p50: output.p50, p99: output.p99, steal_ticks })
}

async fn run(context: &BenchContext, target: &WrkTarget<'_>, duration: Duration) -> anyhow::Result<WrkOutput> {
    let mut command = Command::new("taskset");
    command.env("OPENSSL_CONF", DEFAULT_OPENSSL);
    // One thread is enough to saturate the servers' core.
    let connections = target.connections.to_string();
    command.args(["-c", &context.cores.load.to_string(), "wrk", "-t", "1", "-c", &connections]);
    command.args(["-d", &format!("{}s", duration.as_secs()), "--latency"]);
    if let Some(script) = target.script {
        command.args(["-s", script]);
    }
    let output = command.arg(target.url).stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.context("cannot run `taskset`: apt-get install util-linux wrk")?;
    let text = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() || text.contains("Non-2xx") || text.contains("Socket errors") {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("`wrk` reports errors for {}:\n{text}{errors}", target.url);
    }
    parse_output(&text).with_context(|| format!("`wrk` has an unexpected output:\n{text}"))
}

fn parse_output(text: &str) -> Option<WrkOutput> {
    let after = |label: &str| text.lines().find_map(|line| line.trim().strip_prefix(label)).map(str::trim);
    let requests = text.lines().find_map(|line| line.trim().split_once(" requests in "))?.0;
    Some(WrkOutput {
        requests: requests.parse().ok()?,
        rate: after("Requests/sec:")?.parse().ok()?,
        p50: parse_duration(after("50%")?)?,
        p99: parse_duration(after("99%")?)?,
    })
}

/// Parses `2.50ms`, `812.00us`, `1.20s` or `1.05m`.
fn parse_duration(text: &str) -> Option<Duration> {
    let unit_start = text.find(|character: char| character.is_ascii_alphabetic())?;
    let (number, unit) = text.split_at(unit_start);
    let seconds = match unit {
        "us" => 1e-6,
        "ms" => 1e-3,
        "s" => 1.0,
        "m" => 60.0,
        _ => return None,
    };
    Some(Duration::from_secs_f64(number.parse::<f64>().ok()? * seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_is_parsed() {
        let text = "Running 2s test @ http://x/\n  1 threads and 64 connections\n  Thread Stats   Avg\n  Latency Distribution\n     50%    3.02ms\n     75%    3.51ms\n     90%    4.00ms\n     99%  812.00us\n  42074 requests in 2.00s, 6.38MB read\nRequests/sec:  21037.15\n";
        let output = parse_output(text).unwrap();
        assert!((output.rate - 21037.15).abs() < 1e-6 && (output.requests - 42074.0).abs() < 1e-6);
        assert_eq!((output.p50, output.p99), (Duration::from_micros(3020), Duration::from_micros(812)));
        assert!(parse_output("nonsense").is_none());
    }
}
