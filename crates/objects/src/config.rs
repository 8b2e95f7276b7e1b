//! Settings of the object store: `[tune.objects]`.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};

use crate::S3Config;

/// The slowest copy to another node that is waited for, in bytes per second. The client for other nodes has the same.
const MIN_COPY_RATE: u64 = 4 << 20;

/// What copying an object may take beside the time for its size.
const COPY_GRACE: Duration = Duration::from_secs(30);

/// Settings of the object store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum size of an object; a larger one gets 413.
    pub max_object: ByteSize,
    /// Maximum size of all objects on a node, unfinished uploads included. Beyond it, uploads get 503; reads still
    /// succeed.
    pub max_total: ByteSize,
    /// Maximum size of all objects of a namespace. Each object counts, even if others have the same content. Beyond it,
    /// uploads get 413: those of up to 1 MiB after they were received, larger ones earlier.
    pub max_namespace: ByteSize,
    /// Free space that objects leave to the catalog and to functions, at most a tenth of the disk. With less, uploads
    /// get 503; reads still succeed.
    pub reserve: ByteSize,
    /// Maximum number of concurrent uploads on a node, from clients and other nodes, with up to 512 KiB of memory each;
    /// further ones get 503. Up to 32 objects below 256 KiB also stay in memory until they are copied.
    pub max_uploads: usize,
    /// Nodes with a copy of an object, if there are enough nodes; at least the size of a majority of the voters.
    pub copies: usize,
    /// Time between two repairs, which check all copies and delete unused files. A change of the members starts one
    /// immediately.
    #[serde(with = "humantime_serde")]
    pub repair_interval: Duration,
    /// How long a node may be dead before other nodes replace its copies.
    #[serde(with = "humantime_serde")]
    pub replace_after: Duration,
    /// Maximum bytes per second that a node reads to find
    /// [damaged files](docs/operate/object-storage.md#damaged-files). A pass takes three weeks; at 4MiB, longer above
    /// about 7 TiB. 0 turns it off.
    pub scrub_rate: ByteSize,
    /// How long an unreferenced file is kept after its last use. At least 1m, plus 1m for each 120 MiB of `max-object`.
    #[serde(with = "humantime_serde")]
    pub collect_after: Duration,
    /// An S3 service for the content. Default: the disks of the nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Config>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_object: ByteSize::gib(5),
            max_total: ByteSize::tib(1),
            max_namespace: ByteSize::tib(1),
            reserve: ByteSize::gib(2),
            max_uploads: 512,
            copies: 3,
            repair_interval: Duration::from_secs(10 * 60),
            replace_after: Duration::from_secs(5 * 60),
            scrub_rate: ByteSize::mib(4),
            collect_after: Duration::from_secs(60 * 60),
            s3: None,
        }
    }
}

/// How long copying an object of this size to other nodes may take.
pub(crate) fn copy_timeout(size: u64) -> Duration {
    COPY_GRACE + Duration::from_secs(size / MIN_COPY_RATE)
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting. [`S3Config`] has its own.
    pub fn problems(&self) -> Vec<&'static str> {
        let rules = [
            (self.max_uploads > 0, "max-uploads: must be above 0"),
            (self.copies > 0, "copies: must be above 0"),
            (self.max_object.0 > 0, "max-object: must be above 0"),
            (self.max_object <= self.max_total, "max-object: must not be above max-total"),
            (!self.repair_interval.is_zero(), "repair-interval: must be above 0"),
            // Content is without an object until all of its copies are made.
            (
                self.collect_after >= 2 * copy_timeout(self.max_object.0),
                "collect-after: must be at least 1m, and 1m more for each 120MiB of max-object, or uploads could be \
                 deleted before they are complete",
            ),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem).collect()
    }

    /// The first violated rule.
    pub(crate) fn find_error(&self) -> Option<&'static str> {
        self.problems().first().copied()
    }

    /// The settings of the store for the content.
    pub(crate) fn content_store(&self) -> onrush_blobs::Config {
        onrush_blobs::Config {
            max_artifact: self.max_object,
            max_total: self.max_total,
            reserve: self.reserve,
            max_uploads: self.max_uploads,
            max_pulls: 16,
            max_pushes: 32,
            max_reads: 64,
            idle: Duration::from_secs(30),
            pull_timeout: copy_timeout(self.max_object.0),
            copies: self.copies,
            repair_interval: self.repair_interval,
            replace_after: self.replace_after,
            scrub_rate: self.scrub_rate,
            collect_after: self.collect_after,
            ..onrush_blobs::Config::default()
        }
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
        assert!(toml::from_str::<Config>("max-objects = 1").is_err());
    }

    #[test]
    fn an_error_names_the_invalid_setting() {
        for (text, word) in [
            ("copies = 0", "copies"),
            ("max-object = \"2TiB\"", "max-object"),
            ("repair-interval = \"0s\"", "repair-interval"),
            ("collect-after = \"10m\"", "collect-after"),
        ] {
            assert!(toml::from_str::<Config>(text).unwrap().find_error().unwrap().contains(word), "{text}");
        }
        assert_eq!(
            toml::from_str::<Config>("collect-after = \"1m\"\nmax-object = \"1MiB\"").unwrap().find_error(),
            None
        );
    }
}
