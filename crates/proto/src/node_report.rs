//! Reports of nodes about their recent calls and their replicas.

use onrush_stats::{
    CallActivity, CallCost, DrainEstimate, Durations, FunctionActivity, FunctionBacklog, FunctionLoad, FunctionUsage,
    NodeReport, StartFailure, WorkerLoad,
};
use onrush_types::{AvoidedWorker, MemberReport, NodeId, ReplicaReport, Stall, VersionNumber};

use crate::{
    control::{decode_name, encode_name},
    internal as wire,
};

pub(crate) fn encode_report(report: NodeReport) -> wire::NodeReport {
    let encode_function = |function: FunctionActivity| wire::FunctionActivity {
        name: Some(encode_name(&function.name)),
        activity: Some(encode_activity(&function.activity)),
    };
    let encode_failure = |failure: StartFailure| wire::StartFailure {
        function: Some(encode_name(&failure.function)),
        version: failure.version.0,
        why: failure.why,
    };
    let encode_held = |(function, count)| wire::HeldConnections { function: Some(encode_name(&function)), count };
    wire::NodeReport {
        start_failures: report.start_failures.into_iter().map(encode_failure).collect(),
        functions: report.functions.into_iter().map(encode_function).collect(),
        other: Some(encode_activity(&report.other)),
        executed: Some(encode_activity(&report.executed)),
        worker: report.worker.map(encode_worker_load),
        backlogs: report.backlogs.into_iter().map(encode_backlog).collect(),
        held_connections: report.held_connections.into_iter().map(encode_held).collect(),
        load: report.load,
    }
}

/// Leaves out functions with an invalid name.
pub(crate) fn decode_report(report: wire::NodeReport) -> NodeReport {
    let decode_function = |function: wire::FunctionActivity| {
        let name = decode_name(function.name).ok()?;
        Some(FunctionActivity { name, activity: decode_activity(function.activity) })
    };
    let decode_failure = |failure: wire::StartFailure| {
        let function = decode_name(failure.function).ok()?;
        Some(StartFailure { function, version: VersionNumber(failure.version), why: failure.why })
    };
    let decode_held = |held: wire::HeldConnections| Some((decode_name(held.function).ok()?, held.count));
    NodeReport {
        start_failures: report.start_failures.into_iter().filter_map(decode_failure).collect(),
        functions: report.functions.into_iter().filter_map(decode_function).collect(),
        other: decode_activity(report.other),
        executed: decode_activity(report.executed),
        worker: report.worker.map(decode_worker_load),
        backlogs: report.backlogs.into_iter().filter_map(decode_backlog).collect(),
        held_connections: report.held_connections.into_iter().filter_map(decode_held).collect(),
        load: report.load,
    }
}

pub(crate) fn encode_member_report(report: MemberReport) -> wire::MemberReport {
    let encode_replica = |replica: ReplicaReport| {
        let voters = |set: usize| replica.voters.get(set).into_iter().flatten().map(|node| node.0).collect();
        wire::ReplicaReport {
            group: replica.group,
            leader: replica.leader.map(|leader| leader.0),
            has_quorum: replica.has_quorum,
            voters: voters(0),
            next_voters: voters(1),
            membership_index: replica.membership_index,
            applied_index: replica.applied_index,
            caught_up: replica.caught_up.iter().map(|node| node.0).collect(),
            snapshot_refusal: replica.snapshot_refusal,
            term: replica.term,
            behind: replica.is_behind,
            cut_off: replica.is_cut_off,
            slow_write_ms: replica.slow_write_ms,
        }
    };
    let encode_stall = |Stall { task, seconds, error, remedy }| wire::Stall { task, seconds, error, remedy };
    let encode_avoided = |AvoidedWorker { worker, function, reason }| wire::AvoidedWorker {
        worker: worker.0,
        function: Some(encode_name(&function)),
        reason,
    };
    wire::MemberReport {
        avoided_workers: report.avoided_workers.into_iter().map(encode_avoided).collect(),
        udp_blocked: report.is_udp_blocked,
        stalls: report.stalls.into_iter().map(encode_stall).collect(),
        replicas: report.replicas.into_iter().map(encode_replica).collect(),
        draining: report.is_draining,
        running_calls: report.running_calls,
        clock_offset_ms: report.clock_offset_ms,
    }
}

pub(crate) fn decode_member_report(report: wire::MemberReport) -> MemberReport {
    let decode_replica = |replica: wire::ReplicaReport| {
        let sets = [replica.voters, replica.next_voters].into_iter().filter(|set| !set.is_empty());
        ReplicaReport {
            group: replica.group,
            leader: replica.leader.map(NodeId),
            has_quorum: replica.has_quorum,
            voters: sets.map(|set| set.into_iter().map(NodeId).collect()).collect(),
            membership_index: replica.membership_index,
            applied_index: replica.applied_index,
            caught_up: replica.caught_up.into_iter().map(NodeId).collect(),
            snapshot_refusal: replica.snapshot_refusal,
            term: replica.term,
            is_behind: replica.behind,
            is_cut_off: replica.cut_off,
            slow_write_ms: replica.slow_write_ms,
        }
    };
    let decode_stall = |wire::Stall { task, seconds, error, remedy }| Stall { task, seconds, error, remedy };
    let decode_avoided = |wire::AvoidedWorker { worker, function, reason }| {
        Some(AvoidedWorker { worker: NodeId(worker), function: decode_name(function).ok()?, reason })
    };
    MemberReport {
        avoided_workers: report.avoided_workers.into_iter().filter_map(decode_avoided).collect(),
        is_udp_blocked: report.udp_blocked,
        stalls: report.stalls.into_iter().map(decode_stall).collect(),
        replicas: report.replicas.into_iter().map(decode_replica).collect(),
        is_draining: report.draining,
        running_calls: report.running_calls,
        clock_offset_ms: report.clock_offset_ms,
    }
}

fn encode_worker_load(worker: WorkerLoad) -> wire::WorkerLoad {
    let encode_cost = |CallCost { compute_seconds, run_seconds }| wire::CallCost { compute_seconds, run_seconds };
    let functions = worker.functions.into_iter().map(|load| wire::FunctionLoad {
        name: Some(encode_name(&load.name)),
        computing: load.computing,
        running: load.running,
        cost: load.cost.map(encode_cost),
        permit_share: load.permit_share,
        concurrency: load.concurrency,
        stalled: load.is_stalled,
        has_refusals: load.has_refusals,
        shed_per_s: load.shed_per_s,
        used_cores: load.usage.cores,
        memory_bytes: load.usage.memory_bytes,
        running_calls: load.usage.running,
        oldest_call_ms: u64::try_from(load.usage.oldest_call.as_millis()).unwrap_or(u64::MAX),
    });
    wire::WorkerLoad {
        slots: worker.cores.ceil() as u32,
        permits: worker.permits,
        functions: functions.collect(),
        cores: Some(worker.cores),
        load: Some(worker.load),
    }
}

fn decode_worker_load(worker: wire::WorkerLoad) -> WorkerLoad {
    let cores = worker.cores();
    let load = worker.load();
    let decode_cost = |wire::CallCost { compute_seconds, run_seconds }| CallCost { compute_seconds, run_seconds };
    let functions = worker.functions.into_iter().filter_map(|load| {
        Some(FunctionLoad {
            name: decode_name(load.name).ok()?,
            computing: load.computing,
            running: load.running,
            cost: load.cost.map(decode_cost),
            permit_share: load.permit_share,
            concurrency: load.concurrency,
            is_stalled: load.stalled,
            has_refusals: load.has_refusals,
            shed_per_s: load.shed_per_s,
            usage: FunctionUsage {
                cores: load.used_cores,
                memory_bytes: load.memory_bytes,
                running: load.running_calls,
                oldest_call: std::time::Duration::from_millis(load.oldest_call_ms),
            },
        })
    });
    WorkerLoad { cores, load, permits: worker.permits, functions: functions.collect() }
}

fn encode_backlog(backlog: FunctionBacklog) -> wire::FunctionBacklog {
    let FunctionBacklog { name, due, running, max_per_s, max_running, drain } = backlog;
    let drain_seconds = drain.map(|drain| drain.seconds);
    let exceeds_max_age = drain.is_some_and(|drain| drain.exceeds_max_age);
    wire::FunctionBacklog {
        name: Some(encode_name(&name)),
        due,
        running,
        max_per_s,
        max_running,
        drain_seconds,
        exceeds_max_age,
    }
}

fn decode_backlog(backlog: wire::FunctionBacklog) -> Option<FunctionBacklog> {
    let wire::FunctionBacklog { name, due, running, max_per_s, max_running, drain_seconds, exceeds_max_age } = backlog;
    let drain = drain_seconds.map(|seconds| DrainEstimate { seconds, exceeds_max_age });
    Some(FunctionBacklog { name: decode_name(name).ok()?, due, running, max_per_s, max_running, drain })
}

fn encode_activity(activity: &CallActivity) -> wire::CallActivity {
    // Buckets at the end are often empty.
    let buckets = activity.durations.buckets();
    let used = buckets.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
    wire::CallActivity {
        calls_per_s: activity.calls_per_s,
        errors_per_s: activity.errors_per_s,
        refusals_per_s: activity.refusals_per_s,
        unserved_per_s: activity.unserved_per_s,
        calls: activity.calls,
        failures: activity.failures,
        durations: buckets.iter().take(used).copied().collect(),
        longest_us: activity.durations.longest_us(),
        last_error_ms: activity.last_error_ms,
    }
}

fn decode_activity(activity: Option<wire::CallActivity>) -> CallActivity {
    let activity = activity.unwrap_or_default();
    let mut durations = Durations::default();
    durations.raise_longest(activity.longest_us);
    for (bucket, count) in activity.durations.into_iter().enumerate() {
        durations.add_to_bucket(bucket, count);
    }
    CallActivity {
        calls_per_s: activity.calls_per_s,
        errors_per_s: activity.errors_per_s,
        refusals_per_s: activity.refusals_per_s,
        unserved_per_s: activity.unserved_per_s,
        calls: activity.calls,
        failures: activity.failures,
        durations,
        last_error_ms: activity.last_error_ms,
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::FunctionName;

    use super::*;

    #[test]
    fn reports_read_back() {
        let mut durations = Durations::default();
        durations.add_to_bucket(0, 3);
        durations.add_to_bucket(9, 4);
        let activity = CallActivity {
            calls_per_s: 1.5,
            errors_per_s: 0.5,
            refusals_per_s: 0.25,
            unserved_per_s: 0.125,
            calls: 7,
            failures: 2,
            durations,
            last_error_ms: Some(9),
        };
        let name = FunctionName::new("shop".parse().unwrap(), "cart".parse().unwrap());
        let failure = StartFailure { function: name.clone(), version: VersionNumber(2), why: "exit status: 1".into() };
        let load = FunctionLoad {
            name: name.clone(),
            computing: 1.5,
            running: 20.0,
            cost: Some(CallCost { compute_seconds: 0.1, run_seconds: 2.0 }),
            permit_share: 0.75,
            concurrency: Some(0),
            is_stalled: true,
            has_refusals: true,
            shed_per_s: 2.5,
            usage: FunctionUsage {
                cores: 0.5,
                memory_bytes: 9,
                running: 3,
                oldest_call: std::time::Duration::from_secs(4),
            },
        };
        let drain = Some(DrainEstimate { seconds: 18, exceeds_max_age: true });
        let backlog = FunctionBacklog {
            name: name.clone(),
            due: 9,
            running: 2,
            max_per_s: Some(0.5),
            max_running: Some(3),
            drain,
        };
        let report = NodeReport {
            worker: Some(WorkerLoad { cores: 1.5, load: 0.5, permits: 256, functions: vec![load] }),
            backlogs: vec![backlog],
            held_connections: vec![(name.clone(), 12)],
            start_failures: vec![failure],
            functions: vec![FunctionActivity { name, activity: activity.clone() }],
            other: CallActivity::default(),
            executed: activity,
            load: 0.75,
        };
        assert_eq!(decode_report(encode_report(report.clone())), report);
    }
}
