//! Cluster versions and upgrades: the version that a command needs, and the one that all members support
//! (docs/internals/design/consensus.md).

use std::sync::Arc;

use onrush_types::{ClusterVersion, ClusterView, Code, CodedError, Feature, FunctionSpec, Label, NodeInfo};

use crate::{Catalog, Command, NodeRecord};

fn required_by_spec(spec: &FunctionSpec) -> ClusterVersion {
    let has_cards = spec.pictures.iter().any(|it| it.language.is_some() || it.private_fonts().next().is_some());
    let features = [(spec.process.read_only_image, Feature::ReadOnlyImages), (has_cards, Feature::Cards)];
    let used = features.into_iter().filter(|(is_used, _)| *is_used);
    used.map(|(_, feature)| feature.since()).max().unwrap_or(ClusterVersion::FIRST)
}

impl Command {
    /// The first cluster version that supports this command with all its fields, or [`ClusterVersion::FIRST`] if each
    /// version that this build runs at does. A new command or field needs an entry here.
    pub fn required_version(&self) -> ClusterVersion {
        match self {
            Self::Requested(request) => request.command.required_version().max(Feature::RequestReceipts.since()),
            Self::SetLevel { level, .. } => *level,
            Self::PutFunction { spec, .. } => required_by_spec(spec),
            Self::ApplyRelease(plan) => {
                plan.content.functions.values().map(required_by_spec).max().unwrap_or(ClusterVersion::FIRST)
            }
            Self::FormCluster { .. }
            | Self::AllocateNode { .. }
            | Self::UpdateNode { .. }
            | Self::SetZone { .. }
            | Self::ExpireNode { .. }
            | Self::SetCordoned { .. }
            | Self::RemoveNode { .. }
            | Self::SetVoters { .. }
            | Self::FormGroup { .. }
            | Self::ConfirmGroup { .. }
            | Self::RemoveFunction { .. }
            | Self::Publish { .. }
            | Self::RemoveRelease { .. }
            | Self::SetAlias { .. }
            | Self::RemoveAlias { .. }
            | Self::SetCap { .. }
            | Self::Annotate { .. }
            | Self::SetTriggers { .. }
            | Self::SetRoute { .. }
            | Self::RemoveRoute { .. }
            | Self::AddToken { .. }
            | Self::RemoveToken { .. }
            | Self::SetSecret { .. }
            | Self::RemoveSecret { .. }
            | Self::AnnounceKey { .. }
            | Self::ActivateKey { .. }
            | Self::ReencryptSecret { .. }
            | Self::RetireKey { .. }
            | Self::EndEra { .. }
            | Self::ForgetApp { .. }
            | Self::SetWorkflow { .. }
            | Self::ClaimNamespace { .. }
            | Self::GrantStream { .. }
            | Self::GrantHost { .. } => ClusterVersion::FIRST,
        }
    }

    /// Whether a cluster accepts it before its conversion: an operator may need a token, and remove a lost member.
    pub const fn is_allowed_before_conversion(&self) -> bool {
        matches!(self, Self::RemoveNode { .. } | Self::AddToken { .. } | Self::RemoveToken { .. })
    }
}

impl Catalog {
    /// The cluster version. Every member supports it, and the log contains nothing newer. Rows and snapshots are marked
    /// with it.
    pub fn level(&self) -> ClusterVersion {
        self.cluster.as_ref().and_then(|cluster| cluster.level).unwrap_or(ClusterVersion::WITHOUT_VERSIONS)
    }

    /// False while the cluster has a version below [`ClusterVersion::OLDEST`], and so accepts no changes.
    pub fn is_converted(&self) -> bool {
        self.cluster.is_none() || self.level() >= ClusterVersion::OLDEST
    }

    /// Checks that the cluster accepts changes.
    ///
    /// # Errors
    /// What its conversion waits for, as text for operators.
    pub fn check_converted(&self, view: &ClusterView) -> Result<(), String> {
        if self.is_converted() {
            return Ok(());
        }
        let awaited = match self.next_level(view) {
            Ok(_) => "a leader".to_owned(),
            Err(behind) => {
                let names: Vec<_> = behind.iter().map(Label::as_str).collect();
                let names = names.join(", ");
                format!("{names}: start them with this onrush, or run `onrush node remove` for those that are lost")
            }
        };
        Err(format!(
            "the cluster accepts no changes until it is converted from level {} to {}, which waits for {awaited}",
            self.level(),
            ClusterVersion::OLDEST
        ))
    }

    /// Checked before each proposal: commands that some members may not support must not get into the log.
    ///
    /// # Errors
    /// The command needs a newer cluster version, or this build does not support the requested one.
    pub fn allows(&self, command: &Command) -> Result<(), CodedError> {
        if let Command::SetLevel { level, .. } = command.inner()
            && *level > ClusterVersion::NEWEST
        {
            let why = format!(
                "this onrush supports level {} at most and cannot raise the cluster to {level}",
                ClusterVersion::NEWEST
            );
            return Err(CodedError { code: Code::Conflict, why });
        }
        let needed = command.required_version();
        let current = self.level();
        let allowed = if let Command::SetLevel { level, .. } = command.inner() { *level } else { current };
        if needed <= allowed {
            return Ok(());
        }
        let why = format!(
            "this needs level {needed}, and the cluster is at {current}. The level is raised when every node runs an \
             onrush that supports it: `onrush cluster status` shows which do not, and `onrush cluster upgrade \
             --finalize` skips the waiting time"
        );
        Err(CodedError { code: Code::Conflict, why })
    }

    /// The version to which the cluster can be upgraded: the present one if no node supports a newer one.
    ///
    /// # Errors
    /// The members that block the upgrade: they support no newer version, or the failure detector considers them dead.
    pub fn next_level(&self, view: &ClusterView) -> Result<ClusterVersion, Vec<Label>> {
        let running = |node: &NodeRecord| view.get(node.id).filter(|info| info.alive);
        let lacking = |version: ClusterVersion| {
            // An ephemeral node would return as a new one, which has to support the version.
            // An older build has not been stopped for the conversion, and its operator may be holding the version.
            let blocks = |info: &Arc<NodeInfo>| {
                info.levels.newest < version || (!self.is_converted() && info.levels.is_of_older_build())
            };
            let lacks = |node: &NodeRecord| running(node).map_or(!node.roles.ephemeral, blocks);
            self.nodes.values().filter(|node| lacks(node)).map(|node| node.name.clone()).collect::<Vec<_>>()
        };

        let current = self.level();
        let next = if self.is_converted() {
            let supported = self.nodes.values().filter_map(|node| Some(running(node)?.levels.newest));
            let Some(next) = supported.filter(|version| *version > current).min() else { return Ok(current) };
            next
        } else {
            ClusterVersion::OLDEST
        };
        let behind = lacking(next);
        if behind.is_empty() { Ok(next) } else { Err(behind) }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use onrush_types::{ClusterId, ClusterVersionRange, NodeAddresses, NodeId, RequestId, Roles};

    use super::*;
    use crate::Proposal;

    fn label(text: &str) -> Label {
        text.parse().unwrap()
    }

    pub(crate) fn apply(catalog: &mut Catalog, command: Command) -> Result<(), CodedError> {
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: 1, command }).accepted().map(drop)
    }

    /// A cluster of nodes `a`, `b` and `c`, formed before cluster versions existed.
    pub(crate) fn formed() -> Catalog {
        let peer = "127.0.0.1:7071".to_owned();
        let roles = Roles::default();
        let cluster = ClusterId::new();
        let name = label("a");
        let mut catalog = Catalog::default();
        apply(&mut catalog, Command::FormCluster { cluster, voters: 3, name, peer: peer.clone(), roles }).unwrap();
        for name in ["b", "c"] {
            let join = Command::AllocateNode { name: label(name), peer: peer.clone(), roles, token: None };
            apply(&mut catalog, join).unwrap();
        }
        catalog
    }

    /// A cluster view in which the nodes support these versions, and the ones before them; 0 stands for a dead node.
    pub(crate) fn view(newest: [u8; 3]) -> ClusterView {
        let address = ([127, 0, 0, 1], 1).into();
        let info = |(id, newest)| NodeInfo {
            id: NodeId(id),
            name: label("n"),
            addresses: NodeAddresses { gateway: address, api: address, peer: address },
            roles: Roles::default(),
            slots: 1,
            speed: 100,
            zone: None,
            generation: 1,
            draining: false,
            ready: true,
            alive: newest > 0,
            disk_full: false,
            disk_low: false,
            disk_bytes: 0,
            behind_at: None,
            version: String::new(),
            levels: ClusterVersionRange {
                oldest: ClusterVersion(u8::saturating_sub(newest, 1)),
                newest: ClusterVersion(newest),
            },
            lacks: Vec::new(),
        };
        let nodes = (1..).zip(newest).map(|node| (NodeId(node.0), Arc::new(info(node)))).collect();
        ClusterView { me: NodeId(1), nodes }
    }

    const fn to(level: u8) -> Command {
        Command::SetLevel { level: ClusterVersion(level), held: false }
    }

    fn held_back(names: &[&str]) -> Result<ClusterVersion, Vec<Label>> {
        Err(names.iter().map(|name| label(name)).collect())
    }

    #[test]
    fn the_version_is_raised_to_what_every_member_supports() {
        let mut catalog = formed();
        apply(&mut catalog, to(10)).unwrap();
        assert_eq!(catalog.next_level(&view([10, 10, 0])), Ok(ClusterVersion(10)), "no node supports a newer one");
        assert_eq!(catalog.next_level(&view([11, 10, 0])), held_back(&["b", "c"]));
        assert_eq!(catalog.next_level(&view([12, 11, 13])), Ok(ClusterVersion(11)));
        apply(&mut catalog, to(11)).unwrap();
        assert_eq!(catalog.next_level(&view([12, 11, 13])), held_back(&["b"]));
        assert_eq!(catalog.next_level(&ClusterView::empty(NodeId(1))), Ok(ClusterVersion(11)));
    }

    #[test]
    fn an_old_cluster_goes_straight_to_the_oldest_supported_version_once_all_members_run_this_build() {
        for level in [7, 9] {
            let mut catalog = formed();
            apply(&mut catalog, to(level)).unwrap();
            assert_eq!(catalog.next_level(&view([11, 10, 0])), held_back(&["b", "c"]));
            assert!(catalog.check_converted(&view([11, 10, 0])).unwrap_err().contains("waits for b, c: start them"));
            assert_eq!(catalog.next_level(&view([11, 11, 11])), Ok(ClusterVersion::OLDEST));

            apply(&mut catalog, to(10)).unwrap();
            assert_eq!(catalog.check_converted(&view([11, 10, 0])), Ok(()));
        }
    }

    #[test]
    fn the_version_is_never_lowered_or_raised_beyond_this_build() {
        let mut catalog = formed();
        apply(&mut catalog, to(10)).unwrap();
        assert!(catalog.allows(&Command::SetVoters { wanted: 3 }).is_ok() && catalog.allows(&to(11)).is_ok());
        assert!(catalog.allows(&to(ClusterVersion::NEWEST.0 + 1)).is_err(), "it would exclude every node");
        assert_eq!(apply(&mut catalog, to(9)).unwrap_err().code, Code::Conflict);
    }
}
