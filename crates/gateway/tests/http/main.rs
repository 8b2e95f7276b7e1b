//! The gateway over real sockets, with a fake function behind it.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "helpers of tests fail by panicking")]

mod aliases;
mod async_calls;
mod bodies;
mod calls;
mod crowds;
mod filters;
mod harness;
mod logs;
mod objects;
mod private;
mod refusals;
mod route_guards;
mod routes;
mod stored_replies;
mod upgrades;
mod webhooks;
