//! Commands: the only way to change the catalog.

use std::{collections::BTreeMap, sync::Arc};

use crate::{AppName, ClientRequest, Grant, Receipt, ReleasePlan};
use onrush_types::{
    AliasTarget, Annotations, ClusterId, ClusterVersion, CodedError, Digest, EncryptedValue, FunctionName,
    FunctionSpec, KeyId, Label, NodeId, Rate, ReleaseNumber, RequestId, Revision, Roles, RouteName, RouteSpec,
    SecretName, TriggerSpec, VersionNumber, WorkflowName, WorkflowSpec,
};

/// A change of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "commands are rare, and most are deploys")]
pub enum Command {
    /// The first entry of the log: gives the cluster its identity and registers its founder as node 1.
    FormCluster {
        /// The new cluster's id.
        cluster: ClusterId,
        /// Number of voters: 1, 3, 5 or 7.
        voters: u8,
        /// The founder's name.
        name: Label,
        /// The founder's peer address, `host:port`.
        peer: String,
        /// The founder's roles.
        roles: Roles,
    },
    /// Registers a node and allocates an id that was never used before.
    AllocateNode {
        /// The name, which no other node has.
        name: Label,
        /// The peer address, `host:port`.
        peer: String,
        /// The roles.
        roles: Roles,
        /// The join token, in a cluster that requires one.
        token: Option<Label>,
    },
    /// Updates the address and the roles of a node; proposed by the node itself.
    UpdateNode {
        /// The node.
        node: NodeId,
        /// The peer address, `host:port`.
        peer: String,
        /// The roles.
        roles: Roles,
    },
    /// Excludes a node from scheduling, or includes it again; survives restarts.
    SetCordoned {
        /// The node.
        node: NodeId,
        /// Whether the node is excluded.
        cordoned: bool,
    },
    /// Removes a node from the cluster. Its id is never reused.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// Removes an ephemeral node that has stopped or is silent. It may join again, with a new id.
    ExpireNode {
        /// The node.
        node: NodeId,
    },
    /// Updates the zone of a node; proposed by the node itself.
    SetZone {
        /// The node.
        node: NodeId,
        /// The zone.
        zone: Option<String>,
    },
    /// Changes the number of voters.
    SetVoters {
        /// 1, 3, 5 or 7.
        wanted: u8,
    },
    /// Raises the cluster version to one that every member supports, or holds it. It is never lowered.
    SetLevel {
        /// The new version.
        level: ClusterVersion,
        /// Whether automatic upgrades are suspended until this command comes again.
        held: bool,
    },
    /// Registers a further Raft group; proposed by the node that will form it. Changes nothing if the group is formed,
    /// or another node is about to form it.
    FormGroup {
        /// The group, from 1 to [`HIGHEST_GROUP`](crate::HIGHEST_GROUP).
        group: u64,
        /// The node, which has the role control.
        founder: NodeId,
    },
    /// Reports that a group is formed; proposed by its founder.
    ConfirmGroup {
        /// The group.
        group: u64,
        /// The node that formed it. If another one has replaced it as the founder, nothing changes.
        founder: NodeId,
    },
    /// Adds a version to a function, and creates the function if it does not exist. A spec equal to the newest
    /// version's changes nothing.
    PutFunction {
        /// The function.
        name: FunctionName,
        /// The new version's spec.
        spec: FunctionSpec,
        /// Refuse unless the function was last changed by this revision; 0 means that it must not exist.
        expected: Option<Revision>,
    },
    /// Removes a function with all its versions.
    RemoveFunction {
        /// The function.
        name: FunctionName,
        /// Also remove the routes that point to the function, instead of refusing.
        with_routes: bool,
    },
    /// Publishes a function's newest version: it gets the next release number and is retained until the release is
    /// removed. A version that is published already, or has the same spec as the last release, keeps that release.
    Publish {
        /// The function.
        name: FunctionName,
        /// Data that the publisher wants to read back.
        annotations: Annotations,
        /// Refuse unless the function got its newest version by this revision.
        expected: Option<Revision>,
    },
    /// Withdraws a release. Its version is then dropped like one that was never published.
    RemoveRelease {
        /// The function.
        name: FunctionName,
        /// The release; its number is never reused.
        release: ReleaseNumber,
    },
    /// Creates or changes an alias. The versions that it names are published.
    SetAlias {
        /// The function.
        name: FunctionName,
        /// The alias.
        alias: Label,
        /// The new target.
        target: AliasTarget,
        /// Data that the client wants to read back; none keeps the present data.
        annotations: Option<Annotations>,
        /// Refuse unless the alias was last changed by this revision; 0 means that it must not exist.
        expected: Option<Revision>,
    },
    /// Removes an alias. The versions that it named stay published.
    RemoveAlias {
        /// The function.
        name: FunctionName,
        /// The alias.
        alias: Label,
    },
    /// Limits the concurrent calls of a function, independently of its versions.
    SetCap {
        /// The function.
        name: FunctionName,
        /// Maximum concurrent calls in the whole cluster; 0 refuses all calls, none applies the limits of the
        /// versions.
        cap: Option<u32>,
    },
    /// Changes the annotations of a function.
    Annotate {
        /// The function.
        name: FunctionName,
        /// New values by name; none removes an annotation. Others stay as they are.
        changes: BTreeMap<String, Option<String>>,
        /// Refuse unless the function has these annotations.
        expected: Option<ExpectedAnnotations>,
    },
    /// Replaces all triggers of a function. Those that are equal stay as they are.
    SetTriggers {
        /// The function.
        name: FunctionName,
        /// The triggers by name, which no other function of the namespace may use.
        triggers: BTreeMap<Label, TriggerSpec>,
    },
    /// Creates or replaces a route. An equal route changes nothing.
    SetRoute {
        /// The route.
        name: RouteName,
        /// The new definition.
        spec: RouteSpec,
        /// Whether the filters need an idempotent function. The proposer decides that, because the catalog does not
        /// interpret filters.
        needs_idempotence: bool,
        /// Refuse unless the route was last changed by this revision; 0 means that it must not exist.
        expected: Option<Revision>,
    },
    /// Removes a route.
    RemoveRoute {
        /// The route.
        name: RouteName,
    },
    /// Adds a token. Only the hash of its secret is stored.
    AddToken {
        /// The name, which no other valid token has.
        name: Label,
        /// sha256 of the secret.
        hash: Digest,
        /// What the token allows.
        grant: Grant,
        /// Lifetime in milliseconds.
        life_ms: u64,
        /// Rate limit per node for requests with this token; none means no limit.
        rate: Option<Rate>,
    },
    /// Revokes a token.
    RemoveToken {
        /// The token.
        name: Label,
    },
    /// Sets a secret's value, which the proposer encrypted with the current key.
    SetSecret {
        /// The secret.
        name: SecretName,
        /// The encrypted value.
        value: EncryptedValue,
    },
    /// Removes a secret that no function names.
    RemoveSecret {
        /// The secret.
        name: SecretName,
    },
    /// Announces the key that will replace the current one. Nodes get the key itself from each other, not from the
    /// catalog.
    AnnounceKey {
        /// The current key.
        current: KeyId,
        /// The new key.
        next: KeyId,
    },
    /// Activates the announced key: every live node has it.
    ActivateKey {
        /// The new key.
        key: KeyId,
    },
    /// Stores a value again, encrypted with the current key. The value itself does not change.
    ReencryptSecret {
        /// The secret.
        name: SecretName,
        /// The revision that set the value.
        changed: Revision,
        /// The value, encrypted with the current key.
        value: EncryptedValue,
    },
    /// Drops a replaced key that no secret uses any more.
    RetireKey {
        /// The key.
        key: KeyId,
    },
    /// Records that the cluster's time was set back, so that expired tokens and signed URLs stay expired.
    EndEra {
        /// The era that ends. If it has ended already, nothing changes.
        era: u64,
        /// The latest time of that era, in milliseconds since the epoch.
        latest_ms: u64,
    },
    /// Sets the functions, routes, triggers and workflows of a manifest atomically. A refusal has all problems.
    ApplyRelease(Box<ReleasePlan>),
    /// Removes an application with its releases. Its resources stay.
    ForgetApp {
        /// The application.
        name: AppName,
    },
    /// Replaces or removes a workflow that a release has defined.
    SetWorkflow {
        /// The workflow.
        name: WorkflowName,
        /// The new steps; none removes the workflow.
        spec: Option<WorkflowSpec>,
    },
    /// Lets a namespace set routes for a host, or revokes that.
    GrantHost {
        /// As in a route: `example.com` or `*.example.com`.
        host: String,
        /// The namespace; none revokes the grant.
        namespace: Option<Label>,
    },
    /// Records an application before its first release, so that no other one takes its namespace by default.
    ClaimNamespace {
        /// The application.
        name: AppName,
        /// Whether other applications may be in the namespace.
        is_shared: bool,
    },
    /// Lets a namespace have triggers on a NATS stream, or revokes that.
    GrantStream {
        /// The name of the stream.
        stream: String,
        /// The namespace.
        namespace: Label,
        /// False revokes the grant, and removes the namespace's triggers on the stream.
        is_granted: bool,
    },
    /// Another command on behalf of a client. Its outcome has a [`Receipt`].
    Requested(Box<ClientRequest>),
}

/// The annotations of a function whose names begin with a prefix, as a client has read them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedAnnotations {
    /// The prefix.
    pub prefix: String,
    /// All annotations with this prefix.
    pub values: Annotations,
}

impl ExpectedAnnotations {
    /// Those of `annotations` whose names begin with `prefix`.
    pub fn select(annotations: &Annotations, prefix: &str) -> Self {
        let selected = annotations.iter().filter(|(name, _)| name.starts_with(prefix));
        let values = selected.map(|(name, value)| (name.clone(), value.clone())).collect();
        Self { prefix: prefix.to_owned(), values }
    }
}

impl Command {
    /// Whether the command can make the catalog noticeably larger. Commands that operators need to repair a full
    /// cluster do not count.
    pub fn grows_catalog(&self) -> bool {
        match self {
            Self::PutFunction { .. }
            | Self::Publish { .. }
            | Self::SetAlias { .. }
            | Self::SetRoute { .. }
            | Self::ClaimNamespace { .. }
            | Self::SetSecret { .. } => true,
            Self::Requested(request) => request.command.grows_catalog(),
            Self::ApplyRelease(plan) => plan.origin.restores.is_none(),
            Self::SetWorkflow { spec, .. } => spec.is_some(),
            Self::SetTriggers { triggers, .. } => !triggers.is_empty(),
            Self::Annotate { changes, .. } => changes.values().any(Option::is_some),
            Self::FormCluster { .. }
            | Self::AllocateNode { .. }
            | Self::UpdateNode { .. }
            | Self::SetCordoned { .. }
            | Self::RemoveNode { .. }
            | Self::ExpireNode { .. }
            | Self::SetZone { .. }
            | Self::SetVoters { .. }
            | Self::SetLevel { .. }
            | Self::FormGroup { .. }
            | Self::ConfirmGroup { .. }
            | Self::RemoveFunction { .. }
            | Self::RemoveRelease { .. }
            | Self::RemoveAlias { .. }
            | Self::SetCap { .. }
            | Self::RemoveRoute { .. }
            | Self::AddToken { .. }
            | Self::RemoveToken { .. }
            | Self::RemoveSecret { .. }
            | Self::AnnounceKey { .. }
            | Self::ActivateKey { .. }
            | Self::ReencryptSecret { .. }
            | Self::RetireKey { .. }
            | Self::ForgetApp { .. }
            | Self::GrantHost { .. }
            | Self::GrantStream { .. }
            | Self::EndEra { .. } => false,
        }
    }
}

/// A command with its idempotency key and the proposer's time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The idempotency key: repeating it returns the first outcome and changes nothing.
    pub request: RequestId,
    /// The proposer's wall clock, in milliseconds since the epoch: `apply` has no clock of its own.
    pub at_ms: u64,
    /// The command.
    pub command: Command,
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The command took effect, or the catalog was in that state already.
    Done,
    /// The node got this id.
    NodeAllocated(NodeId),
    /// The function has this version.
    FunctionPut {
        /// The version's number.
        version: VersionNumber,
        /// Whether the command created it; false if it was the newest version already.
        changed: bool,
    },
    /// The function's version has this release number.
    Published {
        /// The release number.
        release: ReleaseNumber,
        /// The version.
        version: VersionNumber,
        /// Whether the command published it; false if it was published already.
        changed: bool,
    },
    /// The alias has the requested target.
    AliasPut {
        /// Whether the command changed it.
        changed: bool,
    },
    /// The route has the requested definition.
    RoutePut {
        /// Whether the command changed it.
        changed: bool,
    },
    /// The command violates a rule; nothing changed. Stored with the request on every replica.
    Refused(CodedError),
}

/// A committed command: its outcome and the catalog's revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The catalog's revision after the command.
    pub revision: Revision,
    /// The outcome.
    pub outcome: Outcome,
    /// Only for [`Command::Requested`].
    pub receipt: Option<Arc<Receipt>>,
}

impl Committed {
    /// An outcome without a receipt.
    pub const fn new(revision: Revision, outcome: Outcome) -> Self {
        Self { revision, outcome, receipt: None }
    }

    /// Turns a refusal into an error.
    ///
    /// # Errors
    /// The refusal.
    pub fn accepted(self) -> Result<(Revision, Outcome), CodedError> {
        match self.outcome {
            Outcome::Refused(refusal) => Err(refusal),
            outcome @ (Outcome::Done
            | Outcome::NodeAllocated(_)
            | Outcome::FunctionPut { .. }
            | Outcome::Published { .. }
            | Outcome::AliasPut { .. }
            | Outcome::RoutePut { .. }) => Ok((self.revision, outcome)),
        }
    }
}
