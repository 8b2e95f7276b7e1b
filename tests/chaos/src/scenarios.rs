//! All scenarios.

use std::time::Duration;

use crate::scenario::{
    NodeRole::{All, Follower, Gateway, Leader, OtherFollower},
    Scenario,
    ScenarioStep::{
        AwaitCalls, AwaitFullCluster, AwaitReadsRefused, AwaitSteadyCalls, AwaitWrite, AwaitWritesRefused, DelaySyncs,
        DropPackets, DropService, DropUdp, FillDisk, FreeDisk, HealNetwork, Isolate, Kill, Pause, Replace, Resume,
        SkewClock, Start, Stop, Unplug, Wait,
    },
};

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// How long an election may take, until writes are acknowledged again.
const ELECTION: Duration = seconds(5);
/// The same where peers notice the fault only by timeouts.
const DETECTION: Duration = seconds(15);
const CLUSTER_RESTART: Duration = seconds(30);

/// Errors of calls that were on their way to a node that failed.
const CALL_LOST: &[&str] = &["502 outcome_unknown", "connection lost"];
/// The same where a gateway does not respond for longer than its clients wait.
const GATEWAY_STALLED: &[&str] = &["502 outcome_unknown", "connection lost", "no answer"];
/// The same where for a moment no node runs at all.
const CLUSTER_DOWN: &[&str] =
    &["502 outcome_unknown", "connection lost", "connection refused", "no gateway was ready", "503 unavailable"];

/// Its faults follow each other at random. Each has three steps: the beginning, a wait and the end.
pub(crate) const DURABLE_CALLS: Scenario = Scenario {
    name: "calls",
    description: "asynchronous calls (--calls N) while nodes are killed, paused and cut off at random",
    steps: &[
        Kill(Leader),
        Wait(seconds(1)),
        Start(Leader),
        Kill(Follower),
        Wait(seconds(2)),
        Start(Follower),
        Kill(All),
        Wait(seconds(0)),
        Start(All),
        Pause(Leader),
        Wait(seconds(6)),
        Resume(Leader),
        Pause(Follower),
        Wait(seconds(2)),
        Resume(Follower),
        Isolate(Leader),
        Wait(seconds(8)),
        HealNetwork,
        Isolate(OtherFollower),
        Wait(seconds(4)),
        HealNetwork,
    ],
    max_outage: CLUSTER_RESTART,
    allowed_errors: &[],
};

pub(crate) const ALL_SCENARIOS: &[Scenario] = &[
    DURABLE_CALLS,
    Scenario {
        name: "leader-kill",
        description: "the leader is killed and restarted",
        steps: &[Kill(Leader), AwaitWrite(ELECTION), Start(Leader)],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "follower-kill",
        description: "a follower is killed and restarted",
        steps: &[Kill(Follower), Wait(seconds(2)), Start(Follower)],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "kill-all",
        description: "all nodes are killed at once and restarted",
        steps: &[Kill(All), Start(All), AwaitWrite(DETECTION)],
        max_outage: CLUSTER_RESTART,
        allowed_errors: CLUSTER_DOWN,
    },
    Scenario {
        name: "pause-1s",
        description: "the leader is paused for 1 s",
        steps: &[Pause(Leader), Wait(seconds(1)), Resume(Leader), AwaitWrite(ELECTION)],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "pause-5s",
        description: "the leader is paused for 5 s and finds a new leader when it resumes",
        steps: &[Pause(Leader), AwaitWrite(ELECTION), Wait(seconds(4)), Resume(Leader), Wait(seconds(2))],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "pause-30s",
        description: "the leader is paused for 30 s, long enough for gossip to declare it dead",
        steps: &[Pause(Leader), AwaitWrite(ELECTION), Wait(seconds(29)), Resume(Leader), Wait(seconds(3))],
        max_outage: ELECTION,
        allowed_errors: GATEWAY_STALLED,
    },
    Scenario {
        name: "majority",
        description: "a follower is partitioned; the leader keeps its majority",
        steps: &[
            Isolate(Follower),
            AwaitReadsRefused(Follower),
            AwaitWrite(ELECTION),
            AwaitCalls(All),
            Wait(seconds(8)),
            HealNetwork,
        ],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "minority",
        description: "the leader is partitioned; the majority elects a new one",
        steps: &[
            Isolate(Leader),
            AwaitWrite(DETECTION),
            AwaitReadsRefused(Leader),
            AwaitCalls(All),
            Wait(seconds(8)),
            HealNetwork,
        ],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "unplugged",
        description: "the leader loses its network link, for clients as well",
        steps: &[Unplug(Leader), AwaitWrite(DETECTION), Wait(seconds(8)), HealNetwork],
        max_outage: ELECTION,
        allowed_errors: GATEWAY_STALLED,
    },
    Scenario {
        name: "deaf-leader",
        description: "the leader can send but not receive",
        steps: &[
            DropPackets(Follower, Leader),
            DropPackets(OtherFollower, Leader),
            AwaitWrite(DETECTION),
            Wait(seconds(8)),
            AwaitWrite(ELECTION),
            HealNetwork,
        ],
        max_outage: DETECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "mute-leader",
        description: "the leader can receive but not send",
        steps: &[
            DropPackets(Leader, Follower),
            DropPackets(Leader, OtherFollower),
            AwaitWrite(DETECTION),
            Wait(seconds(8)),
            AwaitWrite(ELECTION),
            HealNetwork,
        ],
        max_outage: DETECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "bridge",
        description: "the leader and one follower are partitioned from each other, but not from the third node",
        steps: &[
            DropPackets(Leader, Follower),
            DropPackets(Follower, Leader),
            AwaitWrite(DETECTION),
            Wait(seconds(10)),
            AwaitWrite(ELECTION),
            HealNetwork,
        ],
        max_outage: DETECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "full-disk",
        description: "the leader's disk is full for some seconds",
        steps: &[
            FillDisk(Leader),
            AwaitWritesRefused(Leader),
            AwaitWrite(DETECTION),
            AwaitCalls(All),
            Wait(seconds(3)),
            FreeDisk(Leader),
        ],
        max_outage: DETECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "full-disks",
        description: "all disks are full: writes are refused, calls go on, and no restart is needed afterwards",
        steps: &[
            FillDisk(All),
            AwaitWritesRefused(All),
            AwaitCalls(All),
            Wait(seconds(3)),
            FreeDisk(All),
            AwaitFullCluster,
        ],
        max_outage: CLUSTER_RESTART,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "slow-disk",
        description: "each fsync on the leader takes 500 ms longer",
        steps: &[
            DelaySyncs(Leader, Duration::from_millis(500)),
            Wait(seconds(5)),
            AwaitWrite(ELECTION),
            AwaitCalls(All),
            DelaySyncs(Leader, Duration::ZERO),
        ],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "hung-disk",
        description: "the leader's disk hangs for 15 s; another node takes over",
        steps: &[
            DelaySyncs(Leader, seconds(15)),
            AwaitWrite(DETECTION),
            AwaitCalls(All),
            Wait(seconds(8)),
            DelaySyncs(Leader, Duration::ZERO),
        ],
        max_outage: DETECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "slow-disks",
        description: "each fsync on every node takes 200 ms longer: writes are slow but succeed",
        steps: &[
            DelaySyncs(All, Duration::from_millis(200)),
            Wait(seconds(5)),
            AwaitWrite(ELECTION),
            AwaitCalls(All),
            DelaySyncs(All, Duration::ZERO),
        ],
        max_outage: DETECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "clocks",
        description: "the leader's clock jumps an hour ahead and a follower's an hour back, then both are corrected",
        steps: &[
            SkewClock(Leader, 3_600),
            Wait(seconds(3)),
            SkewClock(Follower, -3_600),
            Wait(seconds(3)),
            AwaitWrite(ELECTION),
            SkewClock(All, 0),
            Wait(seconds(3)),
        ],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "replace",
        description: "a node loses its disk and is replaced by an empty one with the same name",
        steps: &[Replace(Follower), AwaitWrite(ELECTION)],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "rolling",
        description: "a rolling restart, the leader last",
        steps: &[
            Stop(Follower),
            Start(Follower),
            AwaitFullCluster,
            Stop(OtherFollower),
            Start(OtherFollower),
            AwaitFullCluster,
            Stop(Leader),
            Start(Leader),
        ],
        max_outage: ELECTION,
        allowed_errors: &[],
    },
];

/// Scenarios that need the gateway or the firewalls of the Compose cluster.
pub(crate) const COMPOSE_SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "gateway-kill",
        description: "the node that is only a gateway is killed and restarted",
        steps: &[Kill(Gateway), Wait(seconds(2)), Start(Gateway), AwaitSteadyCalls(Gateway)],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "one-way",
        description: "the gateway's packets to one worker are lost; its calls go to the others",
        steps: &[DropPackets(Gateway, Follower), Wait(seconds(8)), AwaitSteadyCalls(Gateway), HealNetwork],
        max_outage: ELECTION,
        allowed_errors: CALL_LOST,
    },
    Scenario {
        name: "lost-udp",
        description: "all gossip over UDP is lost; the nodes still see each other, and no call fails",
        steps: &[DropUdp(All), Wait(seconds(15)), AwaitFullCluster, AwaitSteadyCalls(All), HealNetwork],
        max_outage: ELECTION,
        allowed_errors: &[],
    },
    Scenario {
        name: "failing-worker",
        description: "a worker cannot reach the service that one function needs; its calls go to the others",
        steps: &[DropService(Follower), HealNetwork],
        max_outage: ELECTION,
        allowed_errors: &[],
    },
];

/// Finds scenarios by name. No names or `all` give all of them.
///
/// # Errors
/// An unknown name.
pub(crate) fn find_scenarios(names: &[String]) -> anyhow::Result<Vec<Scenario>> {
    if names.is_empty() || names == ["all"] {
        return Ok(ALL_SCENARIOS.to_vec());
    }
    let find = |name: &String| {
        let found = ALL_SCENARIOS.iter().find(|scenario| scenario.name == name).copied();
        found.ok_or_else(|| anyhow::anyhow!("unknown scenario {name:?}: `./x chaos nodes list` shows all of them"))
    };
    names.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenarios_are_found_by_name() {
        assert_eq!(find_scenarios(&["all".to_owned()]).unwrap().len(), ALL_SCENARIOS.len());
        for scenario in ALL_SCENARIOS {
            let found = find_scenarios(&[scenario.name.to_owned()]).unwrap();
            assert_eq!((found.len(), found[0].description), (1, scenario.description));
        }
        assert!(find_scenarios(&["nonsense".to_owned()]).unwrap_err().to_string().contains("nonsense"));
    }
}
