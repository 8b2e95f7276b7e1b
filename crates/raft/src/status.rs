//! gRPC statuses between members: the exact error code, the leader that a refusal names, and what a failed call
//! proves.

use std::error::Error as _;

use onrush_types::{Code, NodeId};
use onrush_wire_error::{code_status, exact_code};
use tonic::Status;

use crate::PeerNetwork;

/// The metadata key by which a node that does not lead names the leader.
const LEADER_KEY: &str = "onrush-leader";

/// What is known about a failed call.
#[derive(Debug)]
pub(crate) enum CallFailure {
    /// The request did not reach the peer, or the peer has refused it before it did anything.
    NotProcessed { why: String, code: Code, leader: Option<NodeId> },
    /// The peer may have processed the request.
    Unknown { why: String },
}

impl CallFailure {
    pub(crate) fn not_sent(why: &str) -> Self {
        Self::NotProcessed { why: why.to_owned(), code: Code::Unavailable, leader: None }
    }

    pub(crate) fn classify(status: &Status, network: &dyn PeerNetwork) -> Self {
        if network.was_not_processed(status) {
            return Self::NotProcessed { why: describe_status(status), code: Code::Unavailable, leader: None };
        }
        // A broken connection has the same gRPC code as a refusal, but no code of ours.
        match exact_code(status) {
            Some(code @ (Code::Unavailable | Code::Overloaded | Code::BadRequest | Code::Behind)) => {
                Self::NotProcessed { why: status.message().to_owned(), code, leader: named_leader(status) }
            }
            Some(_) | None => Self::Unknown { why: describe_status(status) },
        }
    }
}

/// A refusal that names the leader.
pub(crate) fn refusal(code: Code, why: &str, leader: Option<NodeId>) -> Status {
    let mut status = code_status(code, why);
    if let Some(value) = leader.and_then(|leader| leader.to_string().parse().ok()) {
        status.metadata_mut().insert(LEADER_KEY, value);
    }
    status
}

/// A status with its causes. Its message alone is often just "transport error".
pub fn describe_status(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = status.source();
    while let Some(error) = source {
        let cause = error.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
        source = error.source();
    }
    text
}

fn named_leader(status: &Status) -> Option<NodeId> {
    status.metadata().get(LEADER_KEY)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::peer_network::tests::NoPeers;

    #[test]
    fn only_refusals_with_an_error_code_prove_that_nothing_happened() {
        let classify = |status: &Status| CallFailure::classify(status, &NoPeers);
        let refused = refusal(Code::Unavailable, "node 2 does not lead", Some(NodeId(3)));
        assert_matches!(classify(&refused), CallFailure::NotProcessed { leader: Some(NodeId(3)), .. });
        let wrong_node = Status::failed_precondition("this is node 2");
        assert_matches!(classify(&wrong_node), CallFailure::NotProcessed { .. });
        for status in [
            Status::unavailable("transport error"),
            Status::deadline_exceeded("late"),
            code_status(Code::OutcomeUnknown, "the leader stepped down"),
            code_status(Code::Internal, "?"),
        ] {
            assert!(matches!(classify(&status), CallFailure::Unknown { .. }), "{status}");
        }
    }
}
