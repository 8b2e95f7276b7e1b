//! Settings of the artifact store.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};

/// Settings of the artifact store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum size of a component, a package or a layer of an image. Unpacked, a package or an image may be four times
    /// as large.
    pub max_artifact: ByteSize,
    /// Maximum size of all artifacts on the node, unfinished uploads included; further uploads get 503.
    pub max_total: ByteSize,
    /// Free space that artifacts, compiled code and unpacked programs leave to the catalog, at most a tenth of the
    /// disk. With less, uploads get 503 before they are received, and functions that are new to the node run elsewhere.
    pub reserve: ByteSize,
    /// Concurrent uploads from clients and peers; further ones are refused.
    pub max_uploads: usize,
    /// Concurrent pulls from peers; further ones wait.
    pub max_pulls: usize,
    /// Concurrent copies to peers; further ones wait. As many artifacts below 256 KiB stay in memory until they are
    /// copied.
    pub max_pushes: usize,
    /// Concurrent reads of local copies, for peers that pull and for copies to peers; further ones are refused.
    pub max_reads: usize,
    /// Size of one read of a local copy, rounded up to a multiple of 256 KiB.
    pub chunk: ByteSize,
    /// How long a sender may send nothing.
    #[serde(with = "humantime_serde")]
    pub idle: Duration,
    /// Time limit of a pull, including all peers that are tried.
    #[serde(with = "humantime_serde")]
    pub pull_timeout: Duration,
    /// Maximum number of peers that may fail during a pull.
    pub pull_attempts: usize,
    /// Nodes with a copy of an artifact, if there are enough nodes. All voters have one.
    pub copies: usize,
    /// Whether this node pulls the newest version of every function before it is called.
    pub prefetch: bool,
    /// Interval at which missing copies are repaired.
    #[serde(with = "humantime_serde")]
    pub repair_interval: Duration,
    /// Minimum time between two repairs, which applies after a change of the catalog or the members.
    #[serde(with = "humantime_serde")]
    pub repair_pause: Duration,
    /// How long a node may be dead before other nodes replace its copies.
    #[serde(with = "humantime_serde")]
    pub replace_after: Duration,
    /// Bytes per second that a node reads to find [damaged files](docs/operate/object-storage.md#damaged-files). 0
    /// turns it off.
    pub scrub_rate: ByteSize,
    /// How long an unreferenced artifact is kept after its last use.
    #[serde(with = "humantime_serde")]
    pub collect_after: Duration,
    /// Maximum number of damaged files that are kept for inspection.
    pub quarantine: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_artifact: ByteSize::gib(1),
            max_total: ByteSize::gib(16),
            reserve: ByteSize::mib(512),
            max_uploads: 16,
            max_pulls: 4,
            max_pushes: 8,
            max_reads: 32,
            chunk: ByteSize::kib(256),
            idle: Duration::from_secs(15),
            pull_timeout: Duration::from_secs(5 * 60),
            pull_attempts: 8,
            copies: 3,
            prefetch: false,
            repair_interval: Duration::from_secs(30),
            repair_pause: Duration::from_secs(1),
            replace_after: Duration::from_secs(5 * 60),
            scrub_rate: ByteSize::kib(256),
            collect_after: Duration::from_secs(60 * 60),
            quarantine: 8,
        }
    }
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting.
    pub fn problems(&self) -> Vec<&'static str> {
        let rules = [
            (self.max_uploads > 0, "max-uploads: must be above 0"),
            (self.max_pulls > 0, "max-pulls: must be above 0"),
            (self.max_pushes > 0, "max-pushes: must be above 0"),
            (self.max_reads > 0, "max-reads: must be above 0"),
            (self.pull_attempts > 0, "pull-attempts: must be above 0"),
            (self.copies > 0, "copies: must be above 0"),
            (self.max_artifact.0 > 0, "max-artifact: must be above 0"),
            ((1 << 10..=2 << 20).contains(&self.chunk.0), "chunk: must be between 1KiB and 2MiB"),
            (!self.idle.is_zero(), "idle: must be above 0"),
            (!self.pull_timeout.is_zero(), "pull-timeout: must be above 0"),
            (!self.repair_interval.is_zero(), "repair-interval: must be above 0"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem).collect()
    }

    /// The first violated rule.
    pub(crate) fn find_error(&self) -> Option<&'static str> {
        self.problems().first().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_round_trip() {
        let config = Config::default();
        assert_eq!(config.find_error(), None);
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
        assert_eq!(toml::from_str::<Config>("max-artifact = \"1MiB\"").unwrap().max_artifact, ByteSize::mib(1));
        assert!(toml::from_str::<Config>("max-artefact = 1").is_err());
    }

    #[test]
    fn an_error_names_the_invalid_setting() {
        let invalid = Config { max_artifact: ByteSize(0), ..Config::default() };
        assert!(invalid.find_error().unwrap().contains("max-artifact"));
    }
}
