//! Whether the cluster is well, as its nodes report it.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use futures::future::join_all;
use http::{Request, header::DATE};
use onrush_api::views::{CertificateView, NodeView, StatusView};
use onrush_proto::v1::DescribeHeldRequest;
use onrush_types::STALL_WARNING;
use reqwest::Body;
use tokio::time::timeout;

use super::{Finding, limits};
use crate::{
    client::{ApiClient, ConnectionOptions},
    commands::async_calls::describe_held,
    error::CliError,
    output::{format_count, join_names},
};

/// How long a node may take to answer.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// Larger differences of clocks hinder the exchange of certificates.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);

/// A voter under load is usually some log entries behind.
const MAX_LAG: u64 = 5_000;

const MIN_DISK_BYTES: f64 = 1e9;

const MIN_CERTIFICATE_SECONDS: f64 = 7.0 * 86_400.0;

/// What a node reports about itself.
#[derive(Debug, Default)]
struct NodeReport {
    name: String,
    /// How much its clock differs from that of this machine. Precise to a second.
    clock_difference: Option<Duration>,
    free_disk: Option<f64>,
    /// Only of nodes that cannot renew an expired certificate.
    certificate_seconds: Option<f64>,
    /// In Prometheus' text format.
    metrics: String,
}

pub(super) async fn check(connection: &ConnectionOptions) -> Vec<Finding> {
    let status = async { connection.connect().await?.status().await.map_err(CliError::from) }.await;
    let status = match status.map_err(|error| connection.explain(error)) {
        Ok(status) => StatusView::from(status),
        // A machine without a node can be as it should.
        Err(error) if connection.is_default() => {
            return vec![Finding::note("cluster", "not checked", error.message())];
        }
        Err(error) => return vec![Finding::wrong("cluster", "no answer", error.message())],
    };
    let mut findings = check_status(&status);
    if status.groups.iter().any(|group| group.name == "calls" && group.quorum) {
        findings.extend(check_held_work(connection).await);
        findings.extend(super::triggers::check(connection).await);
    }
    let reports = status.nodes.iter().filter(|node| node.alive).map(|node| read_report(connection, node));
    let mut reached = Vec::new();
    for (node, report) in status.nodes.iter().filter(|node| node.alive).zip(join_all(reports).await) {
        match report {
            Ok(report) => reached.push(report),
            Err(why) => {
                let remedy = "Check the network between this machine and the node";
                findings.push(Finding::note(&node.name, format!("its API does not answer: {why}"), remedy));
            }
        }
    }
    findings.extend(check_reports(&reached));
    findings.extend(limits::check_tokens(connection, reached.first().map_or("", |report| &report.metrics)).await);
    findings
}

fn check_status(status: &StatusView) -> Vec<Finding> {
    let quorum = if status.quorum {
        Finding::ok("quorum", "changes are possible")
    } else {
        let remedy = "Start the voters that are down. If they are lost for good, see docs/operate/backup.md";
        let lacking = status.groups.iter().filter(|group| !group.quorum).map(|group| group.name.clone());
        let found = match lacking.collect::<Vec<_>>().as_slice() {
            [] => "no majority of the voters answers: deploys fail, calls go on".to_owned(),
            groups => format!("no majority of the voters answers for {}: synchronous calls go on", join_names(groups)),
        };
        Finding::wrong("quorum", found, remedy)
    };
    let versions: BTreeSet<_> = status.nodes.iter().filter(|node| node.alive).map(|node| &node.version).collect();
    let versions: Vec<_> = versions.into_iter().cloned().collect();
    let version = match versions.as_slice() {
        [_, _, ..] => Finding::note("versions", join_names(&versions), "Finish the upgrade: docs/operate/upgrade.md"),
        _ => Finding::ok("versions", join_names(&versions)),
    };
    let mut findings = vec![quorum, version];
    findings.extend(check_data(status));
    findings.extend(status.certificates.iter().filter_map(check_certificate));
    for warning in &status.warnings {
        let (found, remedy) = warning.split_once(". ").unwrap_or((warning, "See docs/operate/nodes.md"));
        findings.push(match found.strip_prefix(STALL_WARNING) {
            Some(found) => Finding::wrong("stalled", found, remedy),
            None => Finding::note("cluster", found, remedy),
        });
    }
    // Ephemeral nodes come and go by themselves.
    let nodes: Vec<_> = status.nodes.iter().filter(|node| node.state() == "ready" || !node.is_ephemeral()).collect();
    let ready = nodes.iter().filter(|node| node.state() == "ready").count();
    if ready == nodes.len() {
        findings.push(Finding::ok("nodes", format!("{ready} ready")));
    }
    for node in nodes.into_iter().filter(|node| node.state() != "ready") {
        let NodeView { name, .. } = node;
        findings.push(match node.state() {
            "dead" => {
                let remedy = format!("Start it. If it will not return: onrush node remove {name}");
                Finding::wrong(name, "dead", remedy)
            }
            "draining" => {
                Finding::note(name, "draining", format!("It accepts calls again after: onrush node undrain {name}"))
            }
            "cordoned" => {
                Finding::note(name, "cordoned", format!("It gets calls again after: onrush node uncordon {name}"))
            }
            state => Finding::note(name, state, "Its log and /readyz of its API say what it waits for"),
        });
    }
    findings
}

fn check_certificate(certificate: &CertificateView) -> Option<Finding> {
    let found = format!("{}: {}", certificate.host, certificate.error.as_ref()?);
    Some(Finding::wrong("certificate", found, "`onrush cluster status` shows its expiry and the next try"))
}

/// Work from a backup that was never released. Nothing is reported if the token may not ask.
async fn check_held_work(connection: &ConnectionOptions) -> Option<Finding> {
    let held = connection.connect().await.ok()?.calls().describe_held(DescribeHeldRequest {}).await.ok()?;
    let held = held.into_inner();
    (held.calls + held.runs + held.triggers > 0).then(|| {
        let found = format!("{} from a backup are held", describe_held(&held));
        Finding::note("restore", found, "Once the old cluster has stopped: onrush queue release")
    })
}

/// The groups, the copies of objects, and the nodes that they depend on.
fn check_data(status: &StatusView) -> Vec<Finding> {
    let mut findings = Vec::new();
    let name_of = |id: u64| status.nodes.iter().find(|node| node.id == id).map(|node| node.name.clone());
    for group in status.groups.iter().filter(|group| group.quorum) {
        let leader = group.leader.and_then(name_of).unwrap_or_else(|| "an unknown node".to_owned());
        let found = format!("led by {leader}, {}, lag {}", format_count(group.voters.len(), "voter"), group.lag);
        findings.push(if group.lag > MAX_LAG {
            Finding::note(&group.name, found, "A voter is catching up, or its disk is slow")
        } else {
            Finding::ok(&group.name, found)
        });
    }
    findings.extend(status.objects_missing_copies.map(|missing| match missing {
        0 => Finding::ok("copies", "complete"),
        _ if status.objects_lost > Some(0) => Finding::wrong(
            "copies",
            format!("{} objects or artifacts have none on any running node", status.objects_lost.unwrap_or_default()),
            "Start the nodes that are down. If their disks are gone, upload or deploy these again, or delete them",
        ),
        _ => Finding::wrong(
            "copies",
            format!("{missing} objects or artifacts have too few"),
            "Start or remove the nodes that are down. If the number does not fall, check the disks",
        ),
    }));
    for node in status.nodes.iter().filter(|node| node.alive) {
        if status.nodes.len() > 1 && status.quorum && !node.stop_blockers.is_empty() {
            let found = format!("may not be stopped: {}", node.stop_blockers.join("; "));
            findings.push(Finding::note(
                &node.name,
                found,
                format!("Before you stop it: onrush node drain {}", node.name),
            ));
        }
        if let Some(deviation) = node.clock_deviation() {
            findings.push(Finding::wrong(
                &node.name,
                format!("its clock is {deviation}"),
                "Set it, and keep it by NTP",
            ));
        }
    }
    findings
}

fn check_reports(reports: &[NodeReport]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let differences = reports.iter().filter_map(|report| Some((report.clock_difference?, &report.name)));
    if let Some((difference, name)) = differences.max() {
        let found = format!("differ by up to {} s from the one here", difference.as_secs());
        findings.push(if difference > MAX_CLOCK_DIFFERENCE {
            Finding::wrong("clocks", found, format!("Set the clock of {name} or of this machine, and keep it by NTP"))
        } else {
            Finding::ok("clocks", found)
        });
    }
    findings.extend(limits::check_quotas(reports.iter().map(|report| report.metrics.as_str())));
    for NodeReport { name, free_disk, certificate_seconds, metrics, .. } in reports {
        findings.extend(limits::check_node(name, metrics));
        if let Some(free) = free_disk.filter(|free| *free < MIN_DISK_BYTES) {
            let found = format!("{:.0} MB of disk space left", free / 1e6);
            findings.push(Finding::wrong(
                name,
                found,
                "Make room: soon it accepts no artifacts, and finally no changes",
            ));
        }
        if let Some(seconds) = certificate_seconds.filter(|seconds| *seconds < MIN_CERTIFICATE_SECONDS) {
            let found = format!("its certificate expires in {:.0} hours", seconds / 3_600.0);
            findings.push(Finding::wrong(name, found, "The node cannot renew it: its log says why"));
        }
    }
    findings
}

/// A node's metrics, and its time when it sent them.
pub(super) async fn fetch_metrics(client: &ApiClient) -> Result<(Option<SystemTime>, String), CliError> {
    let request = Request::builder().uri("/metrics").body(Body::default());
    let response = client.send(request.map_err(|error| CliError::internal(error.to_string()))?).await?;
    let date = response.headers().get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
    let text = response.text().await.map_err(|error| CliError::internal(error.to_string()))?;
    Ok((date, text))
}

async fn read_report(connection: &ConnectionOptions, node: &NodeView) -> Result<NodeReport, String> {
    let Some(address) = &node.api else { return Err("its address is not known yet".to_owned()) };
    let request = async { fetch_metrics(&connection.with_api(address).connect().await?).await };
    let (date, metrics) = match timeout(NODE_TIMEOUT, request).await {
        Ok(answer) => answer.map_err(|error| error.message().to_owned())?,
        Err(_) => return Err(format!("no answer within {NODE_TIMEOUT:?}")),
    };
    let now = SystemTime::now();
    Ok(NodeReport {
        name: node.name.clone(),
        clock_difference: date.map(|date| now.duration_since(date).unwrap_or_else(|error| error.duration())),
        free_disk: read_metric(&metrics, "onrush_node_free_disk_bytes"),
        certificate_seconds: read_metric(&metrics, "onrush_node_certificate_remaining_seconds"),
        metrics,
    })
}

/// The value of a metric without labels.
pub(super) fn read_metric(metrics: &str, name: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use onrush_proto::v1;

    use super::*;

    fn status(nodes: Vec<v1::Node>, quorum: bool) -> StatusView {
        v1::StatusReply { quorum, nodes, ..Default::default() }.into()
    }

    fn node(name: &str, alive: bool, version: &str) -> v1::Node {
        v1::Node { name: name.to_owned(), alive, ready: alive, version: version.to_owned(), ..Default::default() }
    }

    fn lines(findings: &[Finding]) -> Vec<String> {
        findings.iter().map(Finding::to_line).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_remedies() {
        let findings = check_status(&status(vec![node("n1", true, "0.1.0"), node("n2", true, "0.1.0")], true));
        let expected = [
            "ok    quorum          changes are possible",
            "ok    versions        0.1.0",
            "ok    nodes           2 ready",
        ];
        assert_eq!(lines(&findings), expected);
    }

    #[test]
    fn dead_nodes_and_other_versions_are_found() {
        let nodes = vec![node("n1", true, "0.1.0"), node("n2", true, "0.2.0"), node("n3", false, "0.1.0")];
        let lines = lines(&check_status(&status(nodes, false)));
        assert!(lines[0].starts_with("wrong quorum"), "{lines:?}");
        assert!(lines[1].starts_with("note  versions        0.1.0, 0.2.0"), "{lines:?}");
        assert!(lines[2].starts_with("wrong n3") && lines[2].ends_with("onrush node remove n3"), "{lines:?}");
    }

    #[test]
    fn groups_copies_and_needed_nodes_are_found() {
        let needed =
            v1::Node { id: 1, stop_blockers: vec!["keys: only voter".to_owned()], ..node("n1", true, "0.1.0") };
        let ahead = v1::Node { id: 2, clock_offset_ms: Some(7_199_900), ..node("n2", true, "0.1.0") };
        let keys = v1::Group { name: "keys".to_owned(), leader: 1, voters: vec![1], quorum: true, lag: 0 };
        let mut status =
            v1::StatusReply { quorum: true, nodes: vec![needed, ahead], groups: vec![keys], ..Default::default() };
        status.objects_missing_copies = Some(4);
        let found = lines(&check_data(&status.clone().into()));
        assert_eq!(found[0], "ok    keys            led by n1, 1 voter, lag 0");
        assert!(found[1].starts_with("wrong copies          4 objects"), "{found:?}");
        assert!(found[2].contains("may not be stopped: keys: only voter"), "{found:?}");
        assert!(found[3].starts_with("wrong n2              its clock is 2h ahead"), "{found:?}");

        status.quorum = false;
        status.groups[0].quorum = false;
        assert!(lines(&check_status(&status.into()))[0].contains("answers for keys"));
    }

    #[test]
    fn clocks_disks_and_certificates_are_checked() {
        let metrics = "# HELP a b\nonrush_node_free_disk_bytes 5000000\nonrush_node_free_disk_bytes_x 1\n";
        let report = NodeReport {
            name: "n1".to_owned(),
            clock_difference: Some(Duration::from_secs(90)),
            free_disk: read_metric(metrics, "onrush_node_free_disk_bytes"),
            certificate_seconds: Some(7_200.0),
            metrics: String::new(),
        };
        let lines = lines(&check_reports(&[report, NodeReport::default()]));
        assert_eq!(lines.len(), 3, "{lines:?}");
        assert!(lines[0].starts_with("wrong clocks") && lines[0].contains("90 s"), "{lines:?}");
        assert!(lines[1].contains("5 MB of disk space left"), "{lines:?}");
        assert!(lines[2].contains("expires in 2 hours"), "{lines:?}");
    }
}
