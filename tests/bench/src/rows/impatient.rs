//! `impatient`: clients that ignore `Retry-After`. Two thousand connections repeat as soon as they are refused.

use std::time::Duration;

use crate::{
    claim::{Claim, Goals},
    context::{BenchContext, print_progress},
    load::closed_loop::{self, ClosedLoopClients, ClosedLoopReplies},
    methods::{
        overloaded_node::{OverloadedNode, WORK_MICROS},
        peak_rate::PeakRate,
    },
    number_format::format_number,
    results::{ResultTable, RowResult},
    server_process::ServerProcess,
    statistics::{LatencyHistogram, ratio},
};

const CLIENTS: u32 = 2_000;
/// The time within which the clients start. All at once would be a burst, which a node serves completely.
const RAMP_UP: Duration = Duration::from_secs(2);
/// Floods of a full run.
const FLOODS: usize = 2;

/// Floods a node several times, and measures its peak rate before and after each flood.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let mut node = OverloadedNode::start(context, &context.paths.onrush).await?;
    let end = RAMP_UP + context.pick(Duration::from_secs(15), Duration::from_secs(60));
    let mut floods = Vec::new();
    for _ in 0..context.pick(1, FLOODS) {
        let clients = ClosedLoopClients { url: node.url()?, count: CLIENTS, ramp_up: RAMP_UP, end };
        let speed_mark = node.speed_probe.mark()?;
        let bytes_before = node.server()?.resident_bytes()?;
        let (replies, max_bytes) =
            tokio::try_join!(closed_loop::run(clients), max_resident_bytes(node.server()?, end))?;
        let flood_speed = node.speed_probe.speed_since(speed_mark)?;
        let peak = PeakRate::highest(node.peaks_around_flood(context).await?, flood_speed);
        let flood = ImpatientFlood { peak: peak.rate, end, replies, bytes_before, max_bytes };
        print_progress(format!("goodput {:.1} % of the peak", flood.goodput_percent()));
        floods.push(flood);
    }
    node.stop().await;
    Ok(evaluate(&floods))
}

/// The maximum of a server's resident memory during this time, in bytes.
async fn max_resident_bytes(server: &ServerProcess, duration: Duration) -> anyhow::Result<u64> {
    let mut max_bytes = 0;
    for _ in 0..duration.as_secs() {
        tokio::time::sleep(Duration::from_secs(1)).await;
        max_bytes = max_bytes.max(server.resident_bytes()?);
    }
    Ok(max_bytes)
}

/// What one flood showed.
struct ImpatientFlood {
    /// Calls per second.
    peak: f64,
    end: Duration,
    replies: ClosedLoopReplies,
    /// Resident memory before the flood, and its maximum during it.
    bytes_before: u64,
    max_bytes: u64,
}

impl ImpatientFlood {
    /// Successful calls per second, from when all clients have started.
    fn goodput(&self) -> f64 {
        self.replies.goodput(RAMP_UP, self.end)
    }

    fn goodput_percent(&self) -> f64 {
        self.goodput() / self.peak * 100.0
    }

    fn figures(&self) -> Vec<(&'static str, String)> {
        let ClosedLoopReplies { succeeded, refused, typed_errors, lost, .. } = &self.replies;
        let percentiles =
            |latencies: &[Duration]| LatencyHistogram::new(latencies.iter().copied()).table_cells().join(", ");
        let goodput_percent = format_number(self.goodput_percent());
        let refusals_per_second = refused.len() as f64 / self.end.as_secs_f64();
        let max_latency = self.replies.max_latency().as_secs_f64();
        let memory = [self.bytes_before, self.max_bytes].map(|bytes| format!("{:.0}", ratio(bytes, 1 << 20)));
        vec![
            ("peak, calls/s", format!("{:.0}", self.peak)),
            ("goodput, calls/s", format!("{:.0} ({goodput_percent} % of peak)", self.goodput())),
            ("served: p50, p99, p99.9 ms", percentiles(succeeded)),
            ("refused, calls/s", format!("{refusals_per_second:.0}")),
            ("refusals: p50, p99, p99.9 ms", percentiles(refused)),
            ("other typed errors, calls", typed_errors.len().to_string()),
            ("without a typed answer, calls", lost.to_string()),
            ("slowest answer, s", format_number(max_latency)),
            ("resident before, at most, MiB", memory.join(", ")),
        ]
    }
}

/// Claims are about the worst flood. The table has all of them.
fn evaluate(floods: &[ImpatientFlood]) -> RowResult {
    let figures: Vec<_> = floods.iter().map(ImpatientFlood::figures).collect();
    let min_goodput = floods.iter().map(ImpatientFlood::goodput_percent).fold(f64::INFINITY, f64::min);
    let max_latency = floods.iter().map(|flood| flood.replies.max_latency()).max().unwrap_or_default().as_secs_f64();
    let lost: u64 = floods.iter().map(|flood| flood.replies.lost).sum();
    let goodput_goals = Goals { threshold: 85.0, target: 90.0 };
    let latency_goals = Goals { threshold: 30.0, target: 30.0 };
    let lost_goals = Goals { threshold: 0.0, target: 0.0 };
    RowResult {
        claims: vec![
            Claim::at_least("goodput of peak", "%", goodput_goals, min_goodput),
            Claim::at_most("slowest answer", "s", latency_goals, max_latency),
            Claim::at_most("calls without a typed answer", "", lost_goals, lost as f64),
        ],
        table: ResultTable::with_rounds("flood", &figures),
        notes: vec![format!("{CLIENTS} clients, calls of {WORK_MICROS} µs; the worst flood counts.")],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_are_about_the_worst_flood_and_the_table_has_every_flood() {
        let flood = |successes: u64, max_latency: u64, lost| {
            let replies = ClosedLoopReplies {
                succeeded_at: (0..successes).map(|number| RAMP_UP + Duration::from_millis(number)).collect(),
                refused: vec![Duration::from_secs(max_latency)],
                lost,
                ..ClosedLoopReplies::default()
            };
            let end = RAMP_UP + Duration::from_secs(1);
            ImpatientFlood { peak: 1_000.0, end, replies, bytes_before: 0, max_bytes: 1 << 20 }
        };
        let result = evaluate(&[flood(900, 2, 0), flood(880, 31, 1)]);
        let values: Vec<_> = result.claims.iter().map(|claim| claim.value).collect();
        assert_eq!(values, [88.0, 31.0, 1.0]);
        let goodput = ["goodput, calls/s", "900 (90.0 % of peak)", "880 (88.0 % of peak)"];
        assert_eq!(result.table.lines[1], goodput);
    }
}
