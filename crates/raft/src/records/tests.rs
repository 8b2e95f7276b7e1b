use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::counter::{Addition, Counter};

pub(crate) fn log_ids() -> impl Strategy<Value = LogId> {
    any::<(u64, u64, u64)>().prop_map(|(term, node, index)| LogId::new(LeaderId { term, node_id: node }, index))
}

pub(crate) fn votes() -> impl Strategy<Value = Vote> {
    any::<(u64, u64, bool)>().prop_map(|(term, node, committed)| match committed {
        true => Vote::new_committed(term, node),
        false => Vote::new(term, node),
    })
}

fn memberships() -> impl Strategy<Value = Membership> {
    let voters = prop::collection::btree_set(any::<u64>(), 1..6);
    let learners = prop::collection::btree_set(any::<u64>(), 0..4);
    (prop::collection::vec(voters, 0..3), learners)
        .prop_map(|(sets, learners)| Membership::new_with_defaults(sets, learners))
}

fn stored_memberships() -> impl Strategy<Value = StoredMembership> {
    (prop::option::of(log_ids()), memberships()).prop_map(|(id, membership)| StoredMembership::new(id, membership))
}

pub(crate) fn payloads() -> impl Strategy<Value = EntryPayload<Counter>> {
    let addition = any::<(u64, u64)>().prop_map(|(request, amount)| Addition { request, amount });
    prop_oneof![
        Just(()).prop_map(|()| EntryPayload::Blank),
        prop::collection::vec(addition, 0..4)
            .prop_map(|commands| EntryPayload::Normal(LoggedCommands::encode(&commands).unwrap())),
        memberships().prop_map(EntryPayload::Membership),
    ]
}

/// Encodes and decodes a record.
pub(crate) fn round_trip<T: ProtobufRecord>(record: &T) -> T
where
    T::Message: prost::Message + Default,
{
    let bytes = record.to_message().encode_to_vec();
    T::from_message(T::Message::decode(bytes.as_slice()).unwrap()).unwrap()
}

proptest! {
    #[test]
    fn records_read_back(id in log_ids(), vote in votes(), membership in stored_memberships(), payload in payloads()) {
        prop_assert_eq!(round_trip(&id), id);
        prop_assert_eq!(round_trip(&vote), vote);
        prop_assert_eq!(&round_trip(&membership), &membership);
        let entry: Entry<Counter> = Entry::<Counter> { log_id: id, payload };
        prop_assert_eq!(round_trip(&entry), entry);
        let meta = SnapshotMeta { last_log_id: Some(id), last_membership: membership };
        prop_assert_eq!(read_snapshot_meta(write_snapshot_meta(&meta)).unwrap(), meta);
    }
}

#[test]
fn an_empty_set_of_voters_is_refused() {
    let message = messages::Membership { configs: vec![messages::VoterSet { voters: vec![] }], nodes: vec![1] };
    assert_eq!(Membership::from_message(message).unwrap_err(), invalid_field("Membership", "configs"));
}
