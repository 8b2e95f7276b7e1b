use openraft::entry::RaftEntry as _;
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::{
    counter::Counter,
    raft_types::LeaderId,
    records::{
        read_snapshot_meta,
        tests::{log_ids, payloads, round_trip, votes},
    },
};

type CounterEntry = Entry<Counter>;

fn log_id(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

proptest! {
    #[test]
    fn votes_and_replies_read_back(vote in votes(), last in prop::option::of(log_ids()), granted: bool) {
        let request = VoteRequest::<Counter>::new(vote, last);
        prop_assert_eq!(round_trip(&request), request);
        let reply = VoteReply::<Counter>::new(vote, last, granted);
        prop_assert_eq!(round_trip(&reply), reply);
    }

    #[test]
    fn append_results_read_back(vote in votes(), prev in log_ids()) {
        let entries = vec![CounterEntry::new_blank(log_id(7))];
        let request = AppendRequest::<Counter> { vote, prev_log_id: Some(prev), entries, leader_commit: None };
        let conflict = AppendError::Conflict { log_id: prev, hint: None };
        for result in [Ok(Some(log_id(7))), Err(conflict), Err(AppendError::HigherVote(vote))] {
            let reply = messages::AppendReply { result: Some(write_append_result(&result)), leader_unreachable: false };
            prop_assert_eq!(read_append_result(reply, &request), Ok(result));
        }
    }

    #[test]
    fn append_requests_read_back(vote in votes(), prev in 0..9_u64, payloads in prop::collection::vec(payloads(), 0..4)) {
        let numbered = (prev + 1..).zip(payloads);
        let entries = numbered.map(|(index, payload)| CounterEntry { log_id: log_id(index), payload }).collect();
        let prev_log_id = Some(log_id(prev));
        let request = AppendRequest::<Counter> { vote, prev_log_id, entries, leader_commit: prev_log_id };
        let read = round_trip(&request);
        prop_assert_eq!(read.entries, request.entries);
        prop_assert_eq!((read.vote, read.prev_log_id, read.leader_commit), (vote, prev_log_id, prev_log_id));
    }

    #[test]
    fn arbitrary_bytes_cause_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        messages::AppendRequest::decode(bytes.as_slice()).map(AppendRequest::<Counter>::from_message).ok();
        messages::VoteRequest::decode(bytes.as_slice()).map(VoteRequest::<Counter>::from_message).ok();
        messages::SnapshotMeta::decode(bytes.as_slice()).map(read_snapshot_meta).ok();
    }
}

#[test]
fn a_gap_in_a_request_is_refused() {
    for (prev, indexes) in [(Some(3), vec![5]), (Some(3), vec![4, 6]), (None, vec![1]), (Some(3), vec![3])] {
        let entries = indexes.into_iter().map(|index| CounterEntry::new_blank(log_id(index))).collect();
        let prev_log_id = prev.map(log_id);
        let request = AppendRequest::<Counter> { vote: Vote::new(1, 1), prev_log_id, entries, leader_commit: None };
        let refused = AppendRequest::<Counter>::from_message(request.to_message()).unwrap_err();
        assert_eq!(refused, invalid_field("AppendRequest", "entries"));
    }
}

/// The messages of the releases without group ids: the catalog's group has the same bytes.
#[test]
fn the_default_group_has_no_id_on_the_wire() {
    let request = VoteRequest::<Counter>::new(Vote::new(1, 2), None).to_message();
    assert_eq!(request.encode_to_vec(), [0x0a, 4, 0x08, 1, 0x10, 2]);
}
