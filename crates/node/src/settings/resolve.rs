//! Checks raw settings and collects every problem.

use std::{
    fmt::Display,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use onrush_process::confine::Isolation;
use onrush_trust::{GatewayCertificate, OidcIssuer, TrustError};
use onrush_types::{Label, Roles};

use super::{AccessSettings, RawSettings, Settings, SettingsProblem};

#[derive(Default)]
struct Problems(Vec<SettingsProblem>);

impl Problems {
    fn add(&mut self, setting: &'static str, why: impl Display) {
        self.0.push(SettingsProblem { setting, why: why.to_string() });
    }

    /// Unwraps a value, or adds its error.
    fn check<T, E: Display>(&mut self, setting: &'static str, value: Result<T, E>) -> Option<T> {
        value.map_err(|error| self.add(setting, error)).ok()
    }
}

impl RawSettings {
    /// Checks all settings and adds the defaults.
    ///
    /// # Errors
    /// Every problem, not only the first one.
    pub fn resolve(self) -> Result<Settings, Vec<SettingsProblem>> {
        let mut problems = Problems::default();
        let name = self.name.map(|name| name.parse::<Label>()).transpose();
        let name = problems.check("--name", name).flatten();
        let roles = self.roles.map(|roles| roles.parse::<Roles>()).transpose();
        let roles = problems.check("--roles", roles).flatten();
        let isolation = self.process_isolation.map(|level| level.parse::<Isolation>()).transpose();
        let isolation = problems.check("--process-isolation", isolation).flatten();
        let gateway = parse_address(self.gateway.as_deref().unwrap_or("0.0.0.0:8080"));
        let gateway = problems.check("--gateway", gateway);
        let api = parse_address(self.api.as_deref().unwrap_or("0.0.0.0:7070"));
        let api = problems.check("--api", api);
        let peer = parse_address(self.peer.as_deref().unwrap_or("0.0.0.0:7071"));
        let peer = problems.check("--peer", peer);
        let insecure = self.insecure == Some(true);
        let issuer = resolve_issuer(&mut problems, self.access, insecure);
        let gateway_certificate = resolve_certificate(&mut problems, self.tls_cert, self.tls_key, insecure);
        if self.data_dir.is_none() {
            problems.add("--data-dir", "is required: the directory for all data of this node");
        }
        let voters = self.voters.unwrap_or(3);
        if !matches!(voters, 1 | 3 | 5 | 7) {
            problems.add("--voters", format_args!("invalid value {voters}: expected 1, 3, 5 or 7"));
        }
        if insecure && self.join_token.is_some() {
            problems.add("--join-token", "a node with --insecure uses no tokens: omit one of the two");
        }
        for seed in self.seeds.iter().flatten().filter(|seed| !is_host_and_port(seed)) {
            problems.add("--seed", format_args!("invalid seed {seed:?}: expected HOST:PORT, such as 10.0.0.1:7071"));
        }
        problems.check("--advertise", self.advertise.as_deref().map_or(Ok(()), check_advertised_host));
        match (gateway, api, peer, self.data_dir) {
            (Some(gateway), Some(api), Some(peer), Some(data_dir)) if problems.0.is_empty() => Ok(Settings {
                name,
                data_dir,
                seeds: self.seeds.unwrap_or_default(),
                gateway,
                gateway_certificate,
                api,
                peer,
                advertise: self.advertise,
                voters,
                roles: roles.unwrap_or_default(),
                zone: self.zone,
                process_isolation: isolation.unwrap_or_default(),
                aws_keys: self.aws_keys,
                insecure,
                join_token: self.join_token,
                issuer,
                tune: self.tune.unwrap_or_default(),
            }),
            _ => Err(problems.0),
        }
    }
}

fn resolve_issuer(problems: &mut Problems, access: Option<AccessSettings>, insecure: bool) -> Option<Arc<OidcIssuer>> {
    let config = access?.oidc?;
    if insecure {
        problems.add("access.oidc", "a node with --insecure does not authenticate clients: omit one of the two");
    }
    let issuer = OidcIssuer::new(config);
    issuer.map_err(|TrustError { what, why }| problems.add(what, why)).ok()
}

fn resolve_certificate(
    problems: &mut Problems,
    chain: Option<PathBuf>,
    key: Option<PathBuf>,
    insecure: bool,
) -> Option<Arc<GatewayCertificate>> {
    match (&chain, &key) {
        (Some(_), None) => problems.add("--tls-key", "is required with --tls-cert: a file such as privkey.pem"),
        (None, Some(_)) => problems.add("--tls-cert", "is required with --tls-key: a file such as fullchain.pem"),
        (Some(_), Some(_)) | (None, None) => {}
    }
    let chain = chain?;
    let certificate = GatewayCertificate::open(chain.clone(), key?);
    let certificate = certificate.map_err(|TrustError { what, why }| problems.add(what, why)).ok()?;
    if !insecure && certificate.names().is_empty() {
        let why = "the certificate has no DNS name (subjectAltName), by which a private cluster would choose it";
        problems.add("--tls-cert", format_args!("{}: {why}", chain.display()));
    }
    Some(certificate)
}

/// Parses `IP:PORT`, `:PORT` for all addresses, or `localhost:PORT`.
pub(super) fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let full = match text.split_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}"),
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        Some(_) | None => text.to_owned(),
    };
    let expected = "expected IP:PORT, such as 0.0.0.0:7071 or 127.0.0.1:0";
    full.parse().map_err(|_| format!("invalid listen address {text:?}: {expected}"))
}

fn check_advertised_host(host: &str) -> Result<(), String> {
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    match host.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
            Err(format!("expected a host name or an IP address without a port, here {host:?}: --peer sets the port"))
        }
        None if !host.is_empty() && !host.contains('/') => Ok(()),
        Some(_) | None => Err(format!("invalid value {host:?}: expected a host name or an IP address")),
    }
}

fn is_host_and_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0))
}
