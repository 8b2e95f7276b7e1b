//! What starts asynchronous calls without a client that waits: schedules and events. Their definitions are in the
//! catalog, as triggers of functions. What they have done is in rows beside the calls.

mod announced; // events that are stored before they happen
mod clock_errors; // schedules under a clock that was wrong (pure)
mod event; // what all sources of events have in common
mod follower; // sources that the leader has to ask
mod manage; // lists, and paused schedules
mod plan; // what the leader does with a schedule (pure)
mod restored; // schedules after a restore (pure)
mod scheduler; // fires schedules
mod state; // the stored state of a schedule
mod timing; // cron lines and intervals (pure)
mod triggered_call; // from a trigger to its call
mod webhook; // signed requests of other services

pub use self::{
    announced::Announcement,
    event::{Event, EventSink, EventSource},
    follower::EventFollower,
    manage::{TriggerStatus, check_trigger},
    restored::{pause_schedules, restart_schedules},
    scheduler::Scheduler,
    webhook::{ReadSecret, Webhook, Webhooks},
};
pub(crate) use self::{plan::MissedLimits, restored::schedule_orders};
