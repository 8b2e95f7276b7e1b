//! Checks raw settings and collects every problem.

use std::{
    net::{IpAddr, SocketAddr},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use onrush_gossip::check_zone;
use onrush_sandbox::Isolation;
use onrush_types::{Label, Roles};

use super::{
    RawSettings, Settings, SettingsProblem,
    component_rules::check_components,
    credentials::{read_aws_keys, read_join_token, resolve_authority_scope, resolve_certificate, resolve_issuer},
    problems::Problems,
};
use crate::{ListenAddresses, telemetry};

impl RawSettings {
    /// Checks all settings, reads the files that they name, and adds the defaults. Binds and writes nothing.
    ///
    /// # Errors
    /// Every problem, not only the first one.
    pub fn resolve(mut self) -> Result<Settings, Vec<SettingsProblem>> {
        let mut problems = Problems::new(std::mem::take(&mut self.sources));
        self.check_plain_values(&mut problems);
        self.check_combinations(&mut problems);
        let addresses = self.resolve_addresses(&mut problems);
        let roles = self.resolve_roles(&mut problems);
        let name = problems.check("name", self.name.map(|name| name.parse::<Label>()).transpose());
        let isolation = self.process_isolation.map(|text| text.parse::<Isolation>()).transpose();
        let isolation = problems.check("process-isolation", isolation);
        let advertise_gateway = self.advertise_gateway.as_deref().map(parse_address).transpose();
        let advertise_gateway = problems.check("advertise-gateway", advertise_gateway);

        let insecure = self.insecure == Some(true);
        let issuer = resolve_issuer(&mut problems, self.access, insecure);
        let gateway_certificate = resolve_certificate(&mut problems, self.tls_cert, self.tls_key, insecure);
        let aws_keys = problems.check("aws-keys", self.aws_keys.as_deref().map(read_aws_keys).transpose());
        let deno = problems.check("deno", self.deno.as_deref().map(find_executable).transpose());
        let join_token = self.join_token.filter(|_| !insecure);
        // An ephemeral node joins at each start.
        let member_dir = self.data_dir.as_deref().filter(|_| !roles.ephemeral);
        let join_token = join_token.map_or(Ok(None), |token| read_join_token(&token, member_dir));
        let join_token = problems.check("join-token", join_token);

        let tune = self.tune.unwrap_or_default();
        check_components(&mut problems, &tune);
        let seeds = self.seeds.unwrap_or_default();
        let authority_names = self.authority_names.unwrap_or_default();
        let authority_scope = resolve_authority_scope(&mut problems, &authority_names, &seeds);
        let problems = problems.into_list();
        match (addresses, self.data_dir) {
            (Some(ListenAddresses { gateway, api, peer }), Some(data_dir)) if problems.is_empty() => Ok(Settings {
                name: name.flatten(),
                data_dir,
                seeds,
                gateway,
                gateway_certificate,
                tls_api: self.tls_api == Some(true),
                api,
                peer,
                advertise: self.advertise,
                // With the port 0, Docker chooses one, which the node cannot know.
                advertise_gateway: advertise_gateway.flatten().filter(|address| address.port() != 0),
                voters: self.voters.unwrap_or(3),
                roles,
                zone: self.zone,
                process_isolation: isolation.flatten().unwrap_or_default(),
                deno: deno.flatten(),
                aws_keys: aws_keys.flatten(),
                insecure,
                join_token: join_token.flatten(),
                authority_scope,
                issuer,
                tune,
            }),
            _ => Err(problems),
        }
    }

    /// Checks the settings that are used as they are written.
    fn check_plain_values(&self, problems: &mut Problems) {
        match &self.data_dir {
            None => problems.add_missing("data-dir", "is required: the directory for all data of this node"),
            Some(dir) if dir.as_os_str().is_empty() || dir.is_file() => {
                problems.add("data-dir", format_args!("invalid value {dir:?}: expected a directory"));
            }
            Some(_) => {}
        }
        if let Some(voters) = self.voters.filter(|voters| !matches!(voters, 1 | 3 | 5 | 7)) {
            problems.add("voters", format_args!("invalid value {voters}: expected 1, 3, 5 or 7"));
        }
        for seed in self.seeds.iter().flatten().filter(|seed| !is_host_and_port(seed)) {
            problems.add("seeds", format_args!("invalid seed {seed:?}: expected HOST:PORT, such as 10.0.0.1:7071"));
        }
        problems.check("advertise", self.advertise.as_deref().map_or(Ok(()), check_advertised_host));
        problems.check("zone", self.zone.as_deref().map_or(Ok(()), check_zone));
        problems.check("log", self.log.as_deref().map(telemetry::parse_filter).transpose());
    }

    /// Refuses settings that another one would make meaningless.
    fn check_combinations(&self, problems: &mut Problems) {
        if self.insecure == Some(true) && self.join_token.is_some() {
            problems.add("join-token", "a node with --insecure uses no tokens: omit one of the two");
        }
        if self.insecure == Some(true) && self.authority_names.is_some() {
            problems.add("authority-names", "a node with --insecure has no authority: omit one of the two");
        }
        if self.tls_api == Some(true) && self.tls_cert.is_none() && self.tls_key.is_none() {
            problems.add_missing("tls-cert", "is required with --tls-api, as is --tls-key");
        }
    }

    fn resolve_roles(&self, problems: &mut Problems) -> Roles {
        let named = problems.check("roles", self.roles.as_deref().map(str::parse::<Roles>).transpose()).flatten();
        if self.ephemeral != Some(true) && !named.is_some_and(|roles| roles.ephemeral) {
            return named.unwrap_or_default();
        }

        let roles = Roles { ephemeral: true, ..named.unwrap_or(Roles::EPHEMERAL) };
        if roles.control || roles.has_storage() || !(roles.gateway || roles.worker) {
            problems.add("roles", "an ephemeral node holds nothing: expected gateway, worker or both");
        }
        if self.seeds.as_ref().is_none_or(Vec::is_empty) {
            problems.add("ephemeral", "such a node cannot form a cluster: name a node with the role control as --seed");
        }
        roles
    }

    fn resolve_addresses(&self, problems: &mut Problems) -> Option<ListenAddresses> {
        let mut taken: Vec<(&str, SocketAddr)> = Vec::new();
        let mut resolve = |key: &'static str, text: Option<&str>, default: &str| {
            let address = problems.check(key, parse_address(text.unwrap_or(default)))?;
            if let Some((other, _)) = taken.iter().find(|(_, other)| is_same_socket(address, *other)) {
                problems.add(key, format_args!("--{other} has the port of {address} too: each listener needs its own"));
            }
            taken.push((key, address));
            Some(address)
        };
        let gateway = resolve("gateway", self.gateway.as_deref(), "0.0.0.0:8080");
        let api = resolve("api", self.api.as_deref(), "0.0.0.0:7070");
        let peer = resolve("peer", self.peer.as_deref(), "0.0.0.0:7071");
        Some(ListenAddresses { gateway: gateway?, api: api?, peer: peer? })
    }
}

fn find_executable(file: &Path) -> Result<PathBuf, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", file.display());
    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() || metadata.permissions().mode() & 0o111 == 0 {
        return Err(format!("{}: expected an executable file", file.display()));
    }
    std::path::absolute(file).map_err(failed)
}

/// Whether only one of two addresses can be bound.
fn is_same_socket(one: SocketAddr, other: SocketAddr) -> bool {
    let has_wildcard = one.is_ipv4() == other.is_ipv4() && (one.ip().is_unspecified() || other.ip().is_unspecified());
    one.port() != 0 && one.port() == other.port() && (one.ip() == other.ip() || has_wildcard)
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
        None if !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/') => Ok(()),
        Some(_) | None => Err(format!("invalid value {host:?}: expected a host name or an IP address")),
    }
}

fn is_host_and_port(text: &str) -> bool {
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', ' ', '\t']);
    text.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok_and(|port| port > 0))
}
