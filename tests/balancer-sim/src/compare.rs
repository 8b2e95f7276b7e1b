//! Runs scenarios under several policies and writes tables and plots.

use crate::{
    failures::report_failures,
    markdown::{MarkdownTable, format_value},
    plot::{LinePlot, PlottedLine, render_svg},
    policies::PolicyKind,
    scenario::{ArrivalProcess, Scenario, ServiceDistribution, Slowdown},
    slowdown::{ShareResponse, share_response},
    stats::{MeanEstimate, RunStats},
};

/// How much is simulated.
#[derive(Debug, Clone, Copy)]
pub struct Effort {
    /// The seed of the first run.
    pub seed: u64,
    /// Runs per cell. Every policy gets the same seeds.
    pub runs: u64,
    /// Simulated calls, in percent of the usual number.
    pub percent: u64,
}

impl Effort {
    /// Scales a number of calls.
    pub fn scale(self, calls: u64) -> u64 {
        (calls * self.percent / 100).max(1_000)
    }
}

/// Scenarios that differ in one parameter, under several policies.
struct ComparisonGrid {
    name: &'static str,
    title: &'static str,
    /// The parameter that differs.
    axis: &'static str,
    columns: Vec<GridColumn>,
    policies: Vec<PolicyKind>,
    has_plot: bool,
}

struct GridColumn {
    label: String,
    scenario: Scenario,
}

/// One scenario under one policy. Times are in seconds.
struct GridCell {
    mean: MeanEstimate,
    p99: MeanEstimate,
    p999: MeanEstimate,
    forwarded_per_call: f64,
    probes_per_call: f64,
}

const LOADS: [f64; 4] = [0.5, 0.7, 0.9, 0.95];
const SHORT_CALL: f64 = 1e-3;
const LONG_CALL: f64 = 50e-3;
/// Measured calls per run.
const CALLS: u64 = 300_000;
/// Nodes in the scenarios of secondary interest, which also have half the calls.
const SMALL_CLUSTER: usize = 250;

/// The policies for the scenarios of secondary interest.
const SELECTED_POLICIES: [PolicyKind; 7] = [
    PolicyKind::Random,
    PolicyKind::LeastReported,
    PolicyKind::Prequal,
    PolicyKind::BestOfTwo,
    PolicyKind::LeastTime,
    PolicyKind::ShortestQueue,
    PolicyKind::Onrush,
];

fn simulate_cell(scenario: &Scenario, policy: PolicyKind, effort: Effort) -> GridCell {
    let runs: Vec<RunStats> = (0..effort.runs).map(|index| policy.run(scenario, effort.seed + index)).collect();
    let estimate =
        |figure: &dyn Fn(&RunStats) -> f64| MeanEstimate::from_runs(&runs.iter().map(figure).collect::<Vec<_>>());
    GridCell {
        mean: estimate(&RunStats::mean_latency),
        p99: estimate(&|stats| stats.latency_quantile(0.99)),
        p999: estimate(&|stats| stats.latency_quantile(0.999)),
        forwarded_per_call: estimate(&RunStats::forwarded_per_call).mean,
        probes_per_call: estimate(&RunStats::probes_per_call).mean,
    }
}

/// The warm-up is long enough for queues to reach their steady state.
fn large_cluster(load: f64, service_time: f64, effort: Effort) -> Scenario {
    let calls = effort.scale(CALLS);
    Scenario { warm_up: calls * 4 / 5, ..Scenario::new(load, service_time, calls) }
}

fn small_cluster(load: f64, service_time: f64, effort: Effort) -> Scenario {
    let calls = effort.scale(CALLS / 2);
    Scenario { nodes: SMALL_CLUSTER, calls, warm_up: calls * 4 / 5, ..Scenario::new(load, service_time, calls) }
}

fn percent(load: f64) -> String {
    format!("{:.0} %", load * 100.0)
}

/// A column's label where load and service time differ.
fn load_and_time(load: f64, service_time: f64) -> String {
    format!("{}, {:.0} ms", percent(load), service_time * 1e3)
}

fn load_grids(effort: Effort) -> Vec<ComparisonGrid> {
    let by_load = |service_time: f64| {
        let column =
            |load: &f64| GridColumn { label: percent(*load), scenario: large_cluster(*load, service_time, effort) };
        LOADS.iter().map(column).collect()
    };
    let hundred_nodes = |load: f64| GridColumn {
        label: percent(load),
        scenario: Scenario { nodes: 100, calls: effort.scale(600_000), ..large_cluster(load, SHORT_CALL, effort) },
    };
    let all = PolicyKind::COMPARED.to_vec();
    // Gossiped loads are so bad for short calls that they would dwarf the rest: the herd has a grid of its own.
    let without_gossip = all.iter().copied().filter(|policy| *policy != PolicyKind::Gossip).collect();
    vec![
        ComparisonGrid {
            name: "load-1ms",
            title: "Calls of 1 ms, 1,000 nodes",
            axis: "load",
            columns: by_load(SHORT_CALL),
            policies: [without_gossip, vec![PolicyKind::OnrushWithoutProbes]].concat(),
            has_plot: true,
        },
        ComparisonGrid {
            name: "load-50ms",
            title: "Calls of 50 ms, 1,000 nodes",
            axis: "load",
            columns: by_load(LONG_CALL),
            policies: [all, vec![PolicyKind::OnrushWithoutProbes]].concat(),
            has_plot: true,
        },
        ComparisonGrid {
            name: "herd",
            title: "Herd effect: calls of 1 ms, 100 nodes, loads gossiped every 200 ms",
            axis: "load",
            columns: [0.5, 0.9].map(hundred_nodes).into(),
            policies: vec![PolicyKind::Random, PolicyKind::Gossip, PolicyKind::ShortestQueue, PolicyKind::Onrush],
            has_plot: false,
        },
    ]
}

fn workload_grids(effort: Effort) -> Vec<ComparisonGrid> {
    let distributions =
        [ServiceDistribution::Constant, ServiceDistribution::Exponential, ServiceDistribution::HeavyTail];
    let distributed = |service: ServiceDistribution, service_time: f64| GridColumn {
        label: format!("{}, {:.0} ms", service.name(), service_time * 1e3),
        scenario: Scenario { service, ..small_cluster(0.9, service_time, effort) },
    };
    let unequal_nodes = |load: f64, service_time: f64| GridColumn {
        label: load_and_time(load, service_time),
        scenario: Scenario { speeds: vec![1.0, 2.0, 4.0], ..small_cluster(load, service_time, effort) },
    };
    let bursts = |load: f64, service_time: f64| GridColumn {
        label: load_and_time(load, service_time),
        scenario: Scenario { arrivals: ArrivalProcess::Batches(64.0), ..small_cluster(load, service_time, effort) },
    };
    vec![
        ComparisonGrid {
            name: "service",
            title: "Distributions of the service time, 90 % load, 250 nodes",
            axis: "service time",
            columns: [SHORT_CALL, LONG_CALL]
                .iter()
                .flat_map(|time| distributions.map(|service| distributed(service, *time)))
                .collect(),
            policies: SELECTED_POLICIES.to_vec(),
            has_plot: false,
        },
        ComparisonGrid {
            name: "speeds",
            title: "250 nodes of speed 1, 2 and 4",
            axis: "load and service time",
            columns: vec![
                unequal_nodes(0.7, SHORT_CALL),
                unequal_nodes(0.9, SHORT_CALL),
                unequal_nodes(0.7, LONG_CALL),
                unequal_nodes(0.9, LONG_CALL),
            ],
            policies: SELECTED_POLICIES.to_vec(),
            has_plot: false,
        },
        ComparisonGrid {
            name: "bursts",
            title: "Bursts: batches of 64 calls on average at one gateway, 250 nodes",
            axis: "load and service time",
            columns: vec![
                bursts(0.5, SHORT_CALL),
                bursts(0.8, SHORT_CALL),
                bursts(0.5, LONG_CALL),
                bursts(0.8, LONG_CALL),
            ],
            policies: SELECTED_POLICIES.to_vec(),
            has_plot: false,
        },
    ]
}

fn report_age_grids(effort: Effort) -> [ComparisonGrid; 2] {
    let by_age = |service_time: f64, ages: [f64; 4]| {
        let column = |age: f64| GridColumn {
            label: format!("{} ms", age * 1e3),
            scenario: Scenario { report_age: age, ..small_cluster(0.9, service_time, effort) },
        };
        ages.map(column).into()
    };
    let policies = vec![
        PolicyKind::Random,
        PolicyKind::LeastReported,
        PolicyKind::Prequal,
        PolicyKind::Onrush,
        PolicyKind::OnrushWithoutProbes,
        PolicyKind::ShortestQueue,
    ];
    [
        ComparisonGrid {
            name: "stale-1ms",
            title: "Stale load reports: calls of 1 ms, 90 % load, 250 nodes",
            axis: "greatest age of a report",
            columns: by_age(SHORT_CALL, [0.0, 1e-3, 10e-3, 100e-3]),
            policies: policies.clone(),
            has_plot: false,
        },
        ComparisonGrid {
            name: "stale-50ms",
            title: "Stale load reports: calls of 50 ms, 90 % load, 250 nodes",
            axis: "greatest age of a report",
            columns: by_age(LONG_CALL, [0.0, 10e-3, 100e-3, 1.0]),
            policies,
            has_plot: false,
        },
    ]
}

/// A row of cells for each policy.
fn simulate_grid(grid: &ComparisonGrid, effort: Effort) -> Vec<Vec<GridCell>> {
    let row = |policy: &PolicyKind| {
        eprintln!("compare: {}: {}", grid.name, policy.name());
        grid.columns.iter().map(|column| simulate_cell(&column.scenario, *policy, effort)).collect()
    };
    grid.policies.iter().map(row).collect()
}

fn grid_section(grid: &ComparisonGrid, rows: &[Vec<GridCell>]) -> String {
    let table = |title: &str, is_shown: fn(PolicyKind) -> bool, format_cell: &dyn Fn(usize, &GridCell) -> String| {
        let labels = grid.columns.iter().map(|column| column.label.as_str());
        let mut table = MarkdownTable::new(&std::iter::once(title).chain(labels).collect::<Vec<_>>());
        for (policy, row) in grid.policies.iter().zip(rows).filter(|(policy, _)| is_shown(**policy)) {
            let cells = row.iter().enumerate().map(|(column, cell)| format_cell(column, cell));
            table.add_row(std::iter::once(policy.name().to_owned()).chain(cells));
        }
        table.into_text()
    };
    let shortest_queue = grid.policies.iter().position(|policy| *policy == PolicyKind::ShortestQueue);
    let p99 = table("p99, ms (ratio to the shortest queue)", |_| true, &|column, cell| {
        let ratio = shortest_queue.map(|best| cell.p99.mean / rows[best][column].p99.mean);
        let ratio = ratio.map_or(String::new(), |ratio| format!(" ({ratio:.2})"));
        format!("{} ± {}{ratio}", format_value(cell.p99.mean * 1e3), format_value(cell.p99.half_width * 1e3))
    });
    let mean_and_tail = table("mean / p99.9, ms", |_| true, &|_, cell| {
        format!("{} / {}", format_value(cell.mean.mean * 1e3), format_value(cell.p999.mean * 1e3))
    });
    let probes = |policy| matches!(policy, PolicyKind::Onrush | PolicyKind::Prequal);
    let overhead = table("per call: forwarded / probes", probes, &|_, cell| {
        format!("{:.2} / {:.3}", cell.forwarded_per_call, cell.probes_per_call)
    });
    format!("## {}\n\nBy {}.\n\n{p99}\n{mean_and_tail}\n{overhead}\n", grid.title, grid.axis)
}

fn grid_plot(grid: &ComparisonGrid, rows: &[Vec<GridCell>]) -> anyhow::Result<String> {
    let line = |(policy, row): (&PolicyKind, &Vec<GridCell>)| PlottedLine {
        label: policy.name().to_owned(),
        points: LOADS.iter().zip(row).map(|(load, cell)| (load * 100.0, cell.p99.mean * 1e3)).collect(),
    };
    let lowest = rows.iter().flatten().map(|cell| cell.p99.mean * 1e3).fold(f64::INFINITY, f64::min);
    render_svg(&LinePlot {
        title: grid.title,
        x_label: "load, %",
        y_label: "p99, ms",
        max_y: lowest * 4.0,
        lines: grid.policies.iter().zip(rows).map(line).collect(),
    })
}

/// A scenario in which some nodes become three times slower.
struct SlowdownCase {
    name: &'static str,
    title: &'static str,
    scenario: Scenario,
}

fn slowdown_cases(effort: Effort) -> [SlowdownCase; 4] {
    let run_for = |scenario: Scenario, seconds: f64| {
        let calls = effort.scale((scenario.rate() * (seconds + 0.5)) as u64);
        Scenario { calls, warm_up: calls / 3, ..scenario }
    };
    let slow_nodes =
        |nodes: usize, duration: Option<f64>| Some(Slowdown { nodes, factor: 3.0, starts_at: 0.5, duration });
    let three_nodes = Scenario { nodes: 3, slowdown: slow_nodes(1, None), ..Scenario::new(0.6, 10e-3, 0) };
    let behind_gateway = Scenario {
        nodes: 3,
        slots: 1,
        has_dedicated_gateway: true,
        slowdown: slow_nodes(1, Some(4.0)),
        ..Scenario::new(0.3, 3e-3, 0)
    };
    let hundred_nodes = Scenario { nodes: 100, slowdown: slow_nodes(10, None), ..Scenario::new(0.7, SHORT_CALL, 0) };
    let thousand_nodes = Scenario { nodes: 1_000, slowdown: slow_nodes(100, None), ..Scenario::new(0.7, LONG_CALL, 0) };
    [
        SlowdownCase {
            name: "slowed-3",
            title: "One of three nodes slowed threefold, calls of 10 ms, 60 % load",
            scenario: run_for(three_nodes, 6.0),
        },
        SlowdownCase {
            name: "slowed-front",
            title: "One of three nodes of one slot behind a gateway slowed threefold for 4 s, calls of 3 ms, 30 % load",
            scenario: run_for(behind_gateway, 8.0),
        },
        SlowdownCase {
            name: "slowed-1ms",
            title: "Ten of 100 nodes slowed threefold, calls of 1 ms, 70 % load",
            scenario: run_for(hundred_nodes, 1.5),
        },
        SlowdownCase {
            name: "slowed-50ms",
            title: "100 of 1,000 nodes slowed threefold, calls of 50 ms, 70 % load",
            scenario: run_for(thousand_nodes, 4.0),
        },
    ]
}

const SLOWDOWN_POLICIES: [PolicyKind; 7] = [
    PolicyKind::Random,
    PolicyKind::LeastRequests,
    PolicyKind::LeastReported,
    PolicyKind::Prequal,
    PolicyKind::OnrushWithoutSpeeds,
    PolicyKind::Onrush,
    PolicyKind::LeastTime,
];

const SLOWDOWN_COLUMNS: [&str; 6] =
    ["policy", "share before", "share while slow", "80 % of the fall after", "80 % regained after", "p99, ms"];

/// A section for the report and its plot.
struct SlowdownReport {
    section: String,
    svg: String,
}

fn report_slowdown(case: &SlowdownCase, effort: Effort) -> anyhow::Result<SlowdownReport> {
    let scenario = &case.scenario;
    let slowdown = scenario.slowdown.unwrap_or_default();
    let equal_share = slowdown.nodes as f64 / scenario.nodes as f64;
    let mut table = MarkdownTable::new(&SLOWDOWN_COLUMNS);
    let mut lines = Vec::new();
    for policy in SLOWDOWN_POLICIES {
        eprintln!("compare: {}: {}", case.name, policy.name());
        let runs: Vec<_> = (0..effort.runs).map(|index| policy.run(scenario, effort.seed + index)).collect();
        let response = share_response(&runs, equal_share, slowdown);
        let p99 = runs.iter().map(|stats| stats.latency_quantile(0.99)).collect::<Vec<_>>();
        // A smaller fall is chance.
        let reacts = response.before - response.while_slow > 0.05;
        let reaction = |seconds: Option<f64>| match seconds {
            Some(seconds) if reacts => format!("{:.0} ms", seconds * 1e3),
            _ => "never".to_owned(),
        };
        let has_recovery = reacts && slowdown.duration.is_some();
        table.add_row([
            policy.name().to_owned(),
            format!("{:.2}", response.before),
            format!("{:.2}", response.while_slow),
            reaction(response.fall_time),
            if has_recovery { reaction(response.recovery_time) } else { "-".to_owned() },
            format_value(MeanEstimate::from_runs(&p99).mean * 1e3),
        ]);
        lines.push(PlottedLine { label: policy.name().to_owned(), points: response.curve });
    }
    let section = format!("## {}\n\nA share of 1 is that of an equal node.\n\n{}\n", case.title, table.into_text());
    let x_label = "seconds since the slowdown";
    let svg = render_svg(&LinePlot { title: case.title, x_label, y_label: "share of calls", max_y: 2.0, lines })?;
    Ok(SlowdownReport { section, svg })
}

/// Simulates everything. Returns the names and contents of the files to write.
///
/// # Errors
/// If a plot cannot be drawn.
pub fn report(effort: Effort) -> anyhow::Result<Vec<(String, String)>> {
    let mut text = format!(
        "Written by `./x sim`. Each cell is the mean over {} runs, with seeds from {}. A run measures {} calls on 1,000 \
         nodes and half of that on 250; the herd effect and the slowed nodes have numbers of their own. Times are in \
         milliseconds, from a call's arrival to its reply; ± is half of the 95 % confidence interval.\n\n",
        effort.runs,
        effort.seed,
        effort.scale(CALLS),
    );
    let mut files = Vec::new();
    let grids = load_grids(effort).into_iter().chain(workload_grids(effort)).chain(report_age_grids(effort));
    for grid in grids {
        let rows = simulate_grid(&grid, effort);
        text.push_str(&grid_section(&grid, &rows));
        if grid.has_plot {
            files.push((format!("{}.svg", grid.name), grid_plot(&grid, &rows)?));
        }
    }
    for case in slowdown_cases(effort) {
        let SlowdownReport { section, svg } = report_slowdown(&case, effort)?;
        text.push_str(&section);
        files.push((format!("{}.svg", case.name), svg));
    }
    text.push_str(&report_failures(effort));
    files.push(("comparison.md".to_owned(), text));
    Ok(files)
}

/// The ratio of a policy's p99 to that of the omniscient shortest queue.
pub fn p99_ratio_to_shortest_queue(scenario: &Scenario, policy: PolicyKind, seed: u64) -> f64 {
    policy.run(scenario, seed).latency_quantile(0.99)
        / PolicyKind::ShortestQueue.run(scenario, seed).latency_quantile(0.99)
}

/// How the traffic share of the scenario's slowed nodes develops under a policy.
pub fn slowdown_response(scenario: &Scenario, policy: PolicyKind, seed: u64) -> ShareResponse {
    let slowdown = scenario.slowdown.unwrap_or_default();
    let equal_share = slowdown.nodes as f64 / scenario.nodes as f64;
    share_response(&[policy.run(scenario, seed)], equal_share, slowdown)
}
