//! The stored state of a schedule. Its definition is in the catalog.

use bytes::Bytes;
use onrush_kv::StoreError;
use prost::Message;

use crate::encoding::{Stored, decode_message, encode_message, unreadable};

/// Each firing replaces the state with a compare-and-swap, so two leaders never fire the same tick.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ScheduleState {
    /// The catalog revision that last changed the schedule; 0 until the leader first processes it.
    #[prost(uint64, tag = "1")]
    pub(crate) definition: u64,
    /// The next tick, in milliseconds since the Unix epoch. `None` if the schedule never fires again.
    #[prost(uint64, optional, tag = "2")]
    pub(crate) next_ms: Option<u64>,
    /// The last tick that has fired.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) last_ms: Option<u64>,
    /// The id of its call.
    #[prost(string, tag = "4")]
    pub(crate) last_call: String,
    #[prost(bool, tag = "5")]
    pub(crate) is_paused: bool,
    /// The times whose ticks must not fire again, sorted and disjoint. Written from cluster version 8.
    #[prost(message, repeated, tag = "6")]
    pub(crate) fired: Vec<TickRange>,
}

/// An inclusive range of ticks.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct TickRange {
    #[prost(uint64, tag = "1")]
    pub(crate) first_ms: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) last_ms: u64,
}

impl TickRange {
    pub(crate) fn contains(self, tick_ms: u64) -> bool {
        (self.first_ms..=self.last_ms).contains(&tick_ms)
    }
}

impl Stored for ScheduleState {
    fn encode(&self) -> Bytes {
        encode_message(self)
    }

    fn decode(bytes: &Bytes) -> Result<Self, StoreError> {
        decode_message(bytes).ok_or_else(unreadable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What version 1 has written. Every later build must read it.
    #[test]
    fn version_1_reads_back() {
        let state = ScheduleState {
            definition: 7,
            next_ms: Some(300),
            last_ms: None,
            last_call: "a".to_owned(),
            is_paused: true,
            fired: Vec::new(),
        };
        let stored = Bytes::from_static(b"\x01\x08\x07\x10\xac\x02\x22\x01a\x28\x01");
        assert_eq!(Stored::encode(&state), stored);
        assert_eq!(<ScheduleState as Stored>::decode(&stored), Ok(state));
        assert!(<ScheduleState as Stored>::decode(&Bytes::from_static(b"\x02")).is_err());
    }
}
