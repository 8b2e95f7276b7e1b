//! `counter`: a script that adds to one key on three nodes, beside a script that does nothing.

use anyhow::ensure;
use futures::future::try_join_all;

use crate::{
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    load::wrk::{self, WrkTarget},
    methods::cost_turns::{self, cpu_micros_each},
    results::RowResult,
};

/// The connections to each node, 256 in all.
const CONNECTIONS: [usize; 3] = [86, 85, 85];

const ADDING_SCRIPT: &str = r#"return new Response(String(await env.VOTES.increment("total")));"#;
const EMPTY_SCRIPT: &str = r#"return new Response("1");"#;

struct CalledScript {
    path: &'static str,
    answered_calls: f64,
}

pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, CONNECTIONS.len())).await?;
    cluster.deploy_script("add", ADDING_SCRIPT, "stores = [\"votes\"]").await?;
    cluster.deploy_script("empty", EMPTY_SCRIPT, "").await?;
    let mut scripts = ["/function/add", "/function/empty"].map(|path| CalledScript { path, answered_calls: 0.0 });
    for node in &cluster.nodes {
        for script in &scripts {
            node.wait_until_callable(context, script.path).await?;
        }
    }
    cluster.wait_for_replicas(context, "keys").await?;

    let turn = async |script: &mut CalledScript| {
        cpu_micros_each(&cluster.servers(), script.call_all_nodes(context, &cluster, CONNECTIONS)).await
    };
    // A warm-up. With all connections on cold instances, a slow processor would exceed the 2 s that `wrk` allows.
    scripts[0].call_all_nodes(context, &cluster, CONNECTIONS.map(|count| count / 3)).await?;
    for script in &mut scripts {
        turn(script).await?;
    }
    let costs = cost_turns::measure(context, &mut scripts, turn).await?;

    let [CalledScript { path, answered_calls }, _] = scripts;
    let reply = context.http.get(format!("{}{path}", cluster.nodes[0].gateway())).send().await?;
    let total: f64 = reply.error_for_status()?.text().await?.parse()?;
    // `wrk` abandons its last calls, which may count too.
    ensure!(total > answered_calls, "the counter is {total} after {answered_calls} additions");
    cluster.stop().await;

    let note = "`wrk` calls all three gateways; a majority syncs each addition.";
    let mut result = cost_turns::new_result(context, ["cost", "adding", "empty"], note);
    costs.add_to(&mut result, "CPU µs per call", Some(2.0));
    Ok(result)
}

impl CalledScript {
    /// Returns the number of calls.
    async fn call_all_nodes(
        &mut self,
        context: &BenchContext,
        cluster: &OnrushCluster,
        connections: [usize; 3],
    ) -> anyhow::Result<f64> {
        let path = self.path;
        let loads = cluster.nodes.iter().zip(connections).map(|(node, connections)| async move {
            let url = format!("{}{path}", node.gateway());
            let target = WrkTarget { url: &url, connections, script: None };
            // In a short turn, the abandoned calls at its end would be a large part of the cost.
            wrk::count_requests(context, &target, context.round_duration()).await
        });
        let calls: f64 = try_join_all(loads).await?.iter().sum();
        self.answered_calls += calls;
        Ok(calls)
    }
}
