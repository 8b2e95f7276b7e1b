//! Cluster versions and upgrades: the version that a command needs, and the one that all members support
//! (docs/internals/design/consensus.md).

use onrush_types::{
    AsyncPolicy, ClusterVersion, ClusterView, Code, CodedError, EgressRule, Feature, FunctionSpec, Label, RuntimeKind,
    TriggerSpec,
};

use crate::{ActiveKeys, Catalog, Command, Function, Grant, ReleaseContent};

impl Command {
    /// The first cluster version that supports this command with all its fields. A new command or field needs an entry
    /// here.
    pub fn required_version(&self) -> ClusterVersion {
        let feature = match self {
            Self::ClaimNamespace { .. } | Self::GrantStream { .. } => Feature::SafeDefaults,
            Self::SetLevel { level, .. } => return (*level).max(Feature::AgreedVersion.since()),
            Self::SetTriggers { triggers, .. } => {
                return triggers.values().map(TriggerSpec::required_version).fold(Feature::Triggers.since(), Ord::max);
            }
            Self::PutFunction { spec, .. } if version_of_fields(spec) > ClusterVersion::FIRST => {
                return version_of_fields(spec);
            }
            Self::FormCluster { roles, .. } | Self::AllocateNode { roles, .. } | Self::UpdateNode { roles, .. }
                if *roles != roles.basic() =>
            {
                Feature::StorageRoles
            }
            Self::SetZone { .. } | Self::ExpireNode { .. } | Self::AddToken { grant: Grant::JoinEphemeral(_), .. } => {
                Feature::StorageRoles
            }
            Self::SetRoute { spec, .. } if spec.has_crowd_filters() => Feature::CrowdFilters,
            Self::ApplyRelease(plan) => return version_of_release(&plan.content),
            Self::EndEra { .. } => Feature::ClusterTime,
            Self::ForgetApp { .. } | Self::SetWorkflow { .. } | Self::GrantHost { .. } => Feature::Releases,
            Self::FormGroup { .. } | Self::ConfirmGroup { .. } => Feature::Stores,
            Self::Annotate { expected: Some(_), .. } => Feature::ConditionalAnnotations,
            // Older builds refuse such a spec in `apply`, so their catalogs would differ.
            Self::PutFunction { spec, .. } if spec.egress.iter().any(|entry| EgressRule::has_other_scheme(entry)) => {
                Feature::EgressProtocols
            }
            Self::PutFunction { spec, .. } if !spec.secrets.is_empty() => Feature::Secrets,
            Self::AddToken { rate: Some(_), .. }
            | Self::SetSecret { .. }
            | Self::RemoveSecret { .. }
            | Self::AnnounceKey { .. }
            | Self::ActivateKey { .. }
            | Self::ReencryptSecret { .. }
            | Self::RetireKey { .. } => Feature::Secrets,
            Self::AllocateNode { token: Some(_), .. }
            | Self::AddToken { rate: None, .. }
            | Self::RemoveToken { .. } => Feature::Tokens,
            Self::FormCluster { .. }
            | Self::AllocateNode { token: None, .. }
            | Self::UpdateNode { .. }
            | Self::SetCordoned { .. }
            | Self::RemoveNode { .. }
            | Self::SetVoters { .. }
            | Self::PutFunction { .. }
            | Self::RemoveFunction { .. }
            | Self::Publish { .. }
            | Self::RemoveRelease { .. }
            | Self::SetAlias { .. }
            | Self::RemoveAlias { .. }
            | Self::SetCap { .. }
            | Self::Annotate { expected: None, .. }
            | Self::SetRoute { .. }
            | Self::RemoveRoute { .. } => return ClusterVersion::FIRST,
        };
        feature.since()
    }
}

impl Function {
    /// The lowest cluster version that can read all fields of the retained versions and the triggers.
    /// [`Catalog::row_version`] covers everything else.
    pub fn format_version(&self) -> ClusterVersion {
        let of_versions = self.versions.values().map(|version| version_of_fields(&version.spec));
        let of_versions = of_versions.fold(ClusterVersion::FIRST, Ord::max);
        self.triggers.values().map(|trigger| trigger.spec.required_version()).fold(of_versions, Ord::max)
    }
}

/// The first cluster version whose builds drop no part of this release.
fn version_of_release(content: &ReleaseContent) -> ClusterVersion {
    let feature = if !content.bindings.databases.is_empty() {
        Feature::Databases
    } else if content.bindings.routes.values().any(|route| route.spec.has_crowd_filters()) {
        Feature::CrowdFilters
    } else {
        Feature::Releases
    };
    content.functions.values().map(version_of_fields).fold(feature.since(), Ord::max)
}

/// The first cluster version whose builds drop no field of this spec.
fn version_of_fields(spec: &FunctionSpec) -> ClusterVersion {
    let is_js = spec.runtime == RuntimeKind::Js;
    if spec.process.scratch.is_some() {
        Feature::SafeDefaults.since()
    } else if spec.assets.is_some() || spec.runtime == RuntimeKind::Static {
        Feature::Assets.since()
    } else if !spec.channels.is_empty() {
        Feature::Channels.since()
    } else if !spec.databases.is_empty() {
        Feature::Databases.since()
    } else if !spec.warm_up.is_empty() || spec.fetch_cache {
        Feature::SharedSetup.since()
    } else if spec.process.has_container_settings() {
        Feature::Containers.since()
    } else if is_js || !spec.process.is_basic() || spec.starts_work() {
        Feature::MoreRuntimes.since()
    } else if !spec.async_policy.queue.is_unlimited() {
        Feature::FairCalls.since()
    } else if !spec.stores.is_empty() || spec.async_policy != AsyncPolicy::default() {
        Feature::Stores.since()
    } else {
        ClusterVersion::FIRST
    }
}

impl Catalog {
    /// The cluster version. Every member supports it, and the log contains nothing newer.
    pub fn level(&self) -> ClusterVersion {
        self.agreed_level().unwrap_or(ClusterVersion::WITHOUT_VERSIONS)
    }

    /// The lowest cluster version that can read all of this catalog; snapshots are marked with it.
    pub fn format_version(&self) -> ClusterVersion {
        self.agreed_level().unwrap_or_else(|| {
            let functions = self.functions.values().map(|function| function.format_version());
            functions.fold(self.row_version(), Ord::max)
        })
    }

    /// The version that rows are marked with, except that the row of a function may need a higher one. So a change
    /// does not have to look at all functions.
    pub fn row_version(&self) -> ClusterVersion {
        let of_content = || {
            let has_secrets = !self.secrets.is_empty() || self.keys != ActiveKeys::default();
            match (self.groups.is_empty(), has_secrets, self.tokens.is_empty()) {
                (false, _, _) => Feature::Stores.since(),
                (true, true, _) => Feature::Secrets.since(),
                (true, false, false) => Feature::Tokens.since(),
                (true, false, true) => ClusterVersion::FIRST,
            }
        };
        self.agreed_level().unwrap_or_else(of_content)
    }

    fn agreed_level(&self) -> Option<ClusterVersion> {
        self.cluster.as_ref()?.level
    }

    /// Checked before each proposal: commands that some members may not support must not get into the log.
    ///
    /// # Errors
    /// The command needs a newer cluster version, or this build does not support the requested one.
    pub fn allows(&self, command: &Command) -> Result<(), CodedError> {
        if let Command::SetLevel { level, .. } = command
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
        let allowed = if let Command::SetLevel { level, .. } = command { *level } else { current };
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
        let current = self.level();
        let mut newer = Vec::new();
        let mut behind = Vec::new();
        for node in self.nodes.values() {
            match view.get(node.id).filter(|info| info.alive) {
                Some(info) if info.levels.newest > current => newer.push(info.levels.newest),
                // It would return as a new node, which has to support the version.
                None if node.is_ephemeral(view) => {}
                Some(_) | None => behind.push(node.name.clone()),
            }
        }
        match newer.into_iter().min() {
            None => Ok(current),
            Some(next) if behind.is_empty() => Ok(next),
            Some(_) => Err(behind),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use onrush_types::{
        ArtifactRef, ClusterId, ClusterVersionRange, Digest, FunctionName, ImageRef, NodeAddresses, NodeId, NodeInfo,
        RequestId, Roles, RuntimeKind,
    };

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

    /// A cluster view in which the nodes support these versions; 0 stands for a dead node.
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
            version: String::new(),
            levels: ClusterVersionRange { oldest: ClusterVersion(1), newest: ClusterVersion(newest) },
            lacks: Vec::new(),
        };
        let nodes = (1..).zip(newest).map(|node| (NodeId(node.0), Arc::new(info(node)))).collect();
        ClusterView { me: NodeId(1), nodes }
    }

    const fn to(level: u8) -> Command {
        Command::SetLevel { level: ClusterVersion(level), held: false }
    }

    #[test]
    fn the_version_is_raised_to_what_every_member_supports() {
        let mut catalog = formed();
        let held_back = |names: &[&str]| Err(names.iter().map(|name| label(name)).collect::<Vec<_>>());
        assert_eq!(catalog.next_level(&view([5, 5, 0])), Ok(ClusterVersion(5)), "no node supports a newer one");
        assert_eq!(catalog.next_level(&view([6, 5, 0])), held_back(&["b", "c"]));
        assert_eq!(catalog.next_level(&view([7, 6, 8])), Ok(ClusterVersion(6)));
        apply(&mut catalog, to(6)).unwrap();
        assert_eq!(catalog.next_level(&view([7, 6, 8])), held_back(&["b"]));
        assert_eq!(catalog.next_level(&ClusterView::empty(NodeId(1))), Ok(ClusterVersion(6)));
    }

    #[test]
    fn egress_of_other_protocols_than_http_needs_version_7() {
        let put = |entry: &str| {
            let artifact = ArtifactRef { digest: Digest([1; 32]), size: 1 };
            let mut spec = FunctionSpec::new(RuntimeKind::Process, artifact);
            spec.egress = vec![entry.to_owned()];
            let name = FunctionName::new(label("default"), label("shop"));
            Command::PutFunction { name, spec, expected: None }
        };
        assert_eq!(put("https://a.example").required_version(), ClusterVersion::FIRST);
        assert_eq!(put("postgres://a.example").required_version(), ClusterVersion(7));
    }

    #[test]
    fn filters_for_crowds_need_version_9() {
        for (filter, version) in [
            (serde_json::json!({ "use": "cache", "ttl": "1s" }), 3),
            (serde_json::json!({ "use": "cache", "cookies": "keep" }), 9),
            (serde_json::json!({ "use": "coalesce", "drop-query": ["fbclid"] }), 9),
            (serde_json::json!({ "use": "redirect", "to": "/a" }), 9),
            (serde_json::json!({ "use": "waiting-room", "new-users": "1/s" }), 9),
        ] {
            let spec = serde_json::json!({ "path": "/", "function": "f", "filters": [filter] });
            let spec: onrush_types::RouteSpec = serde_json::from_value(spec).unwrap();
            let name = onrush_types::RouteName::new(label("default"), label("r"));
            let set = Command::SetRoute { name, spec, needs_idempotence: false, expected: None };
            assert_eq!(set.required_version(), ClusterVersion(version), "{filter}");
        }
    }

    #[test]
    fn javascript_needs_version_8() {
        let spec = FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([1; 32]), size: 1 });
        let name = FunctionName::new(label("default"), label("shop"));
        assert_eq!(Command::PutFunction { name, spec, expected: None }.required_version(), ClusterVersion(8));
    }

    #[test]
    fn an_image_needs_version_8() {
        let config = ArtifactRef { digest: Digest([1; 32]), size: 1 };
        let mut spec = FunctionSpec::new(RuntimeKind::Process, config);
        spec.process.image = Some(Box::new(ImageRef { reference: "nginx".to_owned(), config, layers: vec![config] }));
        let name = FunctionName::new(label("default"), label("shop"));
        assert_eq!(Command::PutFunction { name, spec, expected: None }.required_version(), ClusterVersion(8));
    }

    #[test]
    fn the_version_is_never_lowered_and_older_clusters_cannot_hold_it() {
        let mut catalog = formed();
        let hold = |level| Command::SetLevel { level: ClusterVersion(level), held: true };
        assert_eq!(
            (catalog.level(), catalog.format_version()),
            (ClusterVersion::WITHOUT_VERSIONS, ClusterVersion::FIRST)
        );
        let refusal = catalog.allows(&hold(5)).unwrap_err();
        assert!(refusal.why.contains("level 6") && refusal.why.contains("cluster status"), "{refusal}");
        assert!(catalog.allows(&Command::SetVoters { wanted: 3 }).is_ok());
        assert!(catalog.allows(&to(6)).is_ok());
        assert_eq!(
            catalog.allows(&to(ClusterVersion::NEWEST.0 + 1)).unwrap_err().code,
            Code::Conflict,
            "it would exclude every node"
        );
        apply(&mut catalog, to(6)).unwrap();
        assert!(catalog.allows(&hold(6)).is_ok());
        apply(&mut catalog, to(7)).unwrap();
        assert_eq!((catalog.level(), catalog.format_version()), (ClusterVersion(7), ClusterVersion(7)));
        assert_eq!(apply(&mut catalog, to(6)).unwrap_err().code, Code::Conflict);
    }

    #[test]
    fn functions_with_stores_need_version_7() {
        let mut catalog = formed();
        let artifact = ArtifactRef { digest: Digest([1; 32]), size: 1 };
        let stores = vec!["sessions".to_owned()];
        let spec = FunctionSpec { stores, ..FunctionSpec::new(RuntimeKind::Wasm, artifact) };
        let put = Command::PutFunction { name: FunctionName::new(label("default"), label("f")), spec, expected: None };
        let refusal = catalog.allows(&put).unwrap_err();
        assert!(refusal.why.contains("level 7"), "{refusal}");
        apply(&mut catalog, put).unwrap();
        assert_eq!((catalog.row_version(), catalog.format_version()), (ClusterVersion::FIRST, ClusterVersion(7)));
    }

    #[test]
    fn webhooks_of_stripe_and_slack_need_version_8() {
        for (format, version) in [("standard", 7), ("svix", 7), ("stripe", 8), ("slack", 8)] {
            let spec = serde_json::from_value(serde_json::json!({ "webhook": { "secret": "key", "format": format } }));
            let triggers = [(label("hook"), spec.unwrap())].into();
            let set = Command::SetTriggers { name: FunctionName::new(label("default"), label("f")), triggers };
            assert_eq!(set.required_version(), ClusterVersion(version), "{format}");
        }
    }

    #[test]
    fn further_groups_need_version_7() {
        let mut catalog = formed();
        let form = Command::FormGroup { group: 1, founder: NodeId(1) };
        for command in [&form, &Command::ConfirmGroup { group: 1, founder: NodeId(1) }] {
            assert!(catalog.allows(command).unwrap_err().why.contains("level 7"), "{command:?}");
        }
        apply(&mut catalog, form).unwrap();
        assert_eq!((catalog.row_version(), catalog.format_version()), (ClusterVersion(7), ClusterVersion(7)));
    }
}
