//! Divides the processor time of a node among functions. Pure.
//!
//! The time of a function's own code is measured. What the node spends around it, on HTTP, forwarding, stores and
//! logs, is divided by the number of requests, since measuring it for each would cost more than it.

use std::{collections::HashMap, time::Duration};

use onrush_types::FunctionName;

use crate::{CoreTime, IntervalUsage, UsageCounts};

/// More is not the work of requests, but such work as compiling another function.
const MAX_TIME_PER_REQUEST: Duration = Duration::from_millis(5);

/// How fast the estimate of an idle node's cores may rise, for each sample.
const IDLE_RISE: f64 = 0.001;

/// What a node has used since its last sample.
#[derive(Debug, Clone, Default)]
pub struct ProcessorSample {
    /// The time since then.
    pub elapsed: Duration,
    /// The cores that the node may use.
    pub cores: f64,
    /// The processor time of the node's own process, with its guests.
    pub node_time: Duration,
    /// The functions that have run.
    pub functions: Vec<FunctionTime>,
}

/// What the code of one function has used.
#[derive(Debug, Clone)]
pub struct FunctionTime {
    /// The function.
    pub name: FunctionName,
    /// Its processor time.
    pub computing: Duration,
    /// Whether that was in processes of its own.
    pub has_processes: bool,
    /// The calls that the worker has admitted.
    pub calls: u64,
}

#[derive(Default)]
pub(crate) struct ProcessorShares {
    /// The requests that this node has taken since the last sample.
    requests: HashMap<FunctionName, u64>,
    /// What the node uses without requests.
    idle_cores: f64,
}

impl ProcessorShares {
    pub(crate) fn add_requests(&mut self, function: &FunctionName, count: u64) {
        *self.requests.entry(function.clone()).or_default() += count;
    }

    pub(crate) fn divide(&mut self, sample: &ProcessorSample, usage: &mut IntervalUsage) {
        let mut charge = |function: &FunctionName, time: Duration| {
            if time.as_micros() > 0 {
                usage.add_function(function, UsageCounts { cpu_us: time.as_micros() as u64, ..UsageCounts::default() });
            }
        };
        let (mut overhead, mut used) = (sample.node_time, sample.node_time);
        for FunctionTime { name, computing, has_processes, calls } in &sample.functions {
            charge(name, *computing);
            self.add_requests(name, *calls);
            match has_processes {
                true => used += *computing,
                false => overhead = overhead.saturating_sub(*computing),
            }
        }

        let requests = std::mem::take(&mut self.requests);
        let count = requests.values().sum::<u64>() as f64;
        if count > 0.0 {
            let each = overhead.saturating_sub(sample.elapsed.mul_f64(self.idle_cores)).div_f64(count);
            requests
                .iter()
                .for_each(|(name, count)| charge(name, each.min(MAX_TIME_PER_REQUEST).mul_f64(*count as f64)));
        } else {
            self.idle_cores = overhead.div_duration_f64(sample.elapsed).min(self.idle_cores + IDLE_RISE);
        }
        let present_ms = (sample.elapsed.as_secs_f64() * sample.cores * 1_000.0).round() as u64;
        usage.cores.add(CoreTime { present_ms, used_ms: (used.as_secs_f64() * 1_000.0).round() as u64 });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_pays_for_its_code_and_its_requests_but_not_for_an_idle_or_compiling_node() {
        let name = |name: &str| FunctionName::new("shop".parse().unwrap(), name.parse().unwrap());
        let ran = |function, millis, has_processes, calls| FunctionTime {
            name: name(function),
            computing: Duration::from_millis(millis),
            has_processes,
            calls,
        };
        let mut shares = ProcessorShares::default();
        let mut divide = |node_millis, functions, files| {
            shares.add_requests(&name("site"), files);
            let node_time = Duration::from_millis(node_millis);
            let mut usage = IntervalUsage::default();
            shares.divide(
                &ProcessorSample { elapsed: Duration::from_secs(1), cores: 2.0, node_time, functions },
                &mut usage,
            );
            (usage.functions.values().map(|counts| (counts.cpu_us + 500) / 1_000).collect::<Vec<_>>(), usage.cores)
        };
        for _ in 0..20 {
            assert_eq!(divide(10, vec![], 0).0, [0; 0]);
        }
        let (millis, cores) = divide(710, vec![ran("script", 300, false, 100), ran("server", 500, true, 100)], 200);
        assert_eq!((millis, cores), (vec![400, 600, 200], CoreTime { present_ms: 2_000, used_ms: 1_210 }));
        assert_eq!(divide(1_000, vec![], 1).0, [5]);
    }
}
