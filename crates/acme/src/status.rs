//! Which hosts get a certificate, and the state of each for operators. Pure.

use std::collections::BTreeSet;

use onrush_catalog::{Catalog, SECRETS_PER_NAMESPACE};
use onrush_trust::Vault;

use crate::{
    Config,
    records::{HostRecord, Records},
};

/// Each host has a secret, and so has the account.
const MAX_HOSTS: usize = SECRETS_PER_NAMESPACE - 1;

/// Divides the limited number of records among the hosts of routes.
#[derive(Default)]
pub(crate) struct HostPlan {
    /// Hosts that have a record, or for which one is free.
    pub(crate) wanted: BTreeSet<String>,
    /// Hosts whose records give way to hosts without one. Those that expire first come first.
    pub(crate) evicted: Vec<String>,
    /// Hosts for which no record can be freed.
    pub(crate) over_limit: BTreeSet<String>,
}

pub(crate) fn routed_hosts(catalog: &Catalog) -> BTreeSet<&str> {
    catalog.routes.values().filter_map(|route| route.spec.host.as_deref()).collect()
}

impl HostPlan {
    pub(crate) fn new(routed: &BTreeSet<&str>, records: &Records, config: &Config) -> Self {
        let covered: BTreeSet<_> = routed.iter().copied().filter(|host| config.exclusion(host).is_none()).collect();
        let (known, new): (Vec<&str>, Vec<&str>) = covered.iter().partition(|host| records.hosts.contains_key(**host));
        let (fitting, waiting) = new.split_at(new.len().min(MAX_HOSTS.saturating_sub(records.hosts.len())));

        let mut unused: Vec<_> = records.hosts.values().filter(|record| !covered.contains(&*record.host)).collect();
        unused.sort_by_key(|record| record.issued.as_ref().map(|issued| issued.not_after_ms));
        Self {
            wanted: known.iter().chain(fitting).map(|host| (*host).to_owned()).collect(),
            evicted: unused.iter().take(waiting.len()).map(|record| record.host.clone()).collect(),
            over_limit: waiting.iter().skip(unused.len()).map(|host| (*host).to_owned()).collect(),
        }
    }
}

/// The state of a host's certificate, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateStatus {
    /// The host of a route.
    pub host: String,
    /// `valid`, `ordering`, `failing`, `expired`, `waiting` (too many hosts) or `excluded` (no order is tried).
    pub state: &'static str,
    /// In milliseconds since the epoch; none before the first certificate.
    pub expires_ms: Option<u64>,
    /// Why the last order has failed, or why none is made; otherwise empty.
    pub error: String,
    /// When the next order starts after a failure.
    pub retry_ms: Option<u64>,
}

impl HostRecord {
    fn status(&self, now_ms: u64) -> CertificateStatus {
        let expires_ms = self.issued.as_ref().map(|issued| issued.not_after_ms);
        let state = match (expires_ms, &self.failure) {
            (Some(expires_ms), _) if expires_ms <= now_ms => "expired",
            (_, Some(_)) => "failing",
            (Some(_), None) => "valid",
            (None, None) => "ordering",
        };
        let retry_ms = self.failure.as_ref().map(|failure| failure.retry_ms);
        let error = self.failure.as_ref().map(|failure| failure.why.clone()).unwrap_or_default();
        CertificateStatus { host: self.host.clone(), state, expires_ms, error, retry_ms }
    }
}

/// The state of all hosts of routes, by name. If `config` is not enabled, only of those that still have a record.
pub fn read_certificates(catalog: &Catalog, vault: &Vault, config: &Config, now_ms: u64) -> Vec<CertificateStatus> {
    let Some(mut records) = Records::read(catalog, vault) else { return Vec::new() };
    // After a return to the previous authority, no order is due that would clear the other one's failure.
    for record in records.hosts.values_mut().filter(|_| config.enabled) {
        record.failure.take_if(|failure| failure.directory != config.directory);
    }
    describe_hosts(&routed_hosts(catalog), &records, config, now_ms)
}

fn describe_hosts(routed: &BTreeSet<&str>, records: &Records, config: &Config, now_ms: u64) -> Vec<CertificateStatus> {
    if !config.enabled {
        return routed.iter().filter_map(|host| Some(records.hosts.get(*host)?.status(now_ms))).collect();
    }
    let plan = HostPlan::new(routed, records, config);
    let describe = |host: &str| {
        let new = HostRecord { host: host.to_owned(), ..HostRecord::default() };
        let status = records.hosts.get(host).unwrap_or(&new).status(now_ms);
        match config.exclusion(host) {
            Some(reason) => CertificateStatus { state: "excluded", error: reason.to_owned(), retry_ms: None, ..status },
            None if plan.over_limit.contains(host) => {
                let error =
                    format!("{MAX_HOSTS} other hosts have certificates, which is the limit: remove their routes");
                CertificateStatus { state: "waiting", error, ..status }
            }
            None => status,
        }
    };
    routed.iter().copied().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::IssuedCertificate;

    /// As many previews as fit. Those with higher numbers expire earlier.
    fn full_records() -> Records {
        let record = |number: usize| {
            let issued = IssuedCertificate {
                directory: String::new(),
                chain: String::new(),
                key: String::new(),
                not_before_ms: 0,
                not_after_ms: 10_000 - number as u64,
                obtained_ms: None,
            };
            let host = format!("pr-{number}.test");
            (host.clone(), HostRecord { host, issued: Some(issued), ..HostRecord::default() })
        };
        Records { account: None, hosts: (1..=MAX_HOSTS).map(record).collect() }
    }

    #[test]
    fn unused_certificates_give_way_only_as_needed() {
        let mut records = full_records();
        let routed = ["shop.test", "pr-255.test"].into();
        let plan = HostPlan::new(&routed, &records, &Config::default());
        assert_eq!((plan.evicted, plan.wanted.len(), plan.over_limit.len()), (vec!["pr-254.test".to_owned()], 1, 0));

        records.hosts.remove("pr-254.test");
        let plan = HostPlan::new(&routed, &records, &Config::default());
        assert!(plan.evicted.is_empty() && plan.wanted.contains("shop.test"));
    }

    #[test]
    fn every_host_has_a_state_and_a_reason() {
        let records = full_records();
        let previews = records.hosts.keys().map(String::as_str).filter(|host| *host != "pr-9.test");
        let routed = previews.chain(["*.a.test", "a.test", "b.test", "c.example", "localhost"]).collect();
        let config = Config { enabled: true, domains: vec!["test".to_owned()], ..Config::default() };
        let states = describe_hosts(&routed, &records, &config, 0);
        let expected = [
            ("excluded", "wildcard"),
            ("ordering", ""),
            ("waiting", "the limit"),
            ("excluded", "outside of the domains"),
            ("excluded", "public DNS names"),
            ("valid", ""),
        ];
        for (status, (state, reason)) in states.iter().zip(expected) {
            assert!(status.state == state && status.error.contains(reason), "{status:?}");
        }
        assert_eq!(describe_hosts(&routed, &records, &Config::default(), 0).len(), MAX_HOSTS - 1);
    }
}
