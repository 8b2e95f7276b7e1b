//! What is about to run out: inodes, open files, quotas and tokens.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use onrush_proto::v1::{ListTokensRequest, Token};
use onrush_system::Inodes;
use tokio::time::timeout;

use super::{
    Finding, FindingState,
    cluster::{fetch_metrics, read_metric},
};
use crate::client::{ApiClient, ConnectionOptions};

/// From this used part on, a limit is mentioned.
const WARNING_RATIO: f64 = 0.8;

/// From this used part on, a quota refuses writes or is about to.
const FULL_RATIO: f64 = 0.98;

const METRICS_TIMEOUT: Duration = Duration::from_secs(2);

const DAY_MS: u64 = 24 * 3_600 * 1_000;

const TOKEN_WARNING_DAYS: u64 = 14;

const RENEW_TOKEN: &str = "Create another one with `onrush token create`, and revoke this one once it is replaced";

pub(super) fn check_inodes(check: &str, inodes: Inodes) -> Finding {
    let found = format!("{} of {} inodes free", inodes.free, inodes.total);
    let remedy = "Delete objects or functions, or enlarge the disk: each object takes one inode";
    if inodes.spare() == 0 {
        Finding::wrong(check, format!("{found}: uploads are refused"), remedy)
    } else if (inodes.free as f64) < (1.0 - WARNING_RATIO) * inodes.total as f64 {
        Finding::note(check, found, remedy)
    } else {
        Finding::ok(check, found)
    }
}

/// The limits of one node that are almost reached, from its metrics.
pub(super) fn check_node(name: &str, metrics: &str) -> Vec<Finding> {
    let read = |metric| read_metric(metrics, metric);
    let mut findings = Vec::new();
    if read("onrush_node_disk_low") == Some(1.0) {
        let remedy = "Delete keys, objects or functions, or enlarge the disk";
        findings.push(Finding::wrong(name, "its disk has no space for the stores to grow", remedy));
    }
    if let Some((free, total)) = read("onrush_node_free_disk_inodes").zip(read("onrush_node_disk_inodes")) {
        findings.push(check_inodes(name, Inodes { free: free as u64, total: total as u64 }));
    }
    if let Some((open, limit)) = read("process_open_fds").zip(read("process_max_fds"))
        && open > WARNING_RATIO * limit
    {
        let remedy = "Raise the limit (LimitNOFILE= of the service, or ulimit -n)";
        findings.push(Finding::wrong(name, format!("{open} of {limit} files are open"), remedy));
    }
    findings.retain(|finding| finding.state != FindingState::Ok);
    findings
}

/// The quotas that are almost used up, from the metrics of all nodes.
pub(super) fn check_quotas<'a>(metrics: impl Iterator<Item = &'a str>) -> Vec<Finding> {
    let mut fullest = BTreeMap::<&str, f64>::new();
    for line in metrics.flat_map(str::lines) {
        let Some(series) = line.strip_prefix("onrush_node_quota_used_ratio{setting=\"") else { continue };
        let Some((setting, used)) = series.split_once("\"} ") else { continue };
        let known = fullest.entry(setting).or_default();
        *known = known.max(used.trim().parse().unwrap_or_default());
    }

    let findings = fullest.into_iter().filter(|(_, used)| *used >= WARNING_RATIO).map(|(setting, used)| {
        let (section, key) = setting.split_once('.').unwrap_or_default();
        let found = format!("{:.0} % of [tune.{section}] {key} is used", (used * 100.0).floor());
        let remedy = match key.contains("namespace") {
            true => "Delete data, or raise the setting on all nodes. The log of a voter names the namespace",
            false => "Delete data, or raise the setting on all nodes",
        };
        if used >= FULL_RATIO { Finding::wrong("quota", found, remedy) } else { Finding::note("quota", found, remedy) }
    });
    findings.collect()
}

/// Names the tokens that expire soon. A caller who may not list them learns from `metrics` that there is one.
pub(super) async fn check_tokens(connection: &ConnectionOptions, metrics: &str) -> Vec<Finding> {
    let listed = async { connection.connect().await.ok()?.tokens().list(ListTokensRequest {}).await.ok() };
    if let Some(listed) = listed.await {
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() * 1_000;
        return listed.into_inner().tokens.iter().filter_map(|token| check_token(token, now_ms)).collect();
    }

    check_next_expiry(metrics).into_iter().collect()
}

fn check_next_expiry(metrics: &str) -> Option<Finding> {
    let days = read_metric(metrics, "onrush_cluster_token_remaining_seconds").map(|seconds| seconds / 86_400.0);
    let soon = days.filter(|days| *days < TOKEN_WARNING_DAYS as f64);
    let remedy = "`onrush token list` names it, with an admin token";
    soon.map(|days| Finding::note("token", format!("one expires in {days:.1} days"), remedy))
}

/// Warnings of quotas and tokens for `cluster status`, as far as the node of `client` knows them. Without its metrics,
/// there are none.
pub(in crate::commands) async fn find_limit_warnings(client: &ApiClient) -> Vec<String> {
    let Ok(Ok((_, metrics))) = timeout(METRICS_TIMEOUT, fetch_metrics(client)).await else { return Vec::new() };
    let findings = check_quotas([metrics.as_str()].into_iter()).into_iter().chain(check_next_expiry(&metrics));
    let describe = |Finding { check, found, remedy, .. }| format!("{check}: {found}. {}", remedy.unwrap_or_default());
    findings.map(describe).collect()
}

/// A token that was created for a day or less is meant to expire.
fn check_token(token: &Token, now_ms: u64) -> Option<Finding> {
    let remaining_ms = token.expires_ms.checked_sub(now_ms)?;
    let is_lasting = token.expires_ms.saturating_sub(token.created_ms) > DAY_MS;
    let found = format!("{} expires in {:.1} days", token.name, remaining_ms as f64 / DAY_MS as f64);
    (is_lasting && remaining_ms < TOKEN_WARNING_DAYS * DAY_MS).then(|| Finding::note("token", found, RENEW_TOKEN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inodes_are_noted_before_they_refuse_uploads() {
        let state = |free| check_inodes("inodes", Inodes { free, total: 1_000_000 }).state;
        assert_eq!([500_000, 100_000, 8_000].map(state), [FindingState::Ok, FindingState::Note, FindingState::Wrong]);
    }

    #[test]
    fn a_node_is_mentioned_only_at_its_limits() {
        let metrics = |low, inodes, files| {
            format!(
                "onrush_node_disk_low {low}\nonrush_node_free_disk_inodes {inodes}\nonrush_node_disk_inodes 300\n\
                 process_open_fds {files}\nprocess_max_fds 1000\n"
            )
        };
        assert!(check_node("n1", &metrics(0, 200, 100)).is_empty() && check_node("older", "").is_empty());
        assert_eq!(check_node("n1", &metrics(1, 20, 900)).len(), 3);
    }

    #[test]
    fn each_quota_is_reported_once_by_its_fullest_node() {
        let line = |setting, used| format!("onrush_node_quota_used_ratio{{setting=\"{setting}\"}} {used}\n");
        let first = line("stores.total-bytes", 0.998) + &line("objects.max-total", 0.5);
        let second = line("stores.total-bytes", 0.0) + &line("calls.namespace-bytes", 0.85);
        let found: Vec<_> = check_quotas([&*first, &*second].into_iter()).iter().map(Finding::to_line).collect();
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("note  quota           85 % of [tune.calls] namespace-bytes"), "{found:?}");
        assert!(found[1].starts_with("wrong quota           99 % of [tune.stores] total-bytes"), "{found:?}");
    }

    #[test]
    fn a_token_is_named_in_its_last_two_weeks() {
        let on_day = |day: u64, life_days: u64| {
            let token = Token { name: "ci".to_owned(), expires_ms: life_days * DAY_MS, ..Token::default() };
            check_token(&token, day * DAY_MS).map(|finding| finding.found)
        };
        assert_eq!(on_day(89, 90).unwrap(), "ci expires in 1.0 days");
        assert_eq!([on_day(70, 90), on_day(91, 90), on_day(0, 1)], [None, None, None]);
    }
}
