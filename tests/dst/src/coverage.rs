//! Which events have occurred in runs, and how often. A run without faults proves nothing, and neither do thousands.

use std::{collections::BTreeMap, fmt, str::FromStr};

use anyhow::Context as _;

use crate::RunKind;

/// The events that a large batch with faults must have seen. A missing one means that the simulation does not
/// inject this fault any more, or that the event has another name.
const FAULT_EVENTS: &[&str] = &[
    "power cuts",
    "partitions",
    "flapping links",
    "stalled links",
    "slow networks",
    "duplicated messages",
    "failing disks",
    "full disks",
    "no space for the log",
    "no space for a snapshot file",
    "no space for a new table",
    "no space for a flush",
    "exits after a full disk",
    "slow disks",
    "interrupted snapshots",
    "clock jumps",
    "voter count changes",
    "lost disks",
    "removed nodes",
    "disks rolled back",
    "disks rolled back and refused",
    "cloned machines refused",
    "calls answered",
    "calls forwarded",
    "calls retried",
    "calls refused",
    "calls with an unknown outcome",
    "calls of clients that died",
    "voter sets",
    "log truncations",
    "snapshots installed",
    "snapshot installs finished at start",
    "tables flushed",
    "nodes that exited",
    "store operations during faults",
    "store operations without a replica",
    "swaps refused for a conflict",
    "asynchronous calls",
    "asynchronous calls that ran again",
    "attempts lost with their node",
    "dead letters",
    "workers avoided for errors",
    "workers avoided for hanging calls",
    "workers seen as behind",
    "calls kept from a lagging worker",
];

/// The same for a batch with an operator.
const OPERATOR_EVENTS: &[&str] = &[
    "joins",
    "joins of many nodes at once",
    "joins with a wrong clock",
    "joins whose node died",
    "workers that vanished",
    "workers that got a signal",
    "workers that expired while they ran",
    "drains",
    "drains refused",
    "undrains",
    "graceful stops",
    "stops refused",
    "restarts",
    "removals of running nodes",
    "removals of stopped nodes",
    "removals of two nodes at once",
    "removals refused",
    "replaced machines",
    "clusters that shrank to one node",
    "clusters that grew to twelve nodes",
    "voter count changes",
    "moved votes",
    "deleted replicas",
    "version raises",
    "clock steps of a minority",
    "clock steps of a majority",
    "clock steps forward",
    "clock steps back",
    "clock corrections",
    "keys that expired",
    "locks acquired",
    "credentials that expired by a clock step",
    "floods",
    "flooding calls refused",
    "floods that lost their oldest result",
    "restores",
    "voters that could not catch up",
    "departures refused for a voter that cannot catch up",
    "full disks",
    "exits after a full disk",
    "power cuts",
    "partitions",
    "asynchronous calls",
    "workflow runs",
    "snapshots installed",
];

/// The number of occurrences of each event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Coverage(BTreeMap<String, u64>);

impl Coverage {
    /// Adds occurrences of an event.
    pub fn add(&mut self, event: &str, times: u64) {
        match self.0.get_mut(event) {
            Some(count) => *count += times,
            None => drop(self.0.insert(event.to_owned(), times)),
        }
    }

    /// How often an event has occurred.
    pub fn get(&self, event: &str) -> u64 {
        self.0.get(event).copied().unwrap_or_default()
    }

    /// Adds the events of another run.
    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(event, times)| self.add(event, *times));
    }

    /// The expected events that have not occurred.
    pub fn missing_events(&self, kind: RunKind) -> Vec<&'static str> {
        let expected = match kind {
            RunKind::Faults => FAULT_EVENTS,
            RunKind::Operator => OPERATOR_EVENTS,
        };
        expected.iter().copied().filter(|event| self.get(event) == 0).collect()
    }

    /// One line per event.
    pub fn table(&self) -> String {
        self.0.iter().map(|(event, times)| format!("{times:>12}  {event}")).collect::<Vec<_>>().join("\n")
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let events: Vec<_> = self.0.iter().map(|(event, times)| format!("{event}: {times}")).collect();
        f.write_str(&events.join(", "))
    }
}

impl FromStr for Coverage {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let parse_event = |part: &str| {
            let (event, times) = part.rsplit_once(": ")?;
            Some((event.to_owned(), times.parse().ok()?))
        };
        let events: Option<BTreeMap<_, _>> = text.split(", ").map(parse_event).collect();
        let events = events.with_context(|| format!("invalid coverage {text:?}: expected `EVENT: COUNT, ...`"))?;
        Ok(Self(events))
    }
}
