//! The slowest and the failed calls of a function.

use onrush_stats::{CallSample, CallStep};
use serde::Serialize;
use utoipa::ToSchema;

/// A bounded sample of a function's calls.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = CallSamples)]
pub struct CallSamplesView {
    /// The slowest calls of the last hour that took at least 100 ms, the slowest first.
    pub slowest: Vec<CallSampleView>,
    /// The latest failed calls of the last day, the newest first.
    pub failed: Vec<CallSampleView>,
    /// Nodes that did not answer; the calls that ran there are missing.
    pub missing_nodes: Vec<String>,
}

/// A call on its worker, until the head of its response.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = CallSample)]
pub struct CallSampleView {
    /// The call's id.
    pub id: String,
    /// The version that ran.
    pub version: u64,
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
    /// Its whole time on the worker.
    pub duration_ms: f64,
    /// The part of that before it could run.
    pub queued_ms: f64,
    /// Its first requests to other hosts and to bindings.
    pub steps: Vec<CallStepView>,
    /// The number of its further requests.
    pub further_steps: u64,
    /// The sum of their times.
    pub further_steps_ms: f64,
}

/// A request of a call.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = CallStep)]
pub struct CallStepView {
    /// `fetch` for another host, or the kind of binding, such as `keys`, `sql` or `pictures`.
    pub kind: String,
    /// The method, and the host or the name of the binding.
    pub detail: String,
    /// The time since the call reached its worker.
    pub start_ms: f64,
    /// The time for which the call has waited for the head and the body of its answer.
    pub duration_ms: f64,
    /// A status, an error code, `ok`, `failed`, `cancelled` or `unfinished`.
    pub outcome: String,
}

fn to_ms(micros: u64) -> f64 {
    micros as f64 / 1_000.0
}

impl From<CallSample> for CallSampleView {
    fn from(call: CallSample) -> Self {
        Self {
            id: call.id.to_string(),
            version: call.version.0,
            node: call.node,
            ended_ms: call.ended_ms,
            method: call.method,
            path: call.path,
            outcome: call.outcome,
            duration_ms: to_ms(call.duration_us),
            queued_ms: to_ms(call.queued_us),
            steps: call.steps.listed.into_iter().map(Into::into).collect(),
            further_steps: call.steps.further,
            further_steps_ms: to_ms(call.steps.further_us),
        }
    }
}

impl From<CallStep> for CallStepView {
    fn from(CallStep { kind, detail, start_us, duration_us, outcome }: CallStep) -> Self {
        Self {
            kind: kind.name().to_owned(),
            detail,
            start_ms: to_ms(start_us),
            duration_ms: to_ms(duration_us),
            outcome,
        }
    }
}
