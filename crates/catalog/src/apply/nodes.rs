//! Nodes join, change and leave.

use std::sync::Arc;

use onrush_types::{Code, CodedError, Label, NodeId, Roles, StorageRole};

use super::{Effect, refuse};
use crate::{Catalog, NodeRecord, Outcome};

/// Maximum length of a peer address: a DNS name and a port.
const MAX_ADDRESS_BYTES: usize = 262;

const MAX_ZONE_BYTES: usize = 64;

/// Number of ids in [`Catalog::dismissed`]; the oldest is dropped first.
const DISMISSED_KEPT: usize = 1_024;

/// A node that joins.
#[derive(Clone, Copy)]
pub(super) struct NewNode<'a> {
    pub(super) name: &'a Label,
    pub(super) peer: &'a str,
    pub(super) roles: Roles,
}

impl NewNode<'_> {
    pub(super) fn check(self) -> Result<(), CodedError> {
        check_address(self.peer)?;
        check_roles(self.roles)
    }
}

impl Catalog {
    pub(super) fn allocate(
        &mut self,
        node: NewNode<'_>,
        token: Option<&Label>,
        at_ms: u64,
    ) -> Result<Effect, CodedError> {
        node.check()?;
        let name = node.name;
        if let Some(known) = self.node_named(name) {
            return Err(refuse(
                Code::Conflict,
                format!(
                    "the cluster has a node named {name} already (id {id}, at {peer}). If that node lost its data \
                     directory, run `onrush node remove {name}` and start it again: it gets a new id. If it is another \
                     machine, start this one with a --name of its own",
                    id = known.id,
                    peer = known.peer,
                ),
            ));
        }
        if let Some(token) = token {
            self.use_token(token, node.roles, at_ms)?;
        }
        Ok(Effect::Changed(Outcome::NodeAllocated(self.add_node(node))))
    }

    pub(super) fn add_node(&mut self, NewNode { name, peer, roles }: NewNode<'_>) -> NodeId {
        let id = self.last_node.next();
        self.last_node = id;
        let record = NodeRecord { id, name: name.clone(), peer: peer.to_owned(), roles, cordoned: false, zone: None };
        self.nodes.insert(id, Arc::new(record));
        id
    }

    pub(super) fn update_node(&mut self, id: NodeId, peer: &str, roles: Roles) -> Result<Effect, CodedError> {
        check_address(peer)?;
        check_roles(roles)?;
        // Its token may have admitted only ephemeral nodes.
        if !roles.ephemeral && self.nodes.get(&id).is_some_and(|known| known.roles.ephemeral) {
            let why = format!("node {id} has joined with --ephemeral; for other roles, empty its data directory");
            return Err(refuse(Code::Conflict, why));
        }
        self.edit_node(id, |record| {
            peer.clone_into(&mut record.peer);
            record.roles = roles.replacing(record.roles);
        })
    }

    pub(super) fn set_zone(&mut self, id: NodeId, zone: Option<&str>) -> Result<Effect, CodedError> {
        if zone.is_some_and(|zone| zone.is_empty() || zone.len() > MAX_ZONE_BYTES) {
            return Err(refuse(Code::BadRequest, format!("zone: expected 1 to {MAX_ZONE_BYTES} characters")));
        }
        self.edit_node(id, |record| record.zone = zone.map(str::to_owned))
    }

    pub(super) fn edit_node(&mut self, id: NodeId, edit: impl FnOnce(&mut NodeRecord)) -> Result<Effect, CodedError> {
        let known = self.nodes.get(&id).ok_or_else(|| no_node(id))?;
        let mut record = NodeRecord::clone(known);
        edit(&mut record);
        if record == **known {
            return Ok(Effect::Unchanged(Outcome::Done));
        }
        self.nodes.insert(id, Arc::new(record));
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn remove_node(&mut self, id: NodeId) -> Result<Effect, CodedError> {
        if self.take_node(id)?.roles.ephemeral {
            self.dismissed.push_back(id);
            if self.dismissed.len() > DISMISSED_KEPT {
                self.dismissed.pop_front();
            }
        }
        Ok(Effect::Changed(Outcome::Done))
    }

    pub(super) fn expire_node(&mut self, id: NodeId) -> Result<Effect, CodedError> {
        if self.nodes.get(&id).is_some_and(|known| !known.roles.ephemeral) {
            return Err(refuse(Code::Conflict, format!("node {id} is not ephemeral, so only an operator removes it")));
        }
        self.take_node(id)?;
        Ok(Effect::Changed(Outcome::Done))
    }

    fn take_node(&mut self, id: NodeId) -> Result<Arc<NodeRecord>, CodedError> {
        if self.nodes.len() == 1 && self.nodes.contains_key(&id) {
            return Err(refuse(Code::Conflict, "the last node of a cluster cannot be removed; stop it instead"));
        }
        self.nodes.remove(&id).ok_or_else(|| no_node(id))
    }

    /// Until now every member has held copies. They keep them, so that the upgrade moves nothing to the voters' disks.
    /// A single member is the voter, and needs no role for that.
    pub(super) fn inherit_storage(&mut self) {
        if self.nodes.len() == 1 {
            return;
        }
        for (id, record) in self.nodes.clone() {
            let roles = Roles { storage: StorageRole::Inherited, ..record.roles };
            self.nodes.insert(id, Arc::new(NodeRecord { roles, ..NodeRecord::clone(&record) }));
        }
    }
}

fn no_node(id: NodeId) -> CodedError {
    refuse(Code::NotFound, format!("there is no node {id}; `onrush node list` shows those there are"))
}

fn check_roles(roles: Roles) -> Result<(), CodedError> {
    if roles.ephemeral && (roles.control || roles.has_storage()) {
        return Err(refuse(Code::BadRequest, "an ephemeral node cannot have the roles control and storage"));
    }
    Ok(())
}

fn check_address(peer: &str) -> Result<(), CodedError> {
    let port = peer.rsplit_once(':').and_then(|(host, port)| port.parse::<u16>().ok().filter(|_| !host.is_empty()));
    if port.is_some() && peer.len() <= MAX_ADDRESS_BYTES {
        return Ok(());
    }
    Err(refuse(Code::BadRequest, format!("a peer address is HOST:PORT, not {peer:?}")))
}
