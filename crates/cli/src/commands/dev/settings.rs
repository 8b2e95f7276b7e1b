//! The settings file of the nodes of `onrush dev`: defaults for development, and the user's `--config` over them.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use onrush_node::{RawSettings, telemetry::DEFAULT_FILTER};
use onrush_types::decode_text;
use toml::{Table, Value};

use crate::{error::CliError, temporary_file::create_beside};

/// Nodes print each call when it has ended, and what functions print. Functions can reach services on this machine that
/// their `egress` lists.
const DEFAULTS: &str = r#"[tune.gateway]
access-log = "text"
function-hosts = true

[tune.api]
allowed-hosts = ["localhost", "127.0.0.1", "[::1]"]

[tune.worker.logs]
print = true

[tune.wasm.egress]
allow-networks = ["127.0.0.0/8", "::1"]
"#;

/// New nodes have no lost directory to wait for. Gossip is five times as frequent, and detects a dead node as late as
/// usual.
const QUICK_START: &str = r#"[tune.consensus]
founding-wait = "0s"
membership-interval = "50ms"
seed-interval = "25ms"

[tune.cluster]
interval = "100ms"
phi = 40.0
"#;

/// Keys that a file cannot set, and why.
const RESERVED_KEYS: [(&[&str], &str); 4] = [
    (&["data-dir"], "takes the directory from --data-dir"),
    (&["name", "seeds", "voters", "ephemeral"], "forms its own cluster, see --nodes"),
    (&["gateway", "api", "peer", "advertise"], "chooses the addresses, see --port-offset"),
    (&["insecure", "join-token", "authority-names", "tls-cert", "tls-key", "tls-api"], "uses neither TLS nor tokens"),
];

/// Checked settings for all nodes.
pub(super) struct DevSettings {
    table: Table,
    /// From the flag, or else from the file.
    pub(super) process_isolation: String,
}

impl DevSettings {
    pub(super) fn new(config: Option<&Path>, process_isolation: Option<String>) -> Result<Self, CliError> {
        let own = config.map(read_config).transpose()?.unwrap_or_default();
        let in_file = own.get("process-isolation").and_then(Value::as_str);
        let process_isolation = process_isolation.unwrap_or_else(|| in_file.unwrap_or("none").to_owned());

        let mut table: Table = DEFAULTS.parse().expect("the defaults are valid TOML");
        let mut log = DEFAULT_FILTER.to_owned();
        if config.is_none() {
            // The default numbers of connections are for servers, and need more open files than many machines allow.
            log += ",onrush_node::connection_budget=error";
        }
        if process_isolation == "none" {
            // Each node would warn that programs are not isolated. `onrush dev` says it once.
            log += ",onrush_node::runtimes=error";
        }
        table.insert("log".to_owned(), log.into());
        merge(&mut table, own);
        Ok(Self { table, process_isolation })
    }

    /// Lets a few new nodes form their cluster within a second, unless the user's file says otherwise.
    pub(super) fn shorten_start(&mut self) {
        let mut quick: Table = QUICK_START.parse().expect("the defaults are valid TOML");
        // The keys of this table belong together.
        let has_gossip = self.table["tune"].get("cluster").is_some();
        if has_gossip && let Some(Value::Table(tune)) = quick.get_mut("tune") {
            tune.remove("cluster");
        }
        merge(&mut quick, std::mem::take(&mut self.table));
        self.table = quick;
    }

    /// Writes the file, which only the user can read, because settings may contain passwords.
    pub(super) fn write_into(&self, directory: &Path) -> Result<PathBuf, CliError> {
        let path = directory.join("dev.toml");
        let written = create_beside(&path, 0o600).and_then(|mut file| {
            file.write_all(self.table.to_string().as_bytes())?;
            Ok(file.persist(&path)?)
        });
        written.map_err(|error| CliError::internal(format!("cannot write {}: {error}", path.display())))?;
        Ok(path)
    }
}

/// Checks the file as a node would, so that each problem is reported once, and with its line in the user's file.
fn read_config(path: &Path) -> Result<Table, CliError> {
    let text = fs::read(path).and_then(decode_text).unwrap_or_default();
    let table: Table = text.parse().unwrap_or_default();
    let mut problems = Vec::new();
    for (keys, reason) in RESERVED_KEYS {
        for key in keys.iter().filter(|key| table.contains_key(**key)) {
            problems.push(format!("{}: {key}: remove it, because `onrush dev` {reason}", path.display()));
        }
    }

    // This also reports a file that cannot be read or parsed.
    let flags = RawSettings { data_dir: Some("dev".into()), insecure: Some(true), ..RawSettings::default() };
    if let Err(invalid) = RawSettings::from_file(path).merge(flags).resolve() {
        problems.extend(invalid.iter().map(ToString::to_string));
    }
    if problems.is_empty() { Ok(table) } else { Err(CliError::Usage(problems.join("\n       "))) }
}

/// Tables are merged key by key. Other values, also lists, are replaced.
fn merge(base: &mut Table, overrides: Table) {
    for (key, value) in overrides {
        match (base.get_mut(&key), value) {
            (Some(Value::Table(inner)), Value::Table(overrides)) => merge(inner, overrides),
            (_, value) => drop(base.insert(key, value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_wasm::IpNetwork;

    use super::*;

    /// What the nodes read, and their isolation.
    fn node_settings(config: Option<&str>, isolation: Option<&str>) -> Result<(RawSettings, String), CliError> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.toml");
        fs::write(&path, config.unwrap_or_default()).unwrap();
        let mut settings = DevSettings::new(config.map(|_| path.as_path()), isolation.map(str::to_owned))?;
        settings.shorten_start();
        let read = RawSettings::from_file(&settings.write_into(directory.path())?);
        RawSettings { data_dir: Some("/data".into()), ..read.clone() }.resolve().unwrap();
        Ok((read, settings.process_isolation))
    }

    #[test]
    fn functions_can_reach_services_on_this_machine() {
        for isolation in [None, Some("full")] {
            let (settings, level) = node_settings(None, isolation).unwrap();
            assert_eq!(level, isolation.unwrap_or("none"));
            let allowed = settings.tune.unwrap().wasm.egress.allow_networks;
            assert_eq!(allowed, ["127.0.0.0/8", "::1"].map(|network| network.parse::<IpNetwork>().unwrap()));
            let log = settings.log.unwrap();
            assert_eq!(log.contains("runtimes=error"), isolation.is_none());
            assert!(log.contains("connection_budget=error"), "{log}");
        }
    }

    #[test]
    fn a_file_overrides_single_defaults_and_the_flag_overrides_the_file() {
        let config = "\u{feff}process-isolation = 'available'\r\n[tune.worker.logs]\r\nlines = 7\r\n\
                      [tune.wasm.egress]\r\nallow-networks = []\r\n";
        let (settings, isolation) = node_settings(Some(config), None).unwrap();
        let tune = settings.tune.unwrap();
        assert_eq!((tune.worker.logs.lines, tune.worker.logs.print, isolation.as_str()), (7, true, "available"));
        assert!(tune.wasm.egress.allow_networks.is_empty());
        assert_eq!(node_settings(Some(config), Some("none")).unwrap().1, "none");
    }

    #[test]
    fn gossip_is_quick_unless_the_file_configures_it() {
        for (config, expected) in [
            ("", (100, 40.0)),
            ("[tune.cluster]\ninterval = '1s'", (1_000, 8.0)),
            ("[tune.cluster]\nphi = 9.0", (500, 9.0)),
        ] {
            let gossip = node_settings(Some(config), None).unwrap().0.tune.unwrap().gossip;
            assert_eq!((gossip.interval.as_millis(), gossip.phi), expected, "{config}");
        }
    }

    #[test]
    fn problems_name_the_users_file() {
        for (config, expected) in [
            ("gateway = '127.0.0.1:1'", "node.toml: gateway: remove it"),
            ("\n[tune.stores]\ntimeout = '1h'", "node.toml:3: [tune.stores] timeout"),
            ("[tune.wasm]\ninstanses = 1", "did you mean `instances`"),
            ("= 1", "node.toml:1: invalid TOML"),
        ] {
            let Err(CliError::Usage(why)) = node_settings(Some(config), None) else { panic!("{config} is accepted") };
            assert!(why.contains(expected), "{why}");
        }
        let missing = DevSettings::new(Some(Path::new("/missing.toml")), None);
        assert!(matches!(missing, Err(CliError::Usage(why)) if why.contains("--config /missing.toml")));
    }
}
