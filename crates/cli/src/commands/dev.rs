//! `dev`: a cluster on loopback. Each node is a process, so that users can kill one and watch the cluster.

mod databases;
mod node_process;
mod ports;
mod postgres;
mod settings;
mod stop_signals;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use onrush_project::ScratchDirectory;
use onrush_types::Code;
use tokio::{task::JoinSet, time::timeout};

pub(super) use self::databases::{find_database_egress, request_database};
use self::{
    databases::DevDatabases,
    node_process::{NodeOptions, NodeProcess},
    ports::{NodePorts, POSTGRES_PORT},
    settings::DevSettings,
    stop_signals::StopSignals,
};
use crate::{
    args::{DevArgs, OutputFormat},
    error::CliError,
    output,
};

/// Time limit for the nodes to form their cluster.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(args: DevArgs, format: OutputFormat) -> Result<(), CliError> {
    let mut settings = DevSettings::new(args.config.as_deref(), args.process_isolation)?;
    // Frequent gossip would keep a machine with many nodes busy.
    if args.data_dir.is_none() && args.nodes <= 3 {
        settings.shorten_start();
    }
    let ports: Vec<NodePorts> = (0..args.nodes).map(|node| NodePorts::new(node, args.port_offset)).collect();
    ports.iter().try_for_each(|ports| ports.check_free(args.port_offset))?;
    if ports.iter().any(NodePorts::is_blocked_by_browsers) {
        output::print_note("browsers refuse to open port 10080, which a gateway gets: use another --port-offset");
    }
    // The guard deletes a temporary directory when it is dropped, after all nodes have stopped.
    let (directory, _guard) = open_directory(args.data_dir)?;
    check_node_count(&directory, args.nodes)?;
    let mut databases = DevDatabases::listen(&directory, &ports, POSTGRES_PORT + args.port_offset)?;
    let options = NodeOptions {
        settings: settings.write_into(&directory)?,
        directory,
        seeds: ports.iter().take(3).map(|ports| ports.peer().to_string()).collect(),
        voters: if ports.len() < 3 { 1 } else { 3 },
        process_isolation: settings.process_isolation,
    };

    let mut signals = StopSignals::install()?;
    output::print_note(format_args!(
        "starting {}...",
        if args.nodes == 1 { "a node".to_owned() } else { format!("{} nodes", args.nodes) }
    ));
    if options.process_isolation == "none" {
        output::print_note("programs run with your permissions; --process-isolation full isolates them");
    }
    let mut nodes = Vec::new();
    for (index, ports) in ports.iter().enumerate() {
        nodes.push(NodeProcess::start(index + 1, ports, &options)?);
    }
    let serve_all = async {
        Box::pin(databases.resume()).await;
        tokio::select! { outcome = serve(&mut nodes, &ports, format) => outcome, () = databases.serve() => Ok(()) }
    };
    let outcome = tokio::select! {
        outcome = Box::pin(serve_all) => outcome,
        () = signals.wait() => Ok(()),
    };
    output::print_note("stopping the nodes; press Ctrl-C again to stop them at once");
    tokio::select! {
        () = stop(&mut nodes) => {}
        () = signals.wait() => nodes.iter_mut().for_each(NodeProcess::kill),
    }
    databases.stop().await;
    outcome
}

/// Waits until all nodes are ready, prints their addresses, and waits until all nodes have ended.
async fn serve(nodes: &mut [NodeProcess], ports: &[NodePorts], format: OutputFormat) -> Result<(), CliError> {
    let all_ready = async {
        for node in &mut *nodes {
            node.wait_until_ready().await?;
        }
        Ok::<_, CliError>(())
    };
    let timed_out = |_| {
        let why = format!("the nodes did not form a cluster within {READY_TIMEOUT:?}; see their log lines above");
        CliError::new(Code::DeadlineExceeded, why)
    };
    timeout(READY_TIMEOUT, all_ready).await.map_err(timed_out)??;
    print_addresses(ports, format)?;
    let mut exits: FuturesUnordered<_> = nodes
        .iter_mut()
        .map(|node| async {
            let status = node.wait_for_exit().await;
            (&node.name, status)
        })
        .collect();
    while let Some((name, status)) = exits.next().await {
        let others = if exits.is_empty() { "no node is left" } else { "the other nodes keep running" };
        output::print_note(format_args!("{name} has ended ({status}); {others}"));
    }
    Err(CliError::new(Code::Unavailable, "all nodes have ended"))
}

fn print_addresses(ports: &[NodePorts], format: OutputFormat) -> Result<(), CliError> {
    let name = |node: usize| format!("node-{}", node + 1);
    if format == OutputFormat::Json {
        let node = |(node, ports): (usize, &NodePorts)| {
            serde_json::json!({
                "name": name(node),
                "gateway": format!("http://{}", ports.gateway()),
                "api": format!("http://{}", ports.api()),
                "peer": ports.peer().to_string(),
            })
        };
        return output::print_line(output::to_json_line(&ports.iter().enumerate().map(node).collect::<Vec<_>>())?);
    }
    let rows = ports.iter().enumerate().map(|(node, ports)| {
        [name(node), format!("http://{}", ports.gateway()), format!("http://{}", ports.api()), ports.peer().to_string()]
    });
    output::print_line(output::format_table(["NODE", "GATEWAY", "API", "PEER"], rows))?;
    if let Some(first) = ports.first() {
        output::print_line(format_args!("\nDashboard: http://{}/ui/", first.api()))?;
    }
    let api = match ports.first() {
        Some(first) if first.api().port() != 7070 => format!(" --api http://{}", first.api()),
        Some(_) | None => String::new(),
    };
    output::print_line(format_args!(
        "\nNext, in another terminal:\n  onrush cluster status{api}\n  onrush new hello && cd \
         hello && onrush up{api}\n  onrush invoke hello{api}\n\nPress Ctrl-C to stop all nodes."
    ))
}

/// Stops all nodes and waits until they have ended.
async fn stop(nodes: &mut [NodeProcess]) {
    let mut exits = JoinSet::new();
    for node in nodes {
        node.terminate();
        exits.spawn(node.exited());
    }
    while exits.join_next().await.is_some() {}
}

/// Refuses to restart a cluster with fewer nodes than before, because it might never get a quorum.
fn check_node_count(directory: &Path, nodes: u16) -> Result<(), CliError> {
    let before = (1..=64).rev().find(|node| directory.join(format!("node-{node}")).is_dir()).unwrap_or(0);
    if nodes >= before {
        return Ok(());
    }
    let shown = directory.display();
    let why = format!("{shown} has a cluster of {before} nodes: use --nodes {before}, or another directory");
    Err(CliError::Usage(format!("--data-dir: {why}")))
}

/// Creates the data directory. Without `--data-dir`, it is a temporary directory with a guard that deletes it.
fn open_directory(data_dir: Option<PathBuf>) -> Result<(PathBuf, Option<ScratchDirectory>), CliError> {
    if let Some(directory) = data_dir {
        let convert_error = |error| CliError::internal(format!("--data-dir {}: {error}", directory.display()));
        std::fs::create_dir_all(&directory).map_err(convert_error)?;
        ScratchDirectory::preserve(&directory);
        return Ok((directory, None));
    }
    let temporary = ScratchDirectory::new("dev")?;
    Ok((temporary.path().to_owned(), Some(temporary)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_not_restarted_with_fewer_nodes() {
        let home = tempfile::tempdir().unwrap();
        check_node_count(home.path(), 1).unwrap();
        for node in 1..=3 {
            std::fs::create_dir(home.path().join(format!("node-{node}"))).unwrap();
        }
        check_node_count(home.path(), 3).unwrap();
        check_node_count(home.path(), 5).unwrap();
        let Err(CliError::Usage(why)) = check_node_count(home.path(), 2) else { panic!("two of three are accepted") };
        assert!(why.contains("--nodes 3"), "{why}");
    }
}
