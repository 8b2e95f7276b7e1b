//! Cluster versions: one number for the formats of everything that nodes store and send to each other. A build
//! supports a range of them, and the cluster runs at one.
use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The formats that the cluster's log, catalog and messages may use. A change that older builds cannot read gets a new
/// number, and a [`Feature`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(pub u8);

impl ClusterVersion {
    /// The mark of records that every released build reads.
    pub const FIRST: Self = Self(3);
    /// The version of a catalog that names none.
    pub const WITHOUT_VERSIONS: Self = Self(5);
    /// The oldest version that this build runs at. An older cluster converts itself to it after a full stop.
    pub const OLDEST: Self = Self(10);
    /// The newest version that this build supports.
    pub const NEWEST: Self = Self(11);

    /// Whether a cluster at this version may use a feature.
    pub const fn supports(self, feature: Feature) -> bool {
        self.0 >= feature.since().0
    }
}

/// A format or rule that all nodes must share, and that a cluster therefore uses only from some version on.
///
/// A replicated rule keeps its feature for good, because a replica may replay a log of any age. It never reads
/// [`ClusterVersion::OLDEST`] or [`ClusterVersion::NEWEST`], which later builds change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// The calls of a new version can write only to some paths of its image.
    ReadOnlyImages,
    /// A new version is refused if the nodes' interpreter is older than its `runtime`.
    NoOlderInterpreters,
    /// Only nodes with the role `storage` or a replica keep objects and code.
    StorageRole,
    /// A trigger on a NATS stream needs a grant for its namespace.
    StreamGrants,
    /// A release removes the routes that its application no longer lists, unless they were changed by hand.
    RouteOwnership,
    /// The catalog records which files of earlier versions a change of routes must not publish.
    WithheldFiles,
    /// The catalog remembers what a client has sent with each request id, and refuses an outdated deploy.
    RequestReceipts,
    /// A worker lends permits of its share of a function's `concurrency` to other workers.
    PermitLoans,
    /// A write to a store may only check its key, or the bounds of its counter.
    KeyChecks,
    /// The usage of functions is kept in a store, which counts against no quota but its own.
    StoredUsage,
    /// `pictures` may have a `language` and private fonts, and the owner of a card gets its photos beside it.
    Cards,
    /// The heartbeats and small entries of all Raft groups share one stream to each peer.
    AppendStreams,
}

impl Feature {
    /// The first cluster version with the feature.
    pub const fn since(self) -> ClusterVersion {
        ClusterVersion(match self {
            Self::ReadOnlyImages | Self::NoOlderInterpreters | Self::Cards | Self::AppendStreams => 11,
            Self::StorageRole => 9,
            Self::StreamGrants | Self::RouteOwnership | Self::WithheldFiles => 10,
            Self::RequestReceipts | Self::PermitLoans | Self::KeyChecks | Self::StoredUsage => 11,
        })
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The range of cluster versions that a node supports; written `10-11`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterVersionRange {
    /// A cluster at an older version is converted after a full stop.
    pub oldest: ClusterVersion,
    /// A cluster at a newer version does not admit the node.
    pub newest: ClusterVersion,
}

impl ClusterVersionRange {
    /// The range of this build.
    pub const SUPPORTED: Self = Self { oldest: ClusterVersion::OLDEST, newest: ClusterVersion::NEWEST };

    /// Whether a node with this range would run an older cluster as it is, instead of converting it like this build.
    pub fn is_of_older_build(self) -> bool {
        self.oldest < ClusterVersion::OLDEST
    }

    /// Why a node with this range cannot join a cluster at this version, and what to do about it.
    pub fn problem(self, cluster: ClusterVersion) -> Option<String> {
        let Self { oldest, newest } = self;
        if cluster > newest {
            return Some(format!(
                "the cluster is at level {cluster}, and this node supports {newest} at most. A completed upgrade \
                 cannot be undone: start the node with the same onrush as the others, and without the setting \
                 highest-level"
            ));
        }
        (cluster < oldest).then(|| {
            format!(
                "the cluster is at level {cluster}, and this onrush needs at least {oldest}: stop all nodes, and \
                 start them with this onrush"
            )
        })
    }
}

impl fmt::Display for ClusterVersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.oldest, self.newest)
    }
}

impl FromStr for ClusterVersionRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let (oldest, newest) = text.split_once('-')?;
            let levels =
                Self { oldest: ClusterVersion(oldest.parse().ok()?), newest: ClusterVersion(newest.parse().ok()?) };
            // Accepts the canonical form only.
            (levels.oldest <= levels.newest && levels.to_string() == text).then_some(levels)
        };
        read().ok_or_else(|| format!("invalid levels {text:?}: expected OLDEST-NEWEST, such as {}", Self::SUPPORTED))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_read_back() {
        assert_eq!(ClusterVersionRange::SUPPORTED.to_string().parse(), Ok(ClusterVersionRange::SUPPORTED));
        for text in ["", "5", "6-5", "-5", "5-", "+5-6", "5-256", "05-6", "5-6-7"] {
            assert!(text.parse::<ClusterVersionRange>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_version_out_of_range_is_explained() {
        let levels = ClusterVersionRange { oldest: ClusterVersion(5), newest: ClusterVersion(7) };
        let problem = |level| levels.problem(ClusterVersion(level));
        assert!(problem(5).is_none() && problem(7).is_none());
        assert!(problem(8).unwrap().contains("start the node with the same onrush as the others"));
        assert!(problem(4).unwrap().contains("stop all nodes"));
    }
}
