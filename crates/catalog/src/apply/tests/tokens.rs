use onrush_types::AccessRule;

use super::*;
use crate::Grant;

fn at(at_ms: u64, command: Command) -> Proposal {
    Proposal { request: RequestId::new(), at_ms, command }
}

fn add(name: &str, grant: Grant) -> Command {
    Command::AddToken { name: label(name), hash: Digest([1; 32]), grant, life_ms: 10, rate: None }
}

fn join(name: &str, token: &str) -> Command {
    let (peer, roles, token) = ("127.0.0.1:7072".to_owned(), Roles::default(), Some(label(token)));
    Command::AllocateNode { name: label(name), peer, roles, token }
}

#[test]
fn a_token_lets_so_many_nodes_in_until_its_time_is_over() {
    let mut catalog = formed();
    catalog.apply(&at(1, add("nodes", Grant::Join(2)))).accepted().unwrap();
    assert_eq!(catalog.apply(&at(2, join("b", "nodes"))).outcome, Outcome::NodeAllocated(NodeId(2)));
    assert_eq!(refusal(catalog.apply(&at(11, join("c", "nodes")))).code, Code::Unauthenticated, "too late");
    assert_eq!(catalog.apply(&at(3, join("c", "nodes"))).outcome, Outcome::NodeAllocated(NodeId(3)));
    assert_eq!(refusal(catalog.apply(&at(4, join("d", "nodes")))).code, Code::Unauthenticated, "used up");
    catalog.apply(&at(4, add("client", Grant::Access(vec![AccessRule::everything()])))).accepted().unwrap();
    assert_eq!(refusal(catalog.apply(&at(5, join("d", "client")))).code, Code::Unauthenticated, "not for nodes");
}

#[test]
fn a_refused_token_changes_nothing_and_one_whose_time_is_over_makes_room() {
    let mut catalog = formed();
    catalog.apply(&at(1, add("ci", Grant::Join(1)))).accepted().unwrap();
    assert_eq!(refusal(catalog.apply(&at(2, add("ci", Grant::Join(1))))).code, Code::Conflict);
    let before = catalog.tokens.clone();
    for wrong in [Grant::Join(0), Grant::Access(vec![])] {
        assert_eq!(refusal(catalog.apply(&at(50, add("other", wrong)))).code, Code::BadRequest);
        assert_eq!(catalog.tokens, before);
    }
    catalog.apply(&at(50, add("ci", Grant::Join(7)))).accepted().unwrap();
    assert_eq!(catalog.tokens[&label("ci")].grant, Grant::Join(7));
}

#[test]
fn a_token_that_has_expired_stays_expired_when_the_time_is_set_back() {
    let mut catalog = formed();
    let hash = onrush_types::Digest([7; 32]);
    let add = |name: &str, life_ms| {
        let grant = crate::Grant::Join(1);
        let command = Command::AddToken { name: name.parse().unwrap(), hash, grant, life_ms, rate: None };
        Proposal { at_ms: 1_000, ..propose(command) }
    };
    let is_valid = |catalog: &Catalog, name: &str| catalog.token(&name.parse().unwrap(), hash, 1_001).is_ok();
    let end_era = || propose(Command::EndEra { era: 0, latest_ms: 5_000 });

    for proposal in [add("short", 4_000), add("long", 4_001), end_era()] {
        catalog.apply(&proposal).accepted().unwrap();
    }
    assert!(!is_valid(&catalog, "short") && is_valid(&catalog, "long"));

    for proposal in [add("new", 10), end_era()] {
        catalog.apply(&proposal).accepted().unwrap();
    }
    assert!(is_valid(&catalog, "new"), "a second node reports the same event");
    assert_eq!(catalog.eras.current, 1);
}
