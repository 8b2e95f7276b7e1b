//! What starts asynchronous calls without a client that waits: schedules and events. Their definitions are in the
//! catalog, as triggers of functions. What they have done is in rows beside the calls.

mod announced; // events that are stored before they happen
#[cfg(test)]
mod bench;
mod clock_errors; // schedules under a clock that was wrong (pure)
mod cron_line; // cron lines, and changes of the clock (pure)
mod event; // what all sources of events have in common
mod follower; // sources that the leader has to ask
mod health; // the state and the last error of each trigger
mod manage; // lists, and paused schedules
mod manual_run; // runs of a schedule on request
mod plan; // what the leader does with a schedule (pure)
mod restored; // schedules after a restore
mod scheduler; // fires schedules
mod state; // the stored state of a schedule
mod time_zones; // the system's, or the bundled ones
mod timing; // the ticks of a schedule
mod triggered_call; // from a trigger to its call
mod webhook; // signed requests of other services

pub use self::{
    announced::Announcement,
    event::{Event, EventSink, EventSource, FormerId},
    follower::EventFollower,
    health::TriggerState,
    manage::{TriggerStatus, check_trigger},
    restored::{pause_schedules, restart_schedules},
    scheduler::Scheduler,
    webhook::{ReadSecret, Webhook, WebhookResponse, Webhooks},
};
pub(crate) use self::{health::HealthReports, plan::MissedLimits, restored::schedule_orders};
