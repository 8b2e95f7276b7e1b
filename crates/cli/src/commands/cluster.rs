//! `cluster status|set|upgrade|rotate-keys` and `node list|drain|undrain|cordon|uncordon|remove`.

mod departure; // waits for a node that leaves

use onrush_api::views::{GroupView, NodeView, StatusView};
use onrush_proto::v1::{ChangeReply, CordonRequest, DrainRequest, RotateKeysRequest, SetVotersRequest, UpgradeRequest};
use onrush_types::RequestId;
use serde_json::json;

use super::{CommandContext, doctor::find_limit_warnings};
use crate::{
    args::{ClusterCommand, ClusterSetting, NodeArgs, NodeCommand, OutputFormat, UndoableArgs, UpgradeArgs},
    error::CliError,
    output,
};

pub(super) async fn cluster(context: &CommandContext, command: ClusterCommand) -> Result<(), CliError> {
    match command {
        ClusterCommand::Status(_) => status(context).await,
        ClusterCommand::RotateKeys(_) => {
            let reply = context.connect().await?.cluster().rotate_keys(RotateKeysRequest {}).await?.into_inner();
            match context.format {
                OutputFormat::Json => output::print_json(&json!({ "key": reply.key, "secrets": reply.secrets })),
                OutputFormat::Table => output::print_line(format_args!(
                    "all live nodes use the new key {}; encrypted {} again",
                    reply.key,
                    output::format_count(reply.secrets, "secret")
                )),
            }
        }
        ClusterCommand::Upgrade(UpgradeArgs { hold, .. }) => {
            let client = context.connect().await?;
            let request = UpgradeRequest { hold, request_id: RequestId::new().to_string() };
            let reply = client.cluster().upgrade(request).await?.into_inner();
            let status = StatusView::from(client.status().await?);
            match context.format {
                OutputFormat::Json => output::print_json(&json!({
                    "level": status.level, "level_held": status.level_held, "revision": reply.revision,
                })),
                OutputFormat::Table => {
                    output::print_line(format_args!("the cluster is at level {}", describe_level(&status)))
                }
            }
        }
        ClusterCommand::Set(set) => {
            let ClusterSetting::Voters(wanted) = set.setting;
            let request = SetVotersRequest { wanted, request_id: RequestId::new().to_string() };
            let reply = context.connect().await?.cluster().set_voters(request).await?.into_inner();
            match context.format {
                OutputFormat::Json => output::print_json(&json!({ "voters": wanted, "revision": reply.revision })),
                OutputFormat::Table => output::print_line(format_args!(
                    "set the number of voters to {wanted} (revision {})",
                    reply.revision
                )),
            }
        }
    }
}

async fn status(context: &CommandContext) -> Result<(), CliError> {
    let client = context.connect().await?;
    let (status, limit_warnings) = tokio::join!(client.status(), find_limit_warnings(&client));
    let mut status = StatusView::from(status?);
    status.warnings.extend(limit_warnings);
    if context.format == OutputFormat::Json {
        return output::print_json(&status);
    }
    let leader = status.leader.map_or_else(|| "unknown".to_owned(), |id| node_name(&status, id));
    for (key, value) in [
        ("cluster", status.cluster.as_deref().unwrap_or("not formed yet").to_owned()),
        ("leader", leader),
        ("quorum", describe_quorum(&status)),
        ("voters", status.voters.to_string()),
        ("level", describe_level(&status)),
        ("revision", status.revision.to_string()),
        ("copies", describe_copies(&status)),
    ] {
        output::print_line(format_args!("{key:<10}{value}"))?;
    }
    let notes = node_notes(&status);
    let groups = group_table(&status);
    // Scripts read the first table as the nodes.
    output::print_line(format_args!("\n{}", node_table(status.nodes)))?;
    output::print_line(format_args!("\n{groups}"))?;
    if !status.certificates.is_empty() {
        output::print_line(format_args!("\n{}", certificate_table(status.certificates)))?;
    }
    if notes.is_empty() { Ok(()) } else { output::print_line(format_args!("\n{}", notes.join("\n"))) }
}

fn node_name(status: &StatusView, id: u64) -> String {
    status.nodes.iter().find(|node| node.id == id).map_or_else(|| id.to_string(), |node| node.name.clone())
}

fn certificate_table(certificates: Vec<onrush_api::views::CertificateView>) -> String {
    let rows = certificates.into_iter().map(|certificate| {
        let [expires, retry] = [certificate.expires_ms, certificate.retry_ms].map(|ms| ms.map(output::format_time));
        let retry = retry.map(|retry| format!(" (next try: {retry})")).unwrap_or_default();
        let error = certificate.reason.or(certificate.error).map(|reason| format!("{reason}{retry}"));
        [certificate.host, certificate.state, expires.unwrap_or_default(), error.unwrap_or_default()]
    });
    output::format_table(["HOST", "CERTIFICATE", "EXPIRES", "REASON"], rows)
}

fn describe_quorum(status: &StatusView) -> String {
    let lacking: Vec<_> = status.groups.iter().filter(|group| !group.quorum).map(|group| group.name.as_str()).collect();
    match lacking.as_slice() {
        _ if status.quorum => "yes".to_owned(),
        [] if !status.groups.is_empty() => "no: this node has no contact to the catalog's leader".to_owned(),
        [] | ["catalog"] => "no: deploys fail, calls keep working".to_owned(),
        groups => format!("no: {} cannot be changed, synchronous calls keep working", groups.join(", ")),
    }
}

fn describe_copies(status: &StatusView) -> String {
    match status.objects_missing_copies {
        Some(missing) if status.objects_lost > Some(0) => format!(
            "{missing} objects or artifacts have too few, and {} of them none on any running node",
            status.objects_lost.unwrap_or_default()
        ),
        Some(0) => "complete".to_owned(),
        Some(missing) => format!("{missing} objects or artifacts have too few"),
        None => "not counted".to_owned(),
    }
}

fn group_table(status: &StatusView) -> String {
    let row = |group: &GroupView| {
        let voters: Vec<_> = group.voters.iter().map(|id| node_name(status, *id)).collect();
        let leader = group.leader.map_or_else(|| "-".to_owned(), |id| node_name(status, id));
        let quorum = if group.quorum { "yes" } else { "no" };
        [group.name.clone(), leader, quorum.to_owned(), group.lag.to_string(), voters.join(",")]
    };
    output::format_table(["GROUP", "LEADER", "QUORUM", "LAG", "VOTERS"], status.groups.iter().map(row))
}

/// Warnings, why nodes may not be stopped, and which clocks deviate.
fn node_notes(status: &StatusView) -> Vec<String> {
    let mut notes: Vec<_> = status.warnings.iter().map(|warning| format!("warning: {warning}")).collect();
    for node in &status.nodes {
        if status.nodes.len() > 1 && !node.stop_blockers.is_empty() {
            let verb = if node.alive { "stopped" } else { "removed" };
            notes.push(format!("{} may not be {verb}: {}", node.name, node.stop_blockers.join("; ")));
        }
        notes.extend(node.clock_deviation().map(|deviation| format!("the clock of {} is {deviation}", node.name)));
    }
    notes
}

/// The cluster version, and the state of an upgrade.
fn describe_level(status: &StatusView) -> String {
    let StatusView { level, level_held, next_level, behind, .. } = status;
    match (level_held, behind.is_empty()) {
        (true, _) => format!("{level}, upgrades suspended: `onrush cluster upgrade --finalize` resumes them"),
        (false, false) => format!("{level}, held back by {} (down, or not upgraded yet)", behind.join(", ")),
        (false, true) if next_level > level => {
            format!("{level}, soon {next_level}: until then, nodes can return to the old version")
        }
        (false, true) => level.to_string(),
    }
}

fn node_table(nodes: Vec<NodeView>) -> String {
    let head =
        ["ID", "NAME", "STATE", "VOTER", "LEADER", "VERSION", "LEVELS", "GATEWAY", "API", "PEER", "ROLES", "MAY STOP"];
    output::format_table(head, nodes.into_iter().map(node_row))
}

fn node_row(node: NodeView) -> [String; 12] {
    let state = node.state().to_owned();
    [
        node.id.to_string(),
        node.name,
        state,
        output::yes_or_dash(node.voter),
        output::yes_or_dash(node.leader),
        node.version,
        node.levels.unwrap_or_default(),
        node.gateway.unwrap_or_default(),
        node.api.unwrap_or_default(),
        node.peer,
        node.roles.join(","),
        output::yes_or_dash(node.may_stop),
    ]
}

pub(super) async fn node(context: &CommandContext, command: NodeCommand) -> Result<(), CliError> {
    let command = match command {
        NodeCommand::Drain(args) if args.target.undo => NodeCommand::Undrain(args.target.node),
        NodeCommand::Cordon(args) if args.undo => NodeCommand::Uncordon(args.node),
        other => other,
    };
    let client = context.connect().await?;
    let request_id = RequestId::new().to_string();
    let mut cluster = client.cluster();
    let (node, reply, result) = match command {
        NodeCommand::List(_) => {
            let nodes: Vec<NodeView> = client.status().await?.nodes.into_iter().map(Into::into).collect();
            return match context.format {
                OutputFormat::Json => output::print_json(&nodes),
                OutputFormat::Table => output::print_line(node_table(nodes)),
            };
        }
        NodeCommand::Drain(args) => {
            let (reply, result) = departure::drain(&client, &args).await?;
            (args.target.node.node, reply, result)
        }
        NodeCommand::Undrain(NodeArgs { node, .. }) => {
            let request = DrainRequest { node: node.clone(), undo: true };
            (node, cluster.drain(request).await?.into_inner(), "accepts calls again")
        }
        NodeCommand::Cordon(UndoableArgs { node: NodeArgs { node, .. }, .. }) => {
            let request = CordonRequest { node: node.clone(), undo: false, request_id };
            (node, cluster.cordon(request).await?.into_inner(), "gets no calls until it is uncordoned")
        }
        NodeCommand::Uncordon(NodeArgs { node, .. }) => {
            let request = CordonRequest { node: node.clone(), undo: true, request_id };
            (node, cluster.cordon(request).await?.into_inner(), "gets calls again")
        }
        NodeCommand::Remove(args) => {
            let reply = departure::remove(&client, &args).await?;
            (args.node.node, reply, "was removed from the cluster")
        }
    };
    let ChangeReply { revision } = reply;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "node": node, "revision": revision })),
        OutputFormat::Table => output::print_line(format_args!("{node} {result}")),
    }
}

#[cfg(test)]
mod tests {
    use onrush_proto::v1;

    use super::*;

    fn status_of_three_nodes() -> v1::StatusReply {
        let node = |id, alive, draining| v1::Node {
            id,
            name: format!("node-{id}"),
            gateway: "127.0.0.1:8080".into(),
            peer: "127.0.0.1:7071".into(),
            alive,
            ready: true,
            draining,
            roles: "gateway,worker".into(),
            ..Default::default()
        };
        v1::StatusReply {
            cluster: "c".into(),
            leader: 1,
            nodes: vec![node(1, true, false), node(2, true, true), node(3, false, false)],
            ..Default::default()
        }
    }

    #[test]
    fn the_json_of_status_has_the_documented_fields() {
        let json = serde_json::to_value(StatusView::from(status_of_three_nodes())).unwrap();
        for field in ["cluster", "leader", "revision", "quorum", "nodes"] {
            assert!(json.get(field).is_some(), "{field}");
        }
        for field in ["id", "name", "gateway", "api", "peer", "alive", "voter", "leader", "draining"] {
            assert!(json["nodes"][0].get(field).is_some(), "{field}");
        }
        assert_eq!(json["leader"], 1);
    }

    #[test]
    fn the_table_shows_the_state_of_each_node() {
        let text = node_table(StatusView::from(status_of_three_nodes()).nodes);
        let states: Vec<_> = text.lines().skip(1).map(|line| line.split_whitespace().nth(2).unwrap()).collect();
        assert_eq!(states, ["ready", "draining", "dead"]);
    }
}
