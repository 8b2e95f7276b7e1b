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
    /// The version that each build can read whose nodes may still be members.
    pub const FIRST: Self = Self(3);
    /// The newest version that builds without cluster versions can read, and the version of clusters that they formed.
    pub const WITHOUT_VERSIONS: Self = Self(5);
    /// The oldest version that this build runs at. An older cluster converts itself to it after a full stop.
    pub const OLDEST: Self = Self(9);
    /// The newest version that this build supports.
    pub const NEWEST: Self = Self(10);

    /// Whether a cluster at this version may use a feature.
    pub const fn supports(self, feature: Feature) -> bool {
        self.0 >= feature.since().0
    }
}

/// A format or rule that all nodes must share, and that a cluster therefore uses only from some version on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Tokens in the catalog.
    Tokens,
    /// Secrets, their keys, and rate limits of tokens.
    Secrets,
    /// The cluster version in the catalog.
    AgreedVersion,
    /// Further Raft groups, for keys, objects and asynchronous calls.
    Stores,
    /// Schedules, webhooks and other sources of events.
    Triggers,
    /// Protocols other than HTTP in `egress`.
    EgressProtocols,
    /// Changes of annotations that name the expected values.
    ConditionalAnnotations,
    /// All groups have the catalog's voters, and a drain moves votes and copies.
    OneMembership,
    /// Uploads go only to their holders, and copies have block checksums.
    PlacedCopies,
    /// The time is that of the majority of the clocks, and has eras.
    ClusterTime,
    /// Releases of applications, their workflows, and granted hosts.
    Releases,
    /// Certificates from ACME.
    Certificates,
    /// Name constraints in the cluster's certificate authority.
    ConstrainedAuthority,
    /// JavaScript, images, managed runtimes, settings of programs, and calls between functions.
    MoreRuntimes,
    /// Stored headers of objects, and signed URLs with `filename` or `ttl`.
    ObjectHeaders,
    /// Limits by key, shares of the store of calls, and takeover of attempts.
    FairCalls,
    /// Lambda destinations that are versions or aliases, or have their own configuration.
    QualifiedDestinations,
    /// States of triggers, Stripe and Slack webhooks, and the wider syntax of schedules.
    TriggerStates,
    /// Paths, stored inputs and long waits in workflows.
    WorkflowInputs,
    /// The role `storage`, ephemeral nodes, and zones in the catalog.
    StorageRoles,
    /// Gossip messages that exceed an IP packet are sent in pieces.
    SplitGossip,
    /// Static files of functions, and functions that consist of them.
    Assets,
    /// Channels, whose subscribers the gateways hold.
    Channels,
    /// `container`, `init`, and the start and stop timeouts of programs.
    Containers,
    /// The filters `redirect` and `waiting-room`, and parameters that drop cookies or parts of the query.
    CrowdFilters,
    /// PostgreSQL databases, and their connection limits for the whole cluster.
    Databases,
    /// `warm-up` and `fetch-cache` of functions.
    SharedSetup,
    /// `custom-metadata` of objects.
    CustomMetadata,
    /// Stores keep their entries on disk, and their quotas follow its size.
    Tables,
    /// Read-only packages, owners of namespaces, grants of streams, and the other defaults that prevent loss and leaks.
    SafeDefaults,
}

impl Feature {
    /// The first cluster version with the feature.
    pub const fn since(self) -> ClusterVersion {
        ClusterVersion(match self {
            Self::Tokens => 4,
            Self::Secrets => 5,
            Self::AgreedVersion => 6,
            Self::Stores | Self::Triggers | Self::EgressProtocols | Self::ConditionalAnnotations => 7,
            Self::OneMembership
            | Self::PlacedCopies
            | Self::ClusterTime
            | Self::Releases
            | Self::Certificates
            | Self::ConstrainedAuthority
            | Self::MoreRuntimes
            | Self::ObjectHeaders
            | Self::FairCalls
            | Self::QualifiedDestinations
            | Self::TriggerStates
            | Self::WorkflowInputs => 8,
            Self::StorageRoles
            | Self::SplitGossip
            | Self::Assets
            | Self::Channels
            | Self::Containers
            | Self::CrowdFilters
            | Self::Databases
            | Self::SharedSetup
            | Self::CustomMetadata
            | Self::Tables => 9,
            Self::SafeDefaults => 10,
        })
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The range of cluster versions that a node supports; written `5-7`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterVersionRange {
    /// A cluster at an older version has to be upgraded with an older build first.
    pub oldest: ClusterVersion,
    /// A cluster at a newer version does not admit the node.
    pub newest: ClusterVersion,
}

impl ClusterVersionRange {
    /// The range of a build that does not announce one.
    pub const WITHOUT_VERSIONS: Self = Self { oldest: ClusterVersion(1), newest: ClusterVersion::WITHOUT_VERSIONS };
    /// The range of this build.
    pub const SUPPORTED: Self = Self { oldest: ClusterVersion::WITHOUT_VERSIONS, newest: ClusterVersion::NEWEST };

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
                "the cluster is at level {cluster}, and this onrush needs at least {oldest}: upgrade all nodes to an \
                 onrush between the two first"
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
        assert!(problem(4).unwrap().contains("between the two first"));
    }
}
