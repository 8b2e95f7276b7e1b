//! The invocation of a function: request, deadline, reply and errors, and the trait [`Invoke`].
//!
//! Knows: what a call carries, which headers it passes on, its deadline, how it can fail, and whether a failed call
//! may be retried.
//! Does not know: where a call runs, how it gets there, what runs it.
mod affinity; // how a request names the process that has its session
mod body;
mod boxed_future;
mod byte_range; // the header Range
mod contract; // the traits
mod deadline;
pub mod entity_tags; // If-Match, If-None-Match and If-Range
mod error;
mod event;
mod exact_length; // holds a body to its announced length
#[cfg(feature = "test-util")]
pub mod fake;
pub mod headers; // which headers pass between clients and functions
mod invocation;
mod parent_call; // what a call passes on to the work that it starts
mod path;
mod permit_loan; // a call runs on the share of another worker
mod reply;
mod sharing;
mod timing;
mod trace_context;

pub use self::{
    affinity::{ProcessRoute, RequestSession, SessionAffinity, SessionRoute},
    body::{Body, BodyError, GuardedBody},
    boxed_future::{InvokeFuture, JoinFuture, box_future},
    byte_range::parse_byte_range,
    contract::{Invoke, LoadProbe, LoadSource},
    deadline::{Deadline, DeadlineExceeded},
    error::{InvokeError, Reached},
    event::{EVENT_ANSWERED, EVENT_FAILED, EVENT_OUTCOME, EventCall},
    exact_length::announced_length,
    invocation::{CallTarget, Fallback, Invocation, UPGRADE},
    parent_call::{CallStart, ParentCall},
    path::FunctionPath,
    permit_loan::{HeldPermits, LentPermit, PermitPeer, PermitRequest},
    reply::{EarlierVersion, LoadReport, Reply},
    sharing::{
        CacheOptions, CoalesceOptions, Compression, CompressionLevel, ContentCoding, SharingKey, SharingOptions,
        SharingScope,
    },
    timing::{CallPhases, SERVER_TIMING, TIMING, WorkerTiming, to_micros_u32},
    trace_context::TraceContext,
};
