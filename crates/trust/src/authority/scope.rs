//! The names for which a new authority may sign (name constraints, RFC 5280, 4.2.1.10), so that its key cannot pose as
//! other sites to a client that trusts it. IP addresses are not constrained.

use std::collections::BTreeSet;

use rcgen::{GeneralSubtree, NameConstraints};
use rustls::pki_types::DnsName;

use super::{NODE_DOMAIN, host_of};

/// Top-level names that the public DNS does not delegate.
const PRIVATE_DOMAINS: [&str; 7] = [".internal", ".local", ".localdomain", ".lan", ".home.arpa", ".svc", ".test"];

/// `node1` stands for `node0` to `node63`. Each name adds its length to every handshake.
const NUMBERED_NAMES: usize = 64;

/// The names of a new cluster's nodes, as far as they are known when its authority is created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthorityScope {
    /// Any name, for the self-signed certificate of a node that belongs to no cluster yet.
    Unlimited,
    /// The names of the first node, and these.
    Limited {
        /// Addresses of nodes, as `HOST:PORT`.
        peers: Vec<String>,
        /// Domains, each with all names in it.
        domains: Vec<String>,
    },
}

impl Default for AuthorityScope {
    fn default() -> Self {
        Self::Limited { peers: Vec::new(), domains: Vec::new() }
    }
}

impl AuthorityScope {
    /// Parses a domain of an operator. `*.example.com` and `.example.com` mean `example.com`.
    ///
    /// # Errors
    /// The text is not a DNS name.
    pub fn parse_domain(text: &str) -> Result<String, String> {
        let domain = text.trim().trim_start_matches('*').trim_start_matches('.');
        dns_name(domain)
            .ok_or_else(|| format!("invalid name {text:?}: expected a host or a domain, such as example.com"))
    }

    pub(super) fn constraints(&self, first_peer: &str) -> Option<NameConstraints> {
        let Self::Limited { peers, domains } = self else { return None };
        let peers = std::iter::once(first_peer).chain(peers.iter().map(String::as_str));
        let hosts: Vec<_> = peers.filter_map(|peer| dns_name(host_of(peer))).collect();
        let mut domains: BTreeSet<_> = domains.iter().filter_map(|domain| dns_name(domain)).collect();
        domains.extend([NODE_DOMAIN.trim_start_matches('.'), "localhost"].map(str::to_owned));
        domains.extend(hosts.iter().filter_map(|host| private_domain(host)));

        let is_in_domain = |host: &String| domains.iter().any(|domain| host.ends_with(&format!(".{domain}")));
        let mut hosts: Vec<_> = hosts.into_iter().filter(|host| !is_in_domain(host)).collect();
        let numbered = hosts.iter().find_map(|host| numbered_names(host));
        hosts.extend(numbered.unwrap_or_default());
        let permitted: BTreeSet<_> = hosts.iter().chain(&domains).cloned().collect();

        // A constraint includes the names below it, and a host such as `app` or `dev` is also a top-level domain.
        let is_word = |host: &&String| host.bytes().all(|byte| byte.is_ascii_alphabetic()) && !domains.contains(*host);
        let excluded: BTreeSet<_> = hosts.iter().filter(is_word).map(|host| format!(".{host}")).collect();
        let excluded = excluded.into_iter().filter(|suffix| !permitted.iter().any(|name| name.ends_with(suffix)));
        let excluded_subtrees = excluded.map(GeneralSubtree::DnsName).collect();
        let permitted_subtrees = permitted.into_iter().map(GeneralSubtree::DnsName).collect();
        Some(NameConstraints { permitted_subtrees, excluded_subtrees })
    }
}

/// None for IP addresses and invalid names. An invalid constraint would make every certificate invalid.
fn dns_name(text: &str) -> Option<String> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    DnsName::try_from(name.as_str()).is_ok().then_some(name)
}

/// The domain of a host, if no site of the internet can be in it.
fn private_domain(host: &str) -> Option<String> {
    let (_, domain) = host.split_once('.')?;
    PRIVATE_DOMAINS.iter().any(|suffix| format!(".{domain}").ends_with(suffix)).then(|| domain.to_owned())
}

/// The same name with other numbers, if its first label ends with one.
fn numbered_names(host: &str) -> Option<Vec<String>> {
    let (label, domain) = host.split_at(host.find('.').unwrap_or(host.len()));
    let stem = label.trim_end_matches(|char: char| char.is_ascii_digit());
    let number = &label[stem.len()..];
    if stem.is_empty() || number.is_empty() {
        return None;
    }
    let width = if number.starts_with('0') { number.len() } else { 1 };
    Some((0..NUMBERED_NAMES).filter_map(|number| dns_name(&format!("{stem}{number:0width$}{domain}"))).collect())
}
