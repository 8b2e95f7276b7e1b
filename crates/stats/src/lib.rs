//! Statistics of calls: rates and latencies of the last minutes by function and node, and metrics by function.
//! Also the requests of the last hour by route, with their most frequent paths, referrers, clients and errors.
//!
//! Knows: how calls are counted cheaply, for how long they are remembered, and how many functions have numbers of their
//! own.
//! Does not know: what a call is, where it runs, how nodes exchange their reports.
mod call_samples; // the slowest and the failed calls of each function (pure)
mod call_stats; // the calls of one node; start reading here
mod call_step; // the requests that a call makes
mod demand; // what nodes report of the work that is asked of them
mod durations; // a histogram with fixed buckets (pure)
mod failure_lines; // failed calls in the logs of their functions
#[cfg(feature = "test-util")]
pub mod fake;
mod history; // the last five minutes by function and second (pure)
mod metrics_text; // Prometheus' text format (pure)
mod processor_time; // divides a node's processor time among functions (pure)
mod redaction; // paths and referrers without credentials (pure)
mod report; // what nodes tell each other
mod request_samples; // which requests on routes are examined
mod route_counter; // the part that every request on a route passes
mod route_history; // the last hour by route (pure)
mod route_report; // what nodes tell each other about routes
mod route_top; // the most frequent values of one route (pure)
mod sharded_counter; // the part that every call passes
mod tally; // counts of calls (pure)
mod top_report; // what nodes tell each other about frequent values
mod usage_history; // what functions have used, by half hour (pure)
mod usage_query; // sums over a period (pure)
mod wanted_workers; // the signal for autoscalers (pure)

pub use self::{
    call_samples::{CallSample, CallSamples, FunctionSamples, SLOW_CALL},
    call_stats::{AnswerSource, CallStats, EndedCall},
    call_step::{CallStep, CallSteps, StepKind},
    demand::{CallCost, DEMAND_SECONDS, DrainEstimate, FunctionBacklog, FunctionLoad, FunctionUsage, WorkerLoad},
    durations::Durations,
    failure_lines::{FailedCall, FunctionLogs, RefusedRequest},
    processor_time::{FunctionTime, ProcessorSample},
    redaction::{count_public_segments, redact_path},
    report::{CallActivity, FunctionActivity, NodeReport, ReportSource, StartFailure},
    request_samples::RouteRequest,
    route_counter::{CacheResult, RouteCounter, STATUS_CLASSES},
    route_report::{Resolution, RouteQuery, RouteReport, RouteTotals},
    top_report::{Frequency, TopEntry, TopKind},
    usage_history::{CoreTime, HALF_HOUR_MS, HALF_HOURS_PER_DAY, IntervalUsage, UsageBatch, UsageCounts, UsageHistory},
    usage_query::{UsageGrouping, UsageKey, UsageQuery, UsageSums},
    wanted_workers::{ServingWorker, wanted_workers},
};
