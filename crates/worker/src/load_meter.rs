//! Samples the slots and permits that each function uses, for the signal to autoscalers.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use onrush_stats::{CallCost, DEMAND_SECONDS, FunctionLoad, WorkerLoad};
use onrush_types::FunctionName;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    function_table::FunctionState,
    limits::AdmissionLimits,
    version_cache::{CachedVersion, VersionCache},
};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The recent samples of each function, oldest first; `None` while it was idle.
type LoadSamples = HashMap<FunctionName, VecDeque<Option<FunctionLoad>>>;

pub(crate) struct LoadMeter {
    limits: AdmissionLimits,
    samples: Mutex<LoadSamples>,
}

impl LoadMeter {
    pub(crate) fn new(limits: AdmissionLimits) -> Self {
        Self { limits, samples: Mutex::default() }
    }

    /// Never returns.
    pub(crate) async fn run(&self, versions: &VersionCache) {
        let mut sampled_at = Instant::now();
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let elapsed = std::mem::replace(&mut sampled_at, Instant::now()).elapsed();
            self.sample_all(&versions.called_versions(), elapsed);
        }
    }

    /// The means over the last seconds.
    pub(crate) fn report(&self) -> WorkerLoad {
        let to_u32 = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        WorkerLoad {
            slots: to_u32(self.limits.capacity.slots),
            permits: to_u32(self.limits.capacity.permits),
            functions: self.samples.lock().values().filter_map(average).collect(),
        }
    }

    fn sample_all(&self, versions: &[Arc<CachedVersion>], elapsed: Duration) {
        let active = versions.iter().filter_map(|version| self.sample(version, elapsed));
        let mut active: HashMap<_, _> = active.map(|load| (load.name.clone(), load)).collect();

        let mut samples = self.samples.lock();
        samples.retain(|name, recent| {
            if recent.len() == DEMAND_SECONDS as usize {
                recent.pop_front();
            }
            recent.push_back(active.remove(name));
            recent.iter().any(Option::is_some)
        });
        samples.extend(active.into_iter().map(|(name, load)| (name, VecDeque::from([Some(load)]))));
    }

    fn sample(&self, version: &CachedVersion, elapsed: Duration) -> Option<FunctionLoad> {
        let function = version.function_state.get()?;
        let nanos: u64 = function.kinds().map(|kind| kind.unsampled_compute.swap(0, Ordering::Relaxed)).sum();
        let refused_kinds = function.kinds().filter(|kind| kind.was_refused.swap(false, Ordering::Relaxed)).count();
        let running = function.running.get();
        if nanos == 0 && running == 0 && refused_kinds == 0 {
            return None;
        }

        let instances = version.prepared().map_or(usize::MAX, |prepared| prepared.capacity());
        let costs = function.kinds().filter_map(call_cost);
        Some(FunctionLoad {
            name: version.definition.function.clone(),
            computing: Duration::from_nanos(nanos).div_duration_f64(elapsed),
            running: running as f64,
            cost: mean_cost(costs),
            permit_share: instances.min(self.limits.function_permits) as f64 / self.limits.capacity.permits as f64,
            concurrency: version.concurrency_cap(),
            has_refusals: refused_kinds > 0,
            is_stalled: function.kinds().any(|kind| kind.adaptive_limit.get() <= self.limits.function_permits / 2),
        })
    }
}

fn call_cost(function: &FunctionState) -> Option<CallCost> {
    let run_time = function.residence_time.get();
    let compute_seconds = function.compute_time.get().as_secs_f64();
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

/// The limits are the newest ones.
fn average(recent: &VecDeque<Option<FunctionLoad>>) -> Option<FunctionLoad> {
    let active = || recent.iter().flatten();
    Some(FunctionLoad {
        computing: active().map(|load| load.computing).sum::<f64>() / DEMAND_SECONDS as f64,
        running: active().map(|load| load.running).sum::<f64>() / DEMAND_SECONDS as f64,
        cost: mean_cost(active().filter_map(|load| load.cost)),
        has_refusals: active().any(|load| load.has_refusals),
        ..active().next_back()?.clone()
    })
}
