//! Faults, drawn from the seed. Each is injected for a while and then healed. Half of them hit the leader.

use std::{sync::atomic::Ordering, time::Duration};

use onrush_catalog_raft::memory_disk::SpaceShortage;
use rand::{RngExt as _, rngs::SmallRng, seq::SliceRandom as _};
use turmoil::Sim;

use crate::simulated_cluster::SimulatedCluster;

/// The maximum latency of a message without a fault.
pub(crate) const MAX_MESSAGE_LATENCY: Duration = Duration::from_millis(5);

/// Pairs of machine indexes. A link is directed: from the first to the second.
type Links = Vec<(usize, usize)>;

/// A fault. Machines are given by their index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InjectedFault {
    /// These machines lose power at the same time, and with it the writes that were not synced.
    PowerCut(Vec<usize>),
    /// These links drop all packets. With `resets_connections`, both ends of the affected connections get an error
    /// when the partition heals, as with TCP. Without it, connections that have lost a packet stall until a timeout.
    Partition { links: Links, resets_connections: bool },
    /// These links fail and heal again and again, at random intervals.
    FlappingLinks { links: Links, max_interval_ms: u64 },
    /// Packets between these pairs are held and delivered later, as by a paused process or with retransmissions.
    StalledLinks(Links),
    /// Messages take up to this many milliseconds.
    SlowNetwork(u64),
    /// Some messages are delivered twice.
    DuplicatedMessages,
    /// The disk accepts this many more writes and then fails.
    FailingDisk { machine: usize, remaining_writes: u64 },
    /// The disk is full for a moment, or until the fault ends. Nothing is lost, and no one helps the node.
    FullDisk { machine: usize, shortage: SpaceShortage },
    /// Each write takes up to this many milliseconds.
    SlowDisk { machine: usize, max_write_ms: u64 },
    /// The node is down for long enough to need a snapshot, and its disk fails right after writing it.
    InterruptedSnapshot(usize),
    /// The wall clock jumps by this many milliseconds. This is never undone.
    ClockJump { machine: usize, offset_ms: i64 },
}

impl InjectedFault {
    /// The name of the event in the coverage.
    pub(crate) const fn event(&self) -> &'static str {
        match self {
            Self::PowerCut(_) => "power cuts",
            Self::Partition { .. } => "partitions",
            Self::FlappingLinks { .. } => "flapping links",
            Self::StalledLinks(_) => "stalled links",
            Self::SlowNetwork(_) => "slow networks",
            Self::DuplicatedMessages => "duplicated messages",
            Self::FailingDisk { .. } => "failing disks",
            Self::FullDisk { .. } => "full disks",
            Self::SlowDisk { .. } => "slow disks",
            Self::InterruptedSnapshot(_) => "interrupted snapshots",
            Self::ClockJump { .. } => "clock jumps",
        }
    }

    /// Draws the next fault for a cluster of `count` machines.
    pub(crate) fn draw(random: &mut SmallRng, count: usize, leader: Option<usize>) -> Self {
        let hit_leader = leader.filter(|_| random.random_bool(0.5));
        let machine = hit_leader.unwrap_or_else(|| random.random_range(0..count));
        match random.random_range(0..25) {
            0..=3 => Self::PowerCut(vec![machine]),
            4 => Self::PowerCut((0..count).collect()),
            5 => {
                let mut majority: Vec<_> = (0..count).collect();
                majority.shuffle(random);
                majority.truncate(count / 2 + 1);
                Self::PowerCut(majority)
            }
            6..=8 => Self::Partition {
                links: draw_links(random, count, machine),
                resets_connections: random.random_bool(0.8),
            },
            9 => Self::FlappingLinks {
                links: draw_links(random, count, machine),
                max_interval_ms: random.random_range(20..400),
            },
            10 => Self::StalledLinks(links_from(machine, count)),
            11 => Self::SlowNetwork(random.random_range(20..400)),
            12 | 13 => Self::DuplicatedMessages,
            14 | 15 => Self::FailingDisk { machine, remaining_writes: random.random_range(0..40) },
            16 => Self::SlowDisk { machine, max_write_ms: random.random_range(20..1_500) },
            17 | 18 => Self::InterruptedSnapshot(machine),
            19..=23 => Self::draw_full_disk(random, machine),
            _ => Self::ClockJump { machine, offset_ms: random.random_range(-3_600_000..3_600_000) },
        }
    }

    /// Nearly all writes are the log's, so two in three spare it, to hit snapshots and tables.
    fn draw_full_disk(random: &mut SmallRng, machine: usize) -> Self {
        let spares_log = random.random_ratio(2, 3);
        let writes_before = random.random_range(0..if spares_log { 3 } else { 40 });
        let failures = if random.random_bool(0.5) { random.random_range(1..=3) } else { u64::MAX };
        Self::FullDisk { machine, shortage: SpaceShortage { writes_before, failures, spares_log } }
    }

    /// Draws a crash, a partition or a full disk among these machines, of which `machine` is affected in any case.
    pub(crate) fn draw_accident(random: &mut SmallRng, machines: &[usize], machine: usize) -> Self {
        let position = machines.iter().position(|other| *other == machine).unwrap_or_default();
        match random.random_range(0..13) {
            0 => Self::PowerCut(machines.to_vec()),
            10..=12 => Self::draw_full_disk(random, machine),
            1..=5 if machines.len() > 1 => {
                let links = draw_links(random, machines.len(), position);
                let links = links.into_iter().map(|(from, to)| (machines[from], machines[to])).collect();
                Self::Partition { links, resets_connections: true }
            }
            _ => Self::PowerCut(vec![machine]),
        }
    }

    /// Draws how long the fault lasts.
    pub(crate) fn draw_duration(&self, random: &mut SmallRng) -> Duration {
        Duration::from_millis(match self {
            Self::ClockJump { .. } => 0,
            // Meanwhile, the other nodes have to write so many entries that the log is purged.
            Self::InterruptedSnapshot(_) => random.random_range(1_000..2_000),
            _ => random.random_range(100..2_500),
        })
    }

    pub(crate) fn inject(&self, sim: &mut Sim<'_>, cluster: &SimulatedCluster) {
        let name = |machine: usize| cluster.machines[machine].name.as_str();
        match self {
            Self::PowerCut(machines) => machines.iter().for_each(|machine| cut_power(sim, cluster, *machine)),
            Self::Partition { links, .. } | Self::FlappingLinks { links, .. } => {
                links.iter().for_each(|(from, to)| sim.partition_oneway(name(*from), name(*to)));
            }
            Self::StalledLinks(links) => links.iter().for_each(|(one, other)| sim.hold(name(*one), name(*other))),
            Self::SlowNetwork(max_ms) => sim.set_max_message_latency(Duration::from_millis(*max_ms)),
            Self::DuplicatedMessages => cluster.duplicates_messages.store(true, Ordering::Relaxed),
            Self::FailingDisk { machine, remaining_writes } => {
                cluster.machines[*machine].disk.fail_after(Some(*remaining_writes));
            }
            Self::FullDisk { machine, shortage } => cluster.machines[*machine].disk.set_shortage(Some(*shortage)),
            Self::SlowDisk { machine, max_write_ms } => {
                cluster.machines[*machine].max_write_ms.store(*max_write_ms, Ordering::Relaxed);
            }
            Self::InterruptedSnapshot(machine) => {
                cut_power(sim, cluster, *machine);
                cluster.machines[*machine].disk.fail_after_snapshot();
            }
            Self::ClockJump { machine, offset_ms } => {
                cluster.machines[*machine].clock_skew_ms.fetch_add(*offset_ms, Ordering::Relaxed);
            }
        }
    }

    /// Ends the fault. Nodes that it has stopped can be started afterwards.
    pub(crate) fn heal(&self, sim: &mut Sim<'_>, cluster: &SimulatedCluster) {
        let name = |machine: usize| cluster.machines[machine].name.as_str();
        match self {
            Self::Partition { links, .. } | Self::FlappingLinks { links, .. } => {
                let resets_connections = !matches!(self, Self::Partition { resets_connections: false, .. });
                for (from, to) in links {
                    sim.repair_oneway(name(*from), name(*to));
                    if resets_connections {
                        cluster.network.reset_connections(sim.lookup(name(*from)), sim.lookup(name(*to)));
                    }
                }
            }
            Self::StalledLinks(links) => links.iter().for_each(|(one, other)| sim.release(name(*one), name(*other))),
            Self::SlowNetwork(_) => sim.set_max_message_latency(MAX_MESSAGE_LATENCY),
            Self::DuplicatedMessages => cluster.duplicates_messages.store(false, Ordering::Relaxed),
            Self::FailingDisk { machine, .. } => {
                cut_power(sim, cluster, *machine);
                cluster.machines[*machine].disk.fail_after(None);
            }
            Self::FullDisk { machine, .. } => cluster.machines[*machine].disk.set_shortage(None),
            Self::SlowDisk { machine, .. } => {
                cluster.machines[*machine].max_write_ms.store(0, Ordering::Relaxed);
            }
            // The disk for an interrupted snapshot fails after this, and is repaired when the node is restarted.
            Self::InterruptedSnapshot(_) | Self::PowerCut(_) | Self::ClockJump { .. } => {}
        }
    }
}

/// The links from one machine to all others.
fn links_from(machine: usize, count: usize) -> Links {
    (0..count).filter(|other| *other != machine).map(|other| (machine, other)).collect()
}

fn both_directions(links: Links) -> Links {
    links.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]).collect()
}

/// Draws the links that a partition around this machine affects.
fn draw_links(random: &mut SmallRng, count: usize, machine: usize) -> Links {
    match random.random_range(0..6) {
        0 | 1 => both_directions(links_from(machine, count)),
        // The others do not receive what it sends.
        2 => links_from(machine, count),
        // It does not receive what the others send.
        3 => links_from(machine, count).into_iter().map(|(one, other)| (other, one)).collect(),
        // Two machines cannot reach each other, and all others reach both.
        4 => both_directions(links_from(machine, count).into_iter().take(1).collect()),
        // Two halves.
        _ => {
            let mut machines: Vec<_> = (0..count).collect();
            machines.shuffle(random);
            let (minority, majority) = machines.split_at(count / 2);
            both_directions(minority.iter().flat_map(|one| majority.iter().map(|other| (*one, *other))).collect())
        }
    }
}

/// Cuts the power of one machine.
pub(crate) fn cut_power(sim: &mut Sim<'_>, cluster: &SimulatedCluster, index: usize) {
    let machine = &cluster.machines[index];
    // Before the crash, so that the node is dropped with its host, where its simulated sockets can be closed.
    machine.set_running_node(None);
    sim.crash(machine.name.as_str());
    // Half of the time, the disk had already written a part of what was not synced.
    machine.disk.cut_power_late(|unsynced_writes| match rand::rng().random_bool(0.5) {
        true => 0,
        false => rand::rng().random_range(0..=unsynced_writes),
    });
}
