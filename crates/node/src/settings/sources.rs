//! Reads settings from the environment, merges sources, and remembers which source has set what.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    path::PathBuf,
};

use super::{RawSettings, SettingsProblem, file::SettingsFile, variables::NODE_VARIABLES};
use crate::telemetry::LogFormat;

/// Where the values of [`RawSettings`] come from, and what could not be read there. The default stands for flags.
#[derive(Debug, Clone, Default)]
pub struct SettingSources {
    pub(super) file: SettingsFile,
    /// The whole file is unknown, so it may contain a setting that seems to be missing.
    pub(super) is_file_unreadable: bool,
    /// The variables that are set, by the key of their setting.
    variables: BTreeMap<&'static str, &'static str>,
    /// The keys that are set by a flag, or by a variable, although the file may have them.
    overridden: BTreeSet<&'static str>,
    pub(super) problems: Vec<SettingsProblem>,
}

impl SettingSources {
    /// A setting as its source spells it. `key` is its path in the file.
    pub(super) fn locate(&self, key: &str) -> String {
        if let Some(variable) = self.variables.get(key) {
            return (*variable).to_owned();
        }
        let has_flag = !key.contains('.') && !matches!(key, "log" | "deno");
        if !has_flag || self.file.contains(key) && !self.overridden.contains(key) {
            return self.file.locate(key);
        }
        match key {
            // Flags that are repeated.
            "seeds" | "authority-names" => format!("--{}", key.trim_end_matches('s')),
            _ => format!("--{key}"),
        }
    }

    /// Whether a source may have a value for a key that is not set, but the value could not be read.
    pub(super) fn has_unreadable(&self, key: &str) -> bool {
        self.is_file_unreadable || self.file.contains(key) || self.variables.contains_key(key)
    }

    /// The later of two values for a key.
    fn choose<T>(&mut self, key: &'static str, earlier: Option<T>, later: Option<T>) -> Option<T> {
        if later.is_some() {
            self.variables.remove(key);
            self.overridden.insert(key);
        }
        later.or(earlier)
    }

    fn extend(&mut self, later: Self) {
        self.overridden.retain(|key| !later.file.contains(key));
        if later.file.has_keys() {
            self.file = later.file;
        }
        self.is_file_unreadable |= later.is_file_unreadable;
        self.variables.extend(later.variables);
        self.problems.extend(later.problems);
    }
}

/// Reads variables, and records their names and problems.
struct VariableReader<F> {
    lookup: F,
    sources: SettingSources,
}

impl<F: Fn(&str) -> Option<OsString>> VariableReader<F> {
    /// An empty variable counts as not set.
    fn text(&mut self, key: &'static str, variable: &'static str) -> Option<String> {
        debug_assert!(NODE_VARIABLES.contains(&variable), "{variable} is not in the list of known variables");
        let value = (self.lookup)(variable).filter(|value| !value.is_empty())?;
        self.sources.variables.insert(key, variable);
        value.into_string().map_err(|_| self.add_problem(variable, "is not text in UTF-8".to_owned())).ok()
    }

    fn parse<T>(
        &mut self,
        key: &'static str,
        variable: &'static str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.text(key, variable)?;
        let value = parse(&text.trim().to_ascii_lowercase());
        if value.is_none() {
            self.add_problem(variable, format!("invalid value {text:?}: expected {expected}"));
        }
        value
    }

    fn add_problem(&mut self, variable: &str, why: String) {
        self.sources.problems.push(SettingsProblem { setting: variable.to_owned(), why });
    }
}

impl RawSettings {
    /// Reads the `ONRUSH_*` variables of a node. [`resolve`](Self::resolve) reports their problems. (`ONRUSH_API` and
    /// `ONRUSH_GATEWAY` without `_ADDR` are settings of the client.)
    pub fn from_environment() -> Self {
        Self::from_variables(|variable| std::env::var_os(variable))
    }

    pub(super) fn from_variables(lookup: impl Fn(&str) -> Option<OsString>) -> Self {
        let mut reader = VariableReader { lookup, sources: SettingSources::default() };
        let split = |list: String| list.split(',').map(|item| item.trim().to_owned()).collect();
        Self {
            name: reader.text("name", "ONRUSH_NAME"),
            data_dir: reader.text("data-dir", "ONRUSH_DATA_DIR").map(PathBuf::from),
            seeds: reader.text("seeds", "ONRUSH_SEEDS").map(split),
            gateway: reader.text("gateway", "ONRUSH_GATEWAY_ADDR"),
            tls_cert: reader.text("tls-cert", "ONRUSH_TLS_CERT").map(PathBuf::from),
            tls_key: reader.text("tls-key", "ONRUSH_TLS_KEY").map(PathBuf::from),
            tls_api: reader.parse("tls-api", "ONRUSH_TLS_API", "true or false", parse_boolean),
            authority_names: reader.text("authority-names", "ONRUSH_AUTHORITY_NAMES").map(split),
            api: reader.text("api", "ONRUSH_API_ADDR"),
            peer: reader.text("peer", "ONRUSH_PEER_ADDR"),
            advertise: reader.text("advertise", "ONRUSH_ADVERTISE"),
            advertise_gateway: reader.text("advertise-gateway", "ONRUSH_ADVERTISE_GATEWAY"),
            voters: reader.parse("voters", "ONRUSH_VOTERS", "1, 3, 5 or 7", |text| text.parse().ok()),
            roles: reader.text("roles", "ONRUSH_ROLES"),
            ephemeral: reader.parse("ephemeral", "ONRUSH_EPHEMERAL", "true or false", parse_boolean),
            zone: reader.text("zone", "ONRUSH_ZONE"),
            insecure: reader.parse("insecure", "ONRUSH_INSECURE", "true or false", parse_boolean),
            deno: reader.text("deno", "ONRUSH_DENO").map(PathBuf::from),
            aws_keys: reader.text("aws-keys", "ONRUSH_AWS_KEYS").map(PathBuf::from),
            join_token: reader.text("join-token", "ONRUSH_JOIN_TOKEN"),
            log: reader.text("log", "ONRUSH_LOG"),
            log_format: reader.parse("log-format", "ONRUSH_LOG_FORMAT", "text or json", parse_log_format),
            sources: reader.sources,
            ..Self::default()
        }
    }

    /// Replaces these settings by those in `overrides`, except where the latter are missing.
    #[must_use]
    pub fn merge(self, overrides: Self) -> Self {
        let mut sources = self.sources;
        let mut merged = Self {
            name: sources.choose("name", self.name, overrides.name),
            data_dir: sources.choose("data-dir", self.data_dir, overrides.data_dir),
            seeds: sources.choose("seeds", self.seeds, overrides.seeds),
            gateway: sources.choose("gateway", self.gateway, overrides.gateway),
            tls_cert: sources.choose("tls-cert", self.tls_cert, overrides.tls_cert),
            tls_key: sources.choose("tls-key", self.tls_key, overrides.tls_key),
            tls_api: sources.choose("tls-api", self.tls_api, overrides.tls_api),
            authority_names: sources.choose("authority-names", self.authority_names, overrides.authority_names),
            api: sources.choose("api", self.api, overrides.api),
            peer: sources.choose("peer", self.peer, overrides.peer),
            advertise: sources.choose("advertise", self.advertise, overrides.advertise),
            advertise_gateway: sources.choose("advertise-gateway", self.advertise_gateway, overrides.advertise_gateway),
            voters: sources.choose("voters", self.voters, overrides.voters),
            roles: sources.choose("roles", self.roles, overrides.roles),
            ephemeral: sources.choose("ephemeral", self.ephemeral, overrides.ephemeral),
            zone: sources.choose("zone", self.zone, overrides.zone),
            insecure: sources.choose("insecure", self.insecure, overrides.insecure),
            process_isolation: sources.choose("process-isolation", self.process_isolation, overrides.process_isolation),
            deno: sources.choose("deno", self.deno, overrides.deno),
            aws_keys: sources.choose("aws-keys", self.aws_keys, overrides.aws_keys),
            join_token: sources.choose("join-token", self.join_token, overrides.join_token),
            access: sources.choose("access", self.access, overrides.access),
            log: sources.choose("log", self.log, overrides.log),
            log_format: sources.choose("log-format", self.log_format, overrides.log_format),
            tune: sources.choose("tune", self.tune, overrides.tune),
            sources,
        };
        merged.sources.extend(overrides.sources);
        merged
    }
}

fn parse_boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "true" | "yes" => Some(true),
        "0" | "false" | "no" => Some(false),
        _ => None,
    }
}

fn parse_log_format(text: &str) -> Option<LogFormat> {
    match text {
        "text" => Some(LogFormat::Text),
        "json" => Some(LogFormat::Json),
        _ => None,
    }
}
