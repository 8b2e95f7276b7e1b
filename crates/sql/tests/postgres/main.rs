//! The pools against a real PostgreSQL.
#![allow(clippy::unwrap_used, reason = "a failed setup fails the test")]

mod bad_input; // statements that fail, never end or return too much
mod fixture;
mod limit; // `connections` in a changing cluster, and fair waiting
mod pooler;
mod requests; // shapes, types, transactions, sessions
mod server_failures; // passwords, certificates, restarts, lost connections
