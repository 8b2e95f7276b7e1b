//! Route filters: middleware that an operator puts between a request and its function.
//!
//! Knows: all filters with their parameters, defaults and documentation, and the order in which a request passes them.
//! Does not know: routes, the catalog, how a call runs.
mod cache_key; // what `cache` and `coalesce` treat as the same request
mod caller_key; // what limits are counted by
mod combination_rules; // what filters require of each other, of their route and of its function
mod dropped_parts; // cookies and query parameters that do not split the cache
mod filter; // one file per filter, and the trait that they implement
mod filter_docs; // `onrush filter list` and docs/reference/filters.md
mod filter_request; // a request as filters see it
mod gateway_count; // among which limits are divided
mod origin_policy; // CORS outside of routes
mod parameter_types; // durations, networks, header names, lists and scopes in manifests
mod problem; // validation errors
mod route_check; // validation of a route's filters
mod stack; // a route's filters in order, and the path of a request through them

pub use self::{
    cache_key::{ShareDecision, ShareRequest},
    filter::{
        FilterDoc, ParameterDoc,
        compress::compress_response,
        concurrency_limit::ConcurrencyPermit,
        headers::is_same_variable,
        retry::RetryPolicy,
        rewrite::RewrittenPaths,
        spin::wildcard_prefix,
        waiting_room::{QueueReport, RoomDecision, RoomRequest, TicketId, TicketQueue, TicketSigner, WaitingRoom},
    },
    filter_docs::{documentation, markdown},
    filter_request::{AnswerBody, FilterRejection, FilterRequest, UnknownProxy},
    gateway_count::GatewayCount,
    origin_policy::OriginPolicy,
    problem::FilterProblem,
    route_check::check_route,
    stack::{Admitted, FilterStack, Inheritance, ReplyContext, VerifiedCaller, preflight_method},
};
