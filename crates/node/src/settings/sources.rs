//! Reads settings from a file and from the environment, and merges them.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::{RawSettings, SettingsProblem, variables::NODE_VARIABLES};
use crate::telemetry::LogFormat;

impl RawSettings {
    /// Reads a settings file.
    ///
    /// # Errors
    /// The file is unreadable or has an invalid line; the message names it.
    pub fn from_file(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| anyhow::anyhow!("settings file {}: {error}", path.display()))?;
        toml::from_str(&text).map_err(|error| anyhow::anyhow!("settings file {}: {error}", path.display()))
    }

    /// Reads `ONRUSH_NAME`, `ONRUSH_DATA_DIR`, `ONRUSH_SEEDS` (comma-separated), `ONRUSH_GATEWAY_ADDR`,
    /// `ONRUSH_API_ADDR`, `ONRUSH_PEER_ADDR`, `ONRUSH_ADVERTISE`, `ONRUSH_VOTERS`, `ONRUSH_ROLES`, `ONRUSH_ZONE`,
    /// `ONRUSH_INSECURE`, `ONRUSH_JOIN_TOKEN`, `ONRUSH_AWS_KEYS`, `ONRUSH_TLS_CERT`, `ONRUSH_TLS_KEY`, `ONRUSH_LOG` and
    /// `ONRUSH_LOG_FORMAT`. (`ONRUSH_API` and `ONRUSH_GATEWAY` without `_ADDR` are settings of the client.)
    ///
    /// # Errors
    /// A value is not UTF-8, not a valid number or not a boolean.
    pub fn from_environment() -> Result<Self, SettingsProblem> {
        let read = |setting: &&'static str| {
            let value = std::env::var_os(setting)?.into_string();
            let value = value.map_err(|_| SettingsProblem { setting, why: "is not text in UTF-8".to_owned() });
            Some(value.map(|value| ((*setting).to_owned(), value)))
        };
        Self::from_variables(&NODE_VARIABLES.iter().filter_map(read).collect::<Result<_, _>>()?)
    }

    pub(super) fn from_variables(variables: &BTreeMap<String, String>) -> Result<Self, SettingsProblem> {
        let text = |name: &str| {
            debug_assert!(NODE_VARIABLES.contains(&name), "{name} is not read from the environment");
            variables.get(name).filter(|value| !value.is_empty()).cloned()
        };
        let invalid = |setting, value: &str, expected: &str| SettingsProblem {
            setting,
            why: format!("invalid value {value:?}: expected {expected}"),
        };
        let voters = text("ONRUSH_VOTERS")
            .map(|value| value.parse::<u8>().map_err(|_| invalid("ONRUSH_VOTERS", &value, "1, 3, 5 or 7")));
        let insecure = text("ONRUSH_INSECURE").map(|value| match value.as_str() {
            "1" | "true" | "yes" => Ok(true),
            "0" | "false" | "no" => Ok(false),
            _ => Err(invalid("ONRUSH_INSECURE", &value, "true or false")),
        });
        let log_format = text("ONRUSH_LOG_FORMAT").map(|value| match value.as_str() {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            _ => Err(invalid("ONRUSH_LOG_FORMAT", &value, "text or json")),
        });
        Ok(Self {
            name: text("ONRUSH_NAME"),
            data_dir: text("ONRUSH_DATA_DIR").map(PathBuf::from),
            seeds: text("ONRUSH_SEEDS").map(|list| list.split(',').map(|seed| seed.trim().to_owned()).collect()),
            gateway: text("ONRUSH_GATEWAY_ADDR"),
            tls_cert: text("ONRUSH_TLS_CERT").map(PathBuf::from),
            tls_key: text("ONRUSH_TLS_KEY").map(PathBuf::from),
            api: text("ONRUSH_API_ADDR"),
            peer: text("ONRUSH_PEER_ADDR"),
            advertise: text("ONRUSH_ADVERTISE"),
            voters: voters.transpose()?,
            roles: text("ONRUSH_ROLES"),
            zone: text("ONRUSH_ZONE"),
            insecure: insecure.transpose()?,
            aws_keys: text("ONRUSH_AWS_KEYS").map(PathBuf::from),
            join_token: text("ONRUSH_JOIN_TOKEN"),
            log: text("ONRUSH_LOG"),
            log_format: log_format.transpose()?,
            ..Self::default()
        })
    }

    /// Replaces these settings by those in `overrides`, except where the latter are missing.
    #[must_use]
    pub fn merge(self, overrides: Self) -> Self {
        Self {
            name: overrides.name.or(self.name),
            data_dir: overrides.data_dir.or(self.data_dir),
            seeds: overrides.seeds.or(self.seeds),
            gateway: overrides.gateway.or(self.gateway),
            tls_cert: overrides.tls_cert.or(self.tls_cert),
            tls_key: overrides.tls_key.or(self.tls_key),
            api: overrides.api.or(self.api),
            peer: overrides.peer.or(self.peer),
            advertise: overrides.advertise.or(self.advertise),
            voters: overrides.voters.or(self.voters),
            roles: overrides.roles.or(self.roles),
            zone: overrides.zone.or(self.zone),
            insecure: overrides.insecure.or(self.insecure),
            process_isolation: overrides.process_isolation.or(self.process_isolation),
            aws_keys: overrides.aws_keys.or(self.aws_keys),
            join_token: overrides.join_token.or(self.join_token),
            access: overrides.access.or(self.access),
            log: overrides.log.or(self.log),
            log_format: overrides.log_format.or(self.log_format),
            tune: overrides.tune.or(self.tune),
        }
    }
}
