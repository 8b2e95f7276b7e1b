//! Which route serves a request, which path its function sees, and whose filters apply. No I/O.
//!
//! Knows: the priority of hosts, paths and methods, who may serve a host, and what common servers make of a path. Does
//! not know: connections, bodies, tokens, how a call runs.
mod function_uri; // the part of a path that a function sees
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod path_readings; // what servers can make of a path
mod request_authority; // the host of a request
mod route_choice; // which route serves a request, and which filters apply
mod route_table; // host, path and method -> route

pub use self::{
    function_uri::FunctionUri,
    request_authority::request_authority,
    route_choice::{CoveringRoute, NoRoute, RouteChoice, RoutedFile, choose_route},
    route_table::{RouteEntry, RouteTable, SharedRoom, TableContext, TicketContext, WaitingRooms},
};
