//! Proposals and their outcomes.

use std::sync::Arc;

use onrush_catalog::{Command, Committed, Outcome, Proposal, Receipt};
use onrush_types::{
    ClusterId, ClusterVersion, Code, CodedError, FunctionName, FunctionSpec, KeyId, Label, NodeId, ReleaseNumber,
    Revision, Roles, VersionNumber,
};

use super::{
    app,
    fields::{cluster_id, label, level, request_id, roles, voters},
    invalid, owner, release,
    request::{decode_request, encode_request},
    route, secret, token, trigger,
};
use crate::{
    FormatError,
    internal::{self, committed::Outcome as WireOutcome, proposal::Command as WireCommand},
};

impl From<&Proposal> for internal::Proposal {
    fn from(proposal: &Proposal) -> Self {
        let request = proposal.request.0.as_bytes().to_vec().into();
        let client = encode_request(&proposal.command);
        Self { request, at_ms: proposal.at_ms, command: Some((&proposal.command).into()), client }
    }
}

impl TryFrom<internal::Proposal> for Proposal {
    type Error = FormatError;

    fn try_from(wire: internal::Proposal) -> Result<Self, FormatError> {
        let request = request_id(&wire.request).ok_or_else(|| invalid("Proposal", "request"))?;
        // protobuf drops commands that this build does not know.
        let command = wire.command.ok_or_else(|| invalid("Proposal", "command"))?.try_into()?;
        Ok(Self { request, at_ms: wire.at_ms, command: decode_request(wire.client, command)? })
    }
}

impl From<&Command> for WireCommand {
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn from(command: &Command) -> Self {
        match command {
            Command::Requested(request) => (&request.command).into(),
            Command::FormCluster { cluster, voters, name, peer, roles } => {
                Self::FormCluster(form_cluster(*cluster, *voters, name, peer, *roles))
            }
            Command::AllocateNode { name, peer, roles, token } => {
                Self::AllocateNode(allocate_node(name, peer, *roles, token.as_ref()))
            }
            Command::UpdateNode { node, peer, roles } => Self::UpdateNode(update_node(*node, peer, *roles)),
            Command::SetCordoned { node, cordoned } => {
                Self::SetCordoned(internal::SetCordoned { node: node.0, cordoned: *cordoned })
            }
            Command::RemoveNode { node } => Self::RemoveNode(internal::RemoveNode { node: node.0 }),
            Command::ExpireNode { node } => Self::ExpireNode(internal::RemoveNode { node: node.0 }),
            Command::SetZone { node, zone } => Self::SetZone(internal::SetZone { node: node.0, zone: zone.clone() }),
            Command::SetVoters { wanted } => Self::SetVoters(internal::SetVoters { wanted: u32::from(*wanted) }),
            Command::SetLevel { level, held } => Self::SetLevel(set_level(*level, *held)),
            Command::FormGroup { group, founder } => {
                Self::FormGroup(internal::FormGroup { group: *group, founder: founder.0 })
            }
            Command::ConfirmGroup { group, founder } => {
                Self::ConfirmGroup(internal::ConfirmGroup { group: *group, founder: founder.0 })
            }
            Command::EndEra { era, latest_ms } => Self::EndEra(internal::EndEra { era: *era, latest_ms: *latest_ms }),
            Command::PutFunction { name, spec, expected } => Self::PutFunction(put_function(name, spec, *expected)),
            Command::RemoveFunction { name, with_routes } => {
                Self::RemoveFunction(internal::RemoveFunction { name: Some(name.into()), with_routes: *with_routes })
            }
            Command::SetTriggers { name, triggers } => Self::SetTriggers(trigger::set(name, triggers)),
            Command::SetRoute { name, spec, needs_idempotence, expected } => {
                Self::SetRoute(route::set(name, spec, *needs_idempotence, *expected))
            }
            Command::RemoveRoute { name } => Self::RemoveRoute(internal::RemoveRoute { name: Some(name.into()) }),
            Command::Publish { name, annotations, expected } => {
                Self::Publish(release::publish(name, annotations, *expected))
            }
            Command::RemoveRelease { name, release } => Self::RemoveRelease(release::remove(name, *release)),
            Command::SetAlias { name, alias, target, annotations, expected } => {
                Self::SetAlias(release::set_alias(name, alias, target, annotations.as_ref(), *expected))
            }
            Command::RemoveAlias { name, alias } => Self::RemoveAlias(release::remove_alias(name, alias)),
            Command::SetCap { name, cap } => Self::SetCap(internal::SetCap { name: Some(name.into()), cap: *cap }),
            Command::Annotate { name, changes, expected } => Self::Annotate(release::annotate(name, changes, expected)),
            Command::AddToken { name, hash, grant, life_ms, rate } => {
                Self::AddToken(token::add(name, *hash, grant, *life_ms, *rate))
            }
            Command::RemoveToken { name } => Self::RemoveToken(internal::RemoveToken { name: name.to_string() }),
            Command::SetSecret { name, value } => Self::SetSecret(secret::set(name, value)),
            Command::RemoveSecret { name } => Self::RemoveSecret(secret::remove(name)),
            Command::AnnounceKey { current, next } => Self::AnnounceKey(secret::announce_key(*current, *next)),
            Command::ActivateKey { key } => Self::ActivateKey(internal::ActivateKey { key: key.0 }),
            Command::ReencryptSecret { name, changed, value } => {
                Self::ReencryptSecret(secret::reencrypt(name, *changed, value))
            }
            Command::RetireKey { key } => Self::RetireKey(internal::RetireKey { key: key.0 }),
            Command::ApplyRelease(plan) => Self::ApplyRelease((&**plan).into()),
            Command::ForgetApp { name } => Self::ForgetApp(name.into()),
            Command::SetWorkflow { name, spec } => Self::SetWorkflow(app::workflow_row(name, spec.as_ref())),
            Command::GrantHost { host, namespace } => Self::GrantHost(app::host_row(host, namespace.as_ref())),
            Command::ClaimNamespace { name, is_shared } => {
                Self::ClaimNamespace(owner::claim_namespace(name, *is_shared))
            }
            Command::GrantStream { stream, namespace, is_granted } => {
                Self::GrantStream(owner::grant_stream(stream, namespace, *is_granted))
            }
        }
    }
}

fn form_cluster(cluster: ClusterId, voters: u8, name: &Label, peer: &str, roles: Roles) -> internal::FormCluster {
    internal::FormCluster {
        cluster: cluster.0.as_bytes().to_vec().into(),
        voters: u32::from(voters),
        name: name.to_string(),
        peer: peer.to_owned(),
        roles: roles.to_string(),
    }
}

fn allocate_node(name: &Label, peer: &str, roles: Roles, token: Option<&Label>) -> internal::AllocateNode {
    let token = token.map(ToString::to_string).unwrap_or_default();
    internal::AllocateNode { name: name.to_string(), peer: peer.to_owned(), roles: roles.to_string(), token }
}

fn update_node(node: NodeId, peer: &str, roles: Roles) -> internal::UpdateNode {
    internal::UpdateNode { node: node.0, peer: peer.to_owned(), roles: roles.to_string() }
}

fn set_level(level: ClusterVersion, held: bool) -> internal::SetLevel {
    internal::SetLevel { level: level.0.into(), held }
}

fn put_function(name: &FunctionName, spec: &FunctionSpec, expected: Option<Revision>) -> internal::PutFunction {
    let expected = expected.map(|revision| revision.0);
    internal::PutFunction { name: Some(name.into()), spec: Some(spec.into()), expected }
}

impl TryFrom<WireCommand> for Command {
    type Error = FormatError;

    fn try_from(wire: WireCommand) -> Result<Self, FormatError> {
        Ok(match wire {
            WireCommand::FormCluster(form) => form.try_into()?,
            WireCommand::AllocateNode(node) => Self::AllocateNode {
                name: label("AllocateNode", &node.name)?,
                peer: node.peer,
                roles: roles("AllocateNode", &node.roles)?,
                token: (!node.token.is_empty()).then(|| label("AllocateNode", &node.token)).transpose()?,
            },
            WireCommand::UpdateNode(node) => {
                Self::UpdateNode { node: NodeId(node.node), peer: node.peer, roles: roles("UpdateNode", &node.roles)? }
            }
            WireCommand::SetCordoned(set) => Self::SetCordoned { node: NodeId(set.node), cordoned: set.cordoned },
            WireCommand::RemoveNode(node) => Self::RemoveNode { node: NodeId(node.node) },
            WireCommand::ExpireNode(node) => Self::ExpireNode { node: NodeId(node.node) },
            WireCommand::SetZone(set) => Self::SetZone { node: NodeId(set.node), zone: set.zone },
            WireCommand::SetVoters(set) => Self::SetVoters { wanted: voters("SetVoters", set.wanted)? },
            WireCommand::SetLevel(set) => Self::SetLevel { level: level("SetLevel", set.level)?, held: set.held },
            WireCommand::FormGroup(form) => Self::FormGroup { group: form.group, founder: NodeId(form.founder) },
            WireCommand::ConfirmGroup(confirm) => {
                Self::ConfirmGroup { group: confirm.group, founder: NodeId(confirm.founder) }
            }
            WireCommand::EndEra(end) => Self::EndEra { era: end.era, latest_ms: end.latest_ms },
            WireCommand::PutFunction(put) => Self::PutFunction {
                name: put.name.ok_or_else(|| invalid("PutFunction", "name"))?.try_into()?,
                spec: put.spec.ok_or_else(|| invalid("PutFunction", "spec"))?.try_into()?,
                expected: put.expected.map(Revision),
            },
            WireCommand::RemoveFunction(remove) => Self::RemoveFunction {
                name: remove.name.ok_or_else(|| invalid("RemoveFunction", "name"))?.try_into()?,
                with_routes: remove.with_routes,
            },
            WireCommand::SetTriggers(set) => set.try_into()?,
            WireCommand::SetRoute(set) => set.try_into()?,
            WireCommand::RemoveRoute(remove) => {
                Self::RemoveRoute { name: remove.name.ok_or_else(|| invalid("RemoveRoute", "name"))?.try_into()? }
            }
            WireCommand::Publish(publish) => publish.try_into()?,
            WireCommand::RemoveRelease(remove) => remove.try_into()?,
            WireCommand::SetAlias(set) => set.try_into()?,
            WireCommand::RemoveAlias(remove) => remove.try_into()?,
            WireCommand::SetCap(set) => set.try_into()?,
            WireCommand::Annotate(annotate) => annotate.try_into()?,
            WireCommand::AddToken(add) => add.try_into()?,
            WireCommand::RemoveToken(remove) => Self::RemoveToken { name: label("RemoveToken", &remove.name)? },
            WireCommand::SetSecret(set) => set.try_into()?,
            WireCommand::RemoveSecret(remove) => remove.try_into()?,
            WireCommand::AnnounceKey(announce) => {
                Self::AnnounceKey { current: KeyId(announce.current), next: KeyId(announce.next) }
            }
            WireCommand::ActivateKey(activate) => Self::ActivateKey { key: KeyId(activate.key) },
            WireCommand::ReencryptSecret(reencrypt) => reencrypt.try_into()?,
            WireCommand::RetireKey(retire) => Self::RetireKey { key: KeyId(retire.key) },
            WireCommand::ApplyRelease(plan) => plan.try_into()?,
            WireCommand::ForgetApp(forget) => forget.try_into()?,
            WireCommand::SetWorkflow(row) => row.try_into()?,
            WireCommand::GrantHost(row) => row.try_into()?,
            WireCommand::ClaimNamespace(claim) => claim.try_into()?,
            WireCommand::GrantStream(grant) => grant.try_into()?,
        })
    }
}

impl TryFrom<internal::FormCluster> for Command {
    type Error = FormatError;

    fn try_from(form: internal::FormCluster) -> Result<Self, FormatError> {
        Ok(Self::FormCluster {
            cluster: cluster_id(&form.cluster).ok_or_else(|| invalid("FormCluster", "cluster"))?,
            voters: voters("FormCluster", form.voters)?,
            name: label("FormCluster", &form.name)?,
            peer: form.peer,
            roles: roles("FormCluster", &form.roles)?,
        })
    }
}

impl From<&Committed> for internal::Committed {
    fn from(committed: &Committed) -> Self {
        let outcome = match &committed.outcome {
            Outcome::Done => WireOutcome::Done(internal::Nothing {}),
            Outcome::NodeAllocated(node) => WireOutcome::NodeAllocated(node.0),
            Outcome::FunctionPut { version, changed } => {
                WireOutcome::FunctionPut(internal::FunctionPut { version: version.0, changed: *changed })
            }
            Outcome::RoutePut { changed } => WireOutcome::RoutePut(internal::RoutePut { changed: *changed }),
            Outcome::Published { release, version, changed } => WireOutcome::Published(internal::Published {
                release: release.0,
                version: version.0,
                changed: *changed,
            }),
            Outcome::AliasPut { changed } => WireOutcome::AliasPut(internal::AliasPut { changed: *changed }),
            Outcome::Refused(refusal) => WireOutcome::Refused(refusal.into()),
        };
        let receipt = committed.receipt.as_deref().map(Into::into);
        Self { revision: committed.revision.0, outcome: Some(outcome), receipt }
    }
}

impl TryFrom<internal::Committed> for Committed {
    type Error = FormatError;

    fn try_from(wire: internal::Committed) -> Result<Self, FormatError> {
        let outcome = match wire.outcome.ok_or_else(|| invalid("Committed", "outcome"))? {
            WireOutcome::Done(internal::Nothing {}) => Outcome::Done,
            WireOutcome::NodeAllocated(node) => Outcome::NodeAllocated(NodeId(node)),
            WireOutcome::FunctionPut(put) => {
                Outcome::FunctionPut { version: VersionNumber(put.version), changed: put.changed }
            }
            WireOutcome::RoutePut(put) => Outcome::RoutePut { changed: put.changed },
            WireOutcome::Published(published) => Outcome::Published {
                release: ReleaseNumber(published.release),
                version: VersionNumber(published.version),
                changed: published.changed,
            },
            WireOutcome::AliasPut(put) => Outcome::AliasPut { changed: put.changed },
            WireOutcome::Refused(refusal) => Outcome::Refused(refusal.try_into()?),
        };
        let receipt = wire.receipt.map(Receipt::try_from).transpose()?.map(Arc::new);
        Ok(Self { revision: Revision(wire.revision), outcome, receipt })
    }
}

impl From<&CodedError> for internal::Refusal {
    fn from(refusal: &CodedError) -> Self {
        Self { code: refusal.code.name().to_owned(), why: refusal.why.clone() }
    }
}

impl TryFrom<internal::Refusal> for CodedError {
    type Error = FormatError;

    fn try_from(wire: internal::Refusal) -> Result<Self, FormatError> {
        let code = Code::from_name(&wire.code).ok_or_else(|| invalid("Refusal", "code"))?;
        Ok(Self { code, why: wire.why })
    }
}
