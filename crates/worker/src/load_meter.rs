//! Samples the node's load, and the cores and permits that each function uses.
//!
//! The load is the part of the node's cores that its work uses or waits for. Work of other processes counts only as
//! far as it makes the node's work wait, so an idle node on a busy machine asks for no workers.

use std::{
    collections::{HashMap, VecDeque},
    sync::atomic::Ordering,
    time::Duration,
};

use onrush_runtime::Usage;
use onrush_stats::{CallCost, DEMAND_SECONDS, FunctionLoad, FunctionTime, FunctionUsage, ProcessorSample, WorkerLoad};
use onrush_system::{available_cores, set_busy_calls};
use onrush_types::FunctionName;
use parking_lot::Mutex;

use crate::{
    function_table::FunctionState,
    limits::AdmissionLimits,
    process_clock::ProcessClock,
    version_cache::{CachedVersion, VersionCache},
};

pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The load that people see is the mean of this many samples. Processes are sampled at their own pace, so single
/// samples vary.
const CURRENT_SAMPLES: usize = 2;

/// Compilers give way to calls that use more than this part of the cores.
const BUSY_SHARE: f64 = 0.02;

pub(crate) struct LoadMeter {
    limits: AdmissionLimits,
    samples: Mutex<LoadSamples>,
}

/// The recent samples, oldest first.
struct LoadSamples {
    /// The cores that the node may use, or its slots if it has fewer.
    cores: f64,
    node: VecDeque<f64>,
    /// `None` while the function had neither calls nor processes.
    functions: HashMap<FunctionName, VecDeque<Option<FunctionLoad>>>,
}

impl LoadMeter {
    pub(crate) fn new(limits: AdmissionLimits) -> Self {
        let cores = available_cores().min(limits.capacity.slots as f64);
        let node = VecDeque::from([0.0; DEMAND_SECONDS as usize]);
        Self { limits, samples: Mutex::new(LoadSamples { cores, node, functions: HashMap::new() }) }
    }

    /// The means over the last seconds.
    pub(crate) fn report(&self) -> WorkerLoad {
        let samples = self.samples.lock();
        WorkerLoad {
            cores: samples.cores,
            load: samples.mean_load(DEMAND_SECONDS as usize),
            permits: u32::try_from(self.limits.capacity.permits).unwrap_or(u32::MAX),
            functions: samples.functions.values().filter_map(average).collect(),
        }
    }

    pub(crate) fn current_load(&self) -> f64 {
        self.samples.lock().mean_load(CURRENT_SAMPLES)
    }

    /// Samples the last `elapsed`, in which the node's own process has used `own`.
    pub(crate) fn sample_all(&self, versions: &VersionCache, own: ProcessClock, elapsed: Duration) -> ProcessorSample {
        let all_cores = available_cores();
        let cores = all_cores.min(self.limits.capacity.slots as f64);
        let mut used = own.computing;
        let mut active = HashMap::new();
        let mut functions = Vec::new();
        for (name, usage, called) in versions.take_usage() {
            let kinds =
                called.iter().filter_map(|version| version.function_state.get()).flat_map(|state| state.kinds());
            let calls = kinds.map(|kind| kind.unsampled_calls.swap(0, Ordering::Relaxed)).sum();
            if calls > 0 || !usage.computing.is_zero() {
                let has_processes = usage.processes.is_some();
                functions.push(FunctionTime { name: name.clone(), computing: usage.computing, has_processes, calls });
            }
            used += usage.processes.map_or(Duration::ZERO, |_| usage.computing);
            active.extend(called.and_then(|version| self.sample(&version, usage, elapsed)).map(|load| (name, load)));
        }

        // Calls that wait for the same core overlap.
        let of_calls = active.values().map(|load| load.computing).sum::<f64>() / cores;
        set_busy_calls(of_calls > BUSY_SHARE);
        active.values_mut().for_each(|load| load.computing /= of_calls.max(1.0));
        let of_cores = used.div_duration_f64(elapsed) / all_cores;
        let load = of_cores.max(of_calls).max(own.io_busy.div_duration_f64(elapsed)).min(1.0);
        self.samples.lock().add(cores, load, active);
        ProcessorSample { elapsed, cores: all_cores, node_time: own.computing, functions }
    }

    fn sample(&self, version: &CachedVersion, usage: Usage, elapsed: Duration) -> Option<FunctionLoad> {
        let function = version.function_state.get()?;
        let nanos: u64 = function.kinds().map(|kind| kind.unsampled_compute.swap(0, Ordering::Relaxed)).sum();
        let refused_kinds = function.kinds().filter(|kind| kind.was_refused.swap(false, Ordering::Relaxed)).count();
        let running = function.running.get();
        let has_processes = usage.processes.is_some() && usage.memory_bytes > 0;
        if nanos == 0 && running == 0 && refused_kinds == 0 && !has_processes {
            return None;
        }

        let instances = version.prepared().map_or(usize::MAX, |prepared| prepared.capacity());
        let processes = usage.processes.unwrap_or_default();
        let costs = function.kinds().filter_map(|kind| call_cost(kind, processes.call_cost));
        Some(FunctionLoad {
            name: version.definition.function.clone(),
            computing: (Duration::from_nanos(nanos) + processes.runnable).div_duration_f64(elapsed),
            running: running as f64,
            cost: mean_cost(costs),
            permit_share: instances.min(self.limits.function_permits) as f64 / self.limits.capacity.permits as f64,
            concurrency: version.concurrency_cap(),
            has_refusals: refused_kinds > 0,
            shed_per_s: function.unsampled_shed.swap(0, Ordering::Relaxed) as f64 / elapsed.as_secs_f64(),
            is_stalled: function.kinds().any(|kind| kind.adaptive_limit.get() <= self.limits.function_permits / 2),
            usage: FunctionUsage {
                cores: usage.computing.div_duration_f64(elapsed),
                memory_bytes: usage.memory_bytes,
                running: running as u64,
                oldest_call: function.kinds().map(|kind| kind.ages.oldest()).max().unwrap_or_default(),
            },
        })
    }
}

impl LoadSamples {
    fn add(&mut self, cores: f64, load: f64, mut active: HashMap<FunctionName, FunctionLoad>) {
        self.cores = cores;
        self.node.pop_front();
        self.node.push_back(load);
        self.functions.retain(|name, recent| {
            if recent.len() == DEMAND_SECONDS as usize {
                recent.pop_front();
            }
            recent.push_back(active.remove(name));
            recent.iter().any(Option::is_some)
        });
        self.functions.extend(active.into_iter().map(|(name, load)| (name, VecDeque::from([Some(load)]))));
    }

    fn mean_load(&self, samples: usize) -> f64 {
        self.node.iter().rev().take(samples).sum::<f64>() / samples as f64
    }
}

/// `in_process` is what a program computes for a call.
fn call_cost(function: &FunctionState, in_process: Duration) -> Option<CallCost> {
    let run_time = function.residence_time.get();
    let compute_seconds = (function.compute_time.get() + in_process.min(run_time)).as_secs_f64();
    (!run_time.is_zero()).then_some(CallCost { compute_seconds, run_seconds: run_time.as_secs_f64() })
}

fn mean_cost(costs: impl Iterator<Item = CallCost>) -> Option<CallCost> {
    let costs: Vec<_> = costs.collect();
    let count = costs.len() as f64;
    (!costs.is_empty()).then(|| CallCost {
        compute_seconds: costs.iter().map(|cost| cost.compute_seconds).sum::<f64>() / count,
        run_seconds: costs.iter().map(|cost| cost.run_seconds).sum::<f64>() / count,
    })
}

/// The limits and the usage are the newest ones.
fn average(recent: &VecDeque<Option<FunctionLoad>>) -> Option<FunctionLoad> {
    let active = || recent.iter().flatten();
    Some(FunctionLoad {
        computing: active().map(|load| load.computing).sum::<f64>() / DEMAND_SECONDS as f64,
        running: active().map(|load| load.running).sum::<f64>() / DEMAND_SECONDS as f64,
        cost: mean_cost(active().filter_map(|load| load.cost)),
        shed_per_s: active().map(|load| load.shed_per_s).sum::<f64>() / DEMAND_SECONDS as f64,
        has_refusals: active().any(|load| load.has_refusals),
        usage: recent.back()?.as_ref().map(|load| load.usage).unwrap_or_default(),
        ..active().next_back()?.clone()
    })
}
