//! Triggers start asynchronous calls without a waiting client, on a schedule or for an event. Their definitions are in
//! the catalog, and their state is in rows beside the calls.

mod announced; // events that are stored before they happen
mod backpressure; // leaves a backlog in its source
#[cfg(test)]
mod bench;
mod clock_errors; // schedules under a clock that was wrong (pure)
mod cron_line; // cron lines and daylight saving time (pure)
mod event; // what all sources of events have in common
mod follower; // sources that the leader pulls events from
mod health; // the state and the last error of each trigger
mod manage; // lists triggers, and pauses schedules
mod manual_run; // runs of a schedule on request
mod plan; // plans the firings of a schedule (pure)
mod restored; // schedules after a restore
mod scheduler; // fires schedules
mod state; // the stored state of a schedule
mod time_zones; // system or bundled time zone rules
mod timing; // the ticks of a schedule
mod triggered_call; // from a trigger to its call
mod webhook; // signed requests of other services

pub use self::{
    announced::Announcement,
    event::{Event, EventSink, EventSource},
    follower::EventFollower,
    health::TriggerState,
    manage::{TriggerStatus, check_trigger},
    restored::{pause_schedules, restart_schedules},
    scheduler::Scheduler,
    webhook::{ReadSecret, Webhook, WebhookResponse, Webhooks},
};
pub(crate) use self::{health::HealthReports, plan::MissedLimits, restored::schedule_orders};
