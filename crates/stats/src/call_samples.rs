//! A bounded sample of each function's slowest and of its latest failed calls. Pure: the time is passed.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use onrush_types::{FunctionName, InvocationId, VersionNumber};
use serde::{Deserialize, Serialize};

use crate::CallSteps;

/// A call that has succeeded faster is never kept.
pub const SLOW_CALL: Duration = Duration::from_millis(100);

/// The calls of each kind that are kept for a function.
const MAX_CALLS: usize = 10;

/// So that one slow page does not hide the others.
const MAX_CALLS_PER_PATH: usize = 3;

const MAX_FUNCTIONS: usize = 200;
const SLOW_KEPT_MS: u64 = 3_600_000;
const FAILED_KEPT_MS: u64 = 24 * 3_600_000;

/// In a flood, one failed call in this time is described.
const FAILED_PAUSE_MS: u64 = 20;

/// A call as its worker saw it, until the head of its response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallSample {
    /// Its id.
    pub id: InvocationId,
    /// The version that ran.
    pub version: VersionNumber,
    /// The worker's name.
    pub node: String,
    /// When it ended, in milliseconds since the epoch.
    pub ended_ms: u64,
    /// The request's method.
    pub method: String,
    /// Its path, without query and credentials.
    pub path: String,
    /// The status of its response, an error code, or `cancelled`.
    pub outcome: String,
    /// Whether the function or the platform has failed.
    pub has_failed: bool,
    /// Its whole time on the worker.
    pub duration_us: u64,
    /// The part of that before it could run.
    pub queued_us: u64,
    /// Its requests.
    pub steps: CallSteps,
}

/// The samples of one function.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionSamples {
    /// Of the last hour, the slowest first.
    pub slowest: Vec<CallSample>,
    /// Of the last day, the newest first.
    pub failed: Vec<CallSample>,
}

impl FunctionSamples {
    /// Adds a call, if it is among the slowest or the newest.
    pub fn add(&mut self, call: CallSample) {
        let calls = if call.has_failed { &mut self.failed } else { &mut self.slowest };
        let (method, path) = (call.method.clone(), call.path.clone());
        calls.push(call);
        calls.sort_by_key(|call| Reverse(if call.has_failed { call.ended_ms } else { call.duration_us }));
        let mut of_path = calls.iter().enumerate().filter(|(_, call)| call.path == path && call.method == method);
        if let Some((surplus, _)) = of_path.nth(MAX_CALLS_PER_PATH) {
            calls.remove(surplus);
        }
        calls.truncate(MAX_CALLS);
    }

    fn expire(&mut self, now_ms: u64) {
        self.slowest.retain(|call| call.ended_ms.abs_diff(now_ms) < SLOW_KEPT_MS);
        self.failed.retain(|call| call.ended_ms.abs_diff(now_ms) < FAILED_KEPT_MS);
    }

    fn newest_ms(&self) -> Option<u64> {
        self.slowest.iter().chain(&self.failed).map(|call| call.ended_ms).max()
    }

    /// JSON, for other nodes.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// None if the bytes are not from [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

/// The samples of a worker.
#[derive(Debug, Default)]
pub struct CallSamples(HashMap<FunctionName, FunctionSamples>);

impl CallSamples {
    /// Whether a call that ends now is worth its description.
    pub fn wants(&mut self, function: &FunctionName, has_failed: bool, duration_us: u64, now_ms: u64) -> bool {
        let Some(samples) = self.0.get_mut(function) else { return true };
        samples.expire(now_ms);
        match has_failed {
            true => samples.failed.first().is_none_or(|newest| newest.ended_ms.abs_diff(now_ms) >= FAILED_PAUSE_MS),
            false => samples.slowest.get(MAX_CALLS - 1).is_none_or(|fastest| fastest.duration_us < duration_us),
        }
    }

    /// With too many functions, the one whose newest sample is oldest loses all.
    pub fn add(&mut self, function: &FunctionName, call: CallSample) {
        if self.0.len() >= MAX_FUNCTIONS && !self.0.contains_key(function) {
            let oldest = self.0.iter().min_by_key(|(_, samples)| samples.newest_ms()).map(|(name, _)| name.clone());
            self.0.retain(|name, _| Some(name) != oldest.as_ref());
        }
        self.0.entry(function.clone()).or_default().add(call);
    }

    /// The samples of a function.
    pub fn get(&self, function: &FunctionName, now_ms: u64) -> FunctionSamples {
        let mut samples = self.0.get(function).cloned().unwrap_or_default();
        samples.expire(now_ms);
        samples
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(path: &str, has_failed: bool, duration_us: u64, ended_ms: u64) -> CallSample {
        CallSample {
            id: InvocationId::new(),
            version: VersionNumber(1),
            node: "a".to_owned(),
            ended_ms,
            method: "GET".to_owned(),
            path: path.to_owned(),
            outcome: String::new(),
            has_failed,
            duration_us,
            queued_us: 0,
            steps: CallSteps::default(),
        }
    }

    #[test]
    fn a_flood_on_one_path_hides_no_other_and_samples_expire() {
        let function = FunctionName::new("shop".parse().unwrap(), "web".parse().unwrap());
        let mut all = CallSamples::default();
        all.add(&function, call("/rare", false, 5, 0));
        for number in 100..200 {
            all.add(&function, call("/flood", false, number, number));
            all.add(&function, call(&format!("/{number}"), true, 1, number));
        }

        let samples = all.get(&function, 200);
        assert_eq!(samples.slowest.iter().map(|call| call.duration_us).collect::<Vec<_>>(), [199, 198, 197, 5]);
        assert_eq!((samples.failed.len(), &*samples.failed[0].path), (10, "/199"));
        assert!(!all.wants(&function, true, 1, 200) && all.wants(&function, true, 1, 300));
        let later = all.get(&function, 2 * SLOW_KEPT_MS);
        assert_eq!((later.slowest.len(), later.failed.len()), (0, 10));
    }
}
