use std::collections::BTreeSet;

use onrush_types::{ClusterVersion, Code, Digest, NodeId};

use super::label;
use crate::{
    Catalog, Command, Grant, storage_nodes,
    upgrade::tests::{apply, formed, view},
};

const PEER: &str = "127.0.0.1:7072";
const RAISE: Command = Command::SetLevel { level: ClusterVersion(9), held: false };

fn join(name: &str, roles: &str, token: Option<&str>) -> Command {
    let roles = roles.parse().unwrap();
    Command::AllocateNode { name: label(name), peer: PEER.to_owned(), roles, token: token.map(label) }
}

fn update(node: u64, roles: &str) -> Command {
    Command::UpdateNode { node: NodeId(node), peer: PEER.to_owned(), roles: roles.parse().unwrap() }
}

fn holders(catalog: &Catalog, voters: &[u64]) -> Vec<u64> {
    let voters: BTreeSet<_> = voters.iter().copied().map(NodeId).collect();
    storage_nodes(catalog, &voters).into_iter().map(|node| node.0).collect()
}

#[test]
fn members_keep_their_copies_in_the_upgrade_and_later_nodes_need_the_role() {
    let mut catalog = formed();
    apply(&mut catalog, join("old", "worker", None)).unwrap();
    assert_eq!(holders(&catalog, &[1, 2, 3]), [1, 2, 3, 4]);

    apply(&mut catalog, RAISE).unwrap();
    for command in [join("new", "worker,control", None), join("disk", "storage", None), update(4, "worker"), RAISE] {
        apply(&mut catalog, command).unwrap();
    }
    assert_eq!(holders(&catalog, &[1, 2, 3]), [1, 2, 3, 4, 6]);

    apply(&mut catalog, update(4, "worker,no-storage")).unwrap();
    assert_eq!(holders(&catalog, &[1, 2, 5]), [1, 2, 3, 5, 6]);
}

#[test]
fn spare_control_nodes_hold_copies_below_three_voters() {
    let mut catalog = formed();
    for node in [2, 3] {
        apply(&mut catalog, Command::RemoveNode { node: NodeId(node) }).unwrap();
    }
    apply(&mut catalog, RAISE).unwrap();
    for (name, roles) in [("d", "worker"), ("e", "control"), ("f", "control"), ("g", "control")] {
        apply(&mut catalog, join(name, roles, None)).unwrap();
    }
    assert_eq!(holders(&catalog, &[1]), [1, 5, 6]);
    assert_eq!(holders(&catalog, &[5, 6, 7]), [5, 6, 7], "the founder has inherited nothing");
}

#[test]
fn only_ephemeral_nodes_expire_and_only_a_removal_dismisses_them() {
    let mut catalog = formed();
    for command in [RAISE, join("d", "worker,ephemeral", None), join("e", "worker,ephemeral", None)] {
        apply(&mut catalog, command).unwrap();
    }
    assert_eq!(apply(&mut catalog, Command::ExpireNode { node: NodeId(3) }).unwrap_err().code, Code::Conflict);
    apply(&mut catalog, Command::ExpireNode { node: NodeId(4) }).unwrap();
    apply(&mut catalog, Command::RemoveNode { node: NodeId(5) }).unwrap();
    apply(&mut catalog, Command::RemoveNode { node: NodeId(3) }).unwrap();
    assert_eq!((catalog.nodes.len(), Vec::from_iter(catalog.dismissed)), (2, vec![NodeId(5)]));
}

#[test]
fn a_token_for_ephemeral_nodes_never_leads_to_another_role() {
    let mut catalog = formed();
    let grant = Grant::JoinEphemeral(1);
    let add = Command::AddToken { name: label("t"), hash: Digest([1; 32]), grant, life_ms: 100, rate: None };
    for command in [RAISE, add] {
        apply(&mut catalog, command).unwrap();
    }

    assert!(apply(&mut catalog, join("d", "worker", Some("t"))).unwrap_err().why.contains("only ephemeral nodes"));
    assert_eq!(apply(&mut catalog, join("d", "control,ephemeral", Some("t"))).unwrap_err().code, Code::BadRequest);
    apply(&mut catalog, join("d", "worker,ephemeral", Some("t"))).unwrap();
    assert!(apply(&mut catalog, join("e", "worker,ephemeral", Some("t"))).unwrap_err().why.contains("no more"));
    assert_eq!(apply(&mut catalog, update(4, "worker,control")).unwrap_err().code, Code::Conflict);
}

#[test]
fn a_dead_ephemeral_node_does_not_block_an_upgrade() {
    let mut catalog = formed();
    for command in [Command::SetLevel { level: ClusterVersion(10), held: false }, join("d", "worker,ephemeral", None)] {
        apply(&mut catalog, command).unwrap();
    }
    assert_eq!(catalog.next_level(&view([11, 11, 0])), Err(vec![label("c")]));
    assert_eq!(catalog.next_level(&view([11, 11, 11])), Ok(ClusterVersion(11)));
}
