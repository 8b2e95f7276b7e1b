//! The HTTP gateway: requests become calls of functions, their replies and errors become responses.
//!
//! Knows: which path belongs to which function (from the local catalog, without I/O), which parts of a request a
//! function sees, how long a call may take, and the response to each error. Does not know: which node runs a call,
//! what runs it, how the catalog is replicated.
mod async_function; // asynchronous calls by a function's name
mod authorization; // tokens of private clusters
mod call; // from a request to the head of its reply
mod call_log; // failed calls, and the access log
mod caller; // who an idempotency key belongs to
mod client_address; // the client behind trusted proxies
mod client_connection; // what all requests of a connection share
mod config;
mod error; // errors -> responses
mod error_page; // errors for browsers
mod event_source; // refusals after which a browser reconnects
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod gateway; // construction and serving
mod headers; // the head of a request, as the gateway and as the function see it
mod health;
mod hot_file; // static files that need no step of a call
mod metrics;
mod picture; // /cdn-cgi/image/
mod refusal_cache; // repeats refusals during a flood
mod refusal_shaper; // delays refusals of clients that retry at once
mod reply_body;
mod request_body;
mod route_call; // a request that matches a route
mod route_updates; // rebuilds the route table when the catalog changes
mod signed_url; // objects for requests without a token
mod stack; // the path of a request, in order
mod target; // names -> versions
mod upgrade_offer; // the protocol to which a client wants to change
mod webhook; // signed requests of other services

pub use onrush_route_table::TicketContext;

pub use self::{
    call_log::call_record::{CallRecord, CallSink},
    config::{AccessLogFormat, Cidr, Config},
    gateway::{Gateway, GatewayDependencies, StandaloneFunction},
    health::HealthCheck,
};

#[cfg(test)]
mod tests;
