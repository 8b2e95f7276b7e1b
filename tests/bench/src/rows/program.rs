//! `program`: what the platform adds to a call of a warm program, beside a call of the program itself.

use std::time::Duration;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::wrk::{self, WrkResult, WrkTarget},
    machine::least_disturbed_half,
    number_format::format_number,
    plain_server,
    results::{ResultTable, RowResult},
    statistics::median,
};

/// Measures the same plain server as a function and by itself, in alternating rounds on the same core.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let settings = "process-isolation = \"none\"\n".to_owned();
    let spec = ClusterSpec { settings, ..ClusterSpec::new(context, 1) };
    let cluster = OnrushCluster::start(context, &spec).await?;
    deploy_plain_server(&cluster).await?;
    let (program, program_address) = plain_server::start(context, context.cores.server, cluster.dir()).await?;
    let systems = [
        ("as a function", format!("{}/function/program", cluster.nodes[0].gateway())),
        ("by itself", format!("http://{program_address}/")),
    ];
    let mut results: [Vec<WrkResult>; 2] = Default::default();
    for round in 1..=context.pick(4, 10) {
        for ((label, url), results) in systems.iter().zip(&mut results) {
            let target = WrkTarget { url, connections: 1, script: None };
            let result = wrk::measure_round(context, &target, &[cluster.nodes[0].process()?, &program]).await?;
            print_progress(format!("round {round}, {label}: p50 {:.3} ms", as_ms(result.p50)));
            results.push(result);
        }
    }
    program.stop().await;
    cluster.stop().await;
    let mut table = ResultTable::new(&["server", "p50 ms", "p99 ms", "CPU µs per call"]);
    let [function_p50, program_p50] = std::array::from_fn::<f64, 2, _>(|index| {
        let rounds = least_disturbed_half(&results[index], |result| result.steal_ticks);
        let p50 = median(rounds.iter().map(|result| as_ms(result.p50)));
        let p99 = median(rounds.iter().map(|result| as_ms(result.p99)));
        let cpu_micros = median(rounds.iter().map(|result| result.cpu_micros));
        table.add_figures(systems[index].0, &[p50, p99, cpu_micros].map(format_number));
        p50
    });
    let goals = Goals { threshold: 0.15, target: 0.1 };
    Ok(RowResult {
        claims: vec![Claim::at_most("added, p50", "ms", goals, function_p50 - program_p50)],
        table,
        notes: vec![
            "One call after the other over one connection; the half of the rounds with the least steal time counts."
                .to_owned(),
        ],
    })
}

/// Deploys this program, which is the plain server with the verb `origin`.
async fn deploy_plain_server(cluster: &OnrushCluster) -> anyhow::Result<()> {
    let package = cluster.dir().join("package");
    std::fs::create_dir(&package)?;
    let program = std::env::current_exe()?;
    let bootstrap = format!("#!/bin/sh\nexec '{}' origin \"127.0.0.1:$PORT\"\n", program.display());
    std::fs::write(package.join("bootstrap"), bootstrap)?;
    cluster.run(&["deploy", "program", "--process", &package.display().to_string(), "--http"]).await?;
    Ok(())
}

fn as_ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
