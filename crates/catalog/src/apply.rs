//! The state machine: how a command changes the catalog. Pure, total and deterministic: no clock, no randomness, no
//! hash map's order; a violated rule is an outcome, never an error (P10).
//!
//! Whether a command is refused, and with which code, must be the same in all builds that share a cluster. The text of
//! a refusal is stored with it (`Catalog::requests`), but no rule reads it, so builds may word it differently.
//! The golden files of `proto` contain a few of these texts.

use std::sync::Arc;

use onrush_types::{ClusterId, ClusterVersion, Code, CodedError, Feature};

use self::nodes::NewNode;
use crate::{Catalog, ClusterIdentity, Command, Committed, Outcome, Proposal, REQUESTS_REMEMBERED};

mod apps;
mod databases;
mod functions;
mod groups;
mod hosts;
mod nodes;
mod releases;
mod routes;
mod secrets;
mod streams;
mod tokens;
mod triggers;
mod withheld_files;

impl Catalog {
    /// Applies a proposal and returns its outcome. A request id that was applied before returns its first outcome.
    pub fn apply(&mut self, proposal: &Proposal) -> Committed {
        if let Some(first) = self.requests.get(&proposal.request) {
            return first.clone();
        }
        let routes = self.routes.clone();
        let before = self.revision;
        let executed =
            self.check_formed(&proposal.command).and_then(|()| self.execute(&proposal.command, proposal.at_ms));
        let outcome = match executed {
            Ok(Effect::Changed(outcome)) => {
                self.withhold_files(&routes);
                self.revision = self.revision.next();
                outcome
            }
            Ok(Effect::Unchanged(outcome)) => outcome,
            Err(refusal) => Outcome::Refused(refusal),
        };
        let mut committed = Committed::new(self.revision, outcome);
        if let Command::Requested(request) = &proposal.command {
            committed.receipt = Some(Arc::new(self.issue_receipt(request, self.revision != before, proposal.at_ms)));
        }
        self.remember(proposal, committed.clone());
        committed
    }

    /// The outcome that `proposal` would have, without applying it: the check before a command is proposed.
    pub fn preview(&self, proposal: &Proposal) -> Committed {
        self.clone().apply(proposal)
    }

    fn remember(&mut self, proposal: &Proposal, committed: Committed) {
        self.requests.insert(proposal.request, committed);
        self.request_order.push_back(proposal.request);
        while self.request_order.len() > REQUESTS_REMEMBERED {
            if let Some(oldest) = self.request_order.pop_front() {
                self.requests.remove(&oldest);
            }
        }
    }

    fn check_formed(&self, command: &Command) -> Result<(), CodedError> {
        if self.cluster.is_none() && !matches!(command, Command::FormCluster { .. }) {
            return Err(refuse(Code::Unavailable, "the cluster is not formed yet; wait for its first node"));
        }
        Ok(())
    }

    fn execute(&mut self, command: &Command, at_ms: u64) -> Result<Effect, CodedError> {
        match command {
            Command::Requested(request) => {
                self.check_unchanged(&request.seen, &request.command)?;
                self.execute(&request.command, at_ms)
            }
            Command::FormCluster { cluster, voters, name, peer, roles } => {
                let founder = NewNode { name, peer, roles: *roles };
                self.form(*cluster, *voters, founder)
            }
            Command::AllocateNode { name, peer, roles, token } => {
                let node = NewNode { name, peer, roles: *roles };
                self.allocate(node, token.as_ref(), at_ms)
            }
            Command::UpdateNode { node, peer, roles } => self.update_node(*node, peer, *roles),
            Command::SetZone { node, zone } => self.set_zone(*node, zone.as_deref()),
            Command::ExpireNode { node } => self.expire_node(*node),
            Command::SetCordoned { node, cordoned } => self.edit_node(*node, |record| record.cordoned = *cordoned),
            Command::RemoveNode { node } => self.remove_node(*node),
            Command::SetVoters { wanted } => self.set_voters(*wanted),
            Command::SetLevel { level, held } => self.set_level(*level, *held),
            Command::FormGroup { group, founder } => self.form_group(*group, *founder),
            Command::ConfirmGroup { group, founder } => self.confirm_group(*group, *founder),
            Command::PutFunction { name, spec, expected } => self.put_function(name, spec, *expected, at_ms),
            Command::RemoveFunction { name, with_routes } => self.remove_function(name, *with_routes),
            Command::Publish { name, annotations, expected } => self.publish(name, annotations, *expected),
            Command::RemoveRelease { name, release } => self.remove_release(name, *release),
            Command::SetAlias { name, alias, target, annotations, expected } => {
                self.set_alias(name, alias, target, annotations.as_ref(), *expected)
            }
            Command::RemoveAlias { name, alias } => self.remove_alias(name, alias),
            Command::SetCap { name, cap } => self.set_cap(name, *cap),
            Command::Annotate { name, changes, expected } => self.annotate(name, changes, expected.as_ref()),
            Command::SetTriggers { name, triggers } => self.set_triggers(name, triggers, at_ms),
            Command::SetRoute { name, spec, needs_idempotence, expected } => {
                self.set_route_by_hand(name, spec, *needs_idempotence, *expected)
            }
            Command::RemoveRoute { name } => self.remove_route(name),
            Command::AddToken { name, hash, grant, life_ms, rate } => {
                self.add_token(name, *hash, grant, *rate, *life_ms, at_ms)
            }
            Command::RemoveToken { name } => self.remove_token(name),
            Command::SetSecret { name, value } => self.set_secret(name, value, at_ms),
            Command::RemoveSecret { name } => self.remove_secret(name),
            Command::AnnounceKey { current, next } => self.announce_key(*current, *next),
            Command::ActivateKey { key } => self.activate_key(*key),
            Command::ReencryptSecret { name, changed, value } => self.reencrypt_secret(name, *changed, value),
            Command::RetireKey { key } => self.retire_key(*key),
            Command::EndEra { era, latest_ms } => Ok(self.end_era(*era, *latest_ms)),
            Command::ApplyRelease(plan) => self.apply_release(plan, at_ms),
            Command::ForgetApp { name } => self.forget_app(name),
            Command::SetWorkflow { name, spec: Some(spec) } => self.set_workflow(name, spec),
            Command::SetWorkflow { name, spec: None } => self.remove_workflow(name),
            Command::GrantHost { host, namespace: Some(namespace) } => self.grant_host(host, namespace),
            Command::GrantHost { host, namespace: None } => self.revoke_host(host),
            Command::ClaimNamespace { name, is_shared } => self.claim_namespace(name, *is_shared),
            Command::GrantStream { stream, namespace, is_granted: true } => self.grant_stream(stream, namespace),
            Command::GrantStream { stream, namespace, is_granted: false } => self.revoke_stream(stream, namespace),
        }
    }

    fn form(&mut self, id: ClusterId, voters: u8, founder: NewNode<'_>) -> Result<Effect, CodedError> {
        if let Some(cluster) = &self.cluster {
            return Err(refuse(Code::Conflict, format!("this cluster is formed already, as {}", cluster.id)));
        }
        check_voters(voters)?;
        founder.check()?;
        self.cluster = Some(ClusterIdentity { id, voters, level: None, held: false });
        Ok(Effect::Changed(Outcome::NodeAllocated(self.add_node(founder))))
    }

    fn set_voters(&mut self, wanted: u8) -> Result<Effect, CodedError> {
        check_voters(wanted)?;
        match &mut self.cluster {
            Some(cluster) if cluster.voters != wanted => {
                cluster.voters = wanted;
                Ok(Effect::Changed(Outcome::Done))
            }
            Some(_) | None => Ok(Effect::Unchanged(Outcome::Done)),
        }
    }

    fn set_level(&mut self, level: ClusterVersion, held: bool) -> Result<Effect, CodedError> {
        let now = self.level();
        if level < now {
            let why = format!("the cluster is at level {now} and never goes back to {level}");
            return Err(refuse(Code::Conflict, why));
        }
        match &mut self.cluster {
            Some(cluster) if (cluster.level, cluster.held) != (Some(level), held) => {
                cluster.held = held;
                self.raise_level(level);
                Ok(Effect::Changed(Outcome::Done))
            }
            Some(_) | None => Ok(Effect::Unchanged(Outcome::Done)),
        }
    }

    /// Sets the cluster version, and converts the state for the features that are new with it.
    pub(crate) fn raise_level(&mut self, level: ClusterVersion) {
        let former = self.level();
        let introduces = |feature| level.supports(feature) && !former.supports(feature);
        if introduces(Feature::StorageRole) {
            self.inherit_storage();
        }
        if introduces(Feature::StreamGrants) {
            self.grant_streams_in_use();
        }
        if let Some(cluster) = &mut self.cluster {
            cluster.level = Some(level);
        }
    }
}

/// What an accepted command did to the catalog.
enum Effect {
    Changed(Outcome),
    Unchanged(Outcome),
}

fn refuse(code: Code, why: impl Into<String>) -> CodedError {
    CodedError { code, why: why.into() }
}

fn check_voters(wanted: u8) -> Result<(), CodedError> {
    if matches!(wanted, 1 | 3 | 5 | 7) {
        return Ok(());
    }
    Err(refuse(Code::BadRequest, format!("voters: must be 1, 3, 5 or 7, not {wanted}")))
}

#[cfg(test)]
mod tests;
