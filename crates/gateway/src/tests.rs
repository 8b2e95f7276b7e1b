//! The gateway over real sockets, with a fake function behind it.
//!
//! As a program of their own, these tests would make each change compile the crate twice and link it twice.

mod aliases;
mod async_calls;
mod bodies;
mod callers;
mod calls;
mod crowds;
mod event_sources;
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
