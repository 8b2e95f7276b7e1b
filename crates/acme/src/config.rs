//! Settings of automatic certificates: `[tune.acme]`.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use instant_acme::ExternalAccountKey;
use onrush_egress::ProxyUrl;
use onrush_types::{Digest, route_host_problem};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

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
    /// The key id of an external account binding, for authorities that require one. Needs `eab-key-file`.
    pub eab_key_id: Option<String>,
    /// A file with the HMAC key of that binding, in base64url as authorities issue it.
    pub eab_key_file: Option<PathBuf>,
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
            eab_key_id: None,
            eab_key_file: None,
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
        let problems = rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned());
        problems.chain(self.external_account().err()).collect()
    }

    /// Reads the key of the external account binding (RFC 8555, 7.3.4), if there is one.
    pub(crate) fn external_account(&self) -> Result<Option<ExternalAccountKey>, String> {
        let (id, file) = match (&self.eab_key_id, &self.eab_key_file) {
            (None, None) => return Ok(None),
            (Some(id), Some(file)) => (id, file),
            (Some(_), None) => return Err("eab-key-id: needs eab-key-file".to_owned()),
            (None, Some(_)) => return Err("eab-key-file: needs eab-key-id".to_owned()),
        };
        let text = std::fs::read_to_string(file)
            .map_err(|error| format!("eab-key-file: cannot read {}: {error}", file.display()))?;
        let text = text.trim_start_matches('\u{feff}').trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        let key = URL_SAFE_NO_PAD.decode(text).ok().filter(|key| !key.is_empty());
        let key =
            key.ok_or_else(|| format!("eab-key-file: {} must contain only the key, in base64url", file.display()))?;
        Ok(Some(ExternalAccountKey::new(id.trim().to_owned(), &key)))
    }

    /// A digest of the settings and files with which the authority is reached. It leaves out those that may differ
    /// between nodes, so that a new leader keeps the backoff.
    pub(crate) fn fingerprint(&self) -> String {
        let values = (&self.directory, &self.contact, &self.eab_key_id, &self.proxy);
        let mut hasher = Sha256::new_with_prefix(serde_json::to_vec(&values).unwrap_or_default());
        for file in [&self.eab_key_file, &self.authorities].into_iter().flatten() {
            hasher.update(std::fs::read(file).unwrap_or_default());
        }
        Digest(hasher.finalize().into()).to_string()
    }

    /// Why a route's host gets no certificate; none if it does.
    pub(crate) fn exclusion(&self, host: &str) -> Option<&'static str> {
        let is_below =
            |domain: &String| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        if host.starts_with('*') {
            Some("HTTP challenges cannot prove a wildcard: give each host its own route, or set tls-cert")
        } else if !host.contains('.') || host.ends_with(".localhost") || host.parse::<Ipv4Addr>().is_ok() {
            Some("authorities certify only public DNS names: use one, or set tls-cert")
        } else if !self.domains.is_empty() && !self.domains.iter().any(is_below) {
            Some("the host is outside of the domains in [tune.acme]: add its domain there")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_names_within_the_domains_are_covered() {
        let all = Config::default();
        let hosts = ["shop.example", "*.shop.example", "localhost", "a.localhost", "10.0.0.1"];
        assert_eq!(hosts.map(|host| all.exclusion(host).is_none()), [true, false, false, false, false]);

        let some = Config { domains: vec!["shop.example".to_owned()], ..all };
        let hosts = ["shop.example", "www.shop.example", "myshop.example"];
        assert_eq!(hosts.map(|host| some.exclusion(host).is_none()), [true, true, false]);
    }

    #[test]
    fn an_external_account_needs_its_id_and_a_readable_key() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let problems = |id: Option<&str>, key: &str| {
            std::fs::write(file.path(), key).unwrap();
            let eab_key_file = Some(file.path().to_owned());
            Config { eab_key_id: id.map(str::to_owned), eab_key_file, ..Config::default() }.problems().concat()
        };
        assert_eq!(problems(Some("id"), "\u{feff}a2V5+/8=\r\n"), "");
        assert_eq!(problems(None, "a2V5"), "eab-key-file: needs eab-key-id");
        assert!(problems(Some("id"), "key: a2V5").contains("in base64url"));
    }

    #[test]
    fn the_fingerprint_follows_the_key_but_not_the_address_of_the_node() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = Config { eab_key_file: Some(file.path().to_owned()), ..Config::default() };
        let before = config.fingerprint();
        assert_eq!(Config { http: (Ipv4Addr::LOCALHOST, 1).into(), ..config.clone() }.fingerprint(), before);
        assert_ne!(Config { eab_key_id: Some("id".to_owned()), ..config.clone() }.fingerprint(), before);
        std::fs::write(file.path(), "a2V5").unwrap();
        assert_ne!(config.fingerprint(), before);
    }
}
