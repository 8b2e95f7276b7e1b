//! Settings of automatic certificates: `[tune.acme]`.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use onrush_egress::ProxyUrl;
use onrush_types::route_host_problem;
use serde::{Deserialize, Serialize};

/// Settings of automatic certificates. Give all nodes the same ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Whether the hosts of routes get [certificates](docs/operate/domains.md). Setting it accepts the authority's
    /// terms of service.
    pub enabled: bool,
    /// The URL of the authority's ACME directory.
    pub directory: String,
    /// An email address for the account.
    pub contact: Option<String>,
    /// Only these domains and the hosts below them get certificates. Empty: all hosts of routes.
    pub domains: Vec<String>,
    /// The address on which gateways answer challenges and redirect to HTTPS. Authorities connect to port 80.
    pub http: SocketAddr,
    /// The port in those redirects. 0: the gateway's port.
    pub https_port: u16,
    /// A PEM file with further authorities that are trusted for `directory`.
    pub authorities: Option<PathBuf>,
    /// An HTTP [proxy](docs/operate/production.md#network) for requests to the authority, such as `http://proxy:3128`.
    pub proxy: Option<ProxyUrl>,
    /// Backoff after a failed order; doubles with each failure, up to 6 hours.
    #[serde(with = "humantime_serde")]
    pub backoff: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            enabled: false,
            directory: "https://acme-v02.api.letsencrypt.org/directory".to_owned(),
            contact: None,
            domains: Vec::new(),
            http: (Ipv4Addr::UNSPECIFIED, 80).into(),
            https_port: 0,
            authorities: None,
            proxy: None,
            // Let's Encrypt permits 5 failed validations of a host per hour.
            backoff: Duration::from_secs(150),
        }
    }
}

impl Config {
    /// Validates the settings. Each message starts with the name of a setting.
    pub fn problems(&self) -> Vec<String> {
        let is_url = self.directory.parse::<http::Uri>().is_ok_and(|uri| uri.scheme_str() == Some("https"));
        let is_domain = |domain: &String| route_host_problem(domain).is_none() && !domain.starts_with('*');
        let is_address = |contact: &String| contact.contains('@') && !contact.contains([':', ' ', ',']);
        let rules = [
            (is_url, "directory: must be an https URL"),
            (
                self.contact.as_ref().is_none_or(is_address),
                "contact: must be one email address, such as ops@example.com",
            ),
            (self.domains.iter().all(is_domain), "domains: must be names in lower case, such as example.com"),
            (!self.backoff.is_zero(), "backoff: must be above 0"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned()).collect()
    }

    /// Whether a route's host gets a certificate. HTTP-01 cannot prove a wildcard, and no authority certifies
    /// `localhost` or, without being asked for that, an address.
    pub(crate) fn covers(&self, host: &str) -> bool {
        let is_public_name = host.contains('.')
            && !host.starts_with('*')
            && !host.ends_with(".localhost")
            && host.parse::<Ipv4Addr>().is_err();
        let is_below =
            |domain: &String| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        is_public_name && (self.domains.is_empty() || self.domains.iter().any(is_below))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_names_within_the_domains_are_covered() {
        let all = Config::default();
        let hosts = ["shop.example", "*.shop.example", "localhost", "a.localhost", "10.0.0.1"];
        assert_eq!(hosts.map(|host| all.covers(host)), [true, false, false, false, false]);

        let some = Config { domains: vec!["shop.example".to_owned()], ..all };
        let hosts = ["shop.example", "www.shop.example", "myshop.example"];
        assert_eq!(hosts.map(|host| some.covers(host)), [true, true, false]);
    }
}
