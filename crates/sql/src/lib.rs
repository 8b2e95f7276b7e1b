//! PostgreSQL for functions: SQL over HTTP, through pools that the whole cluster bounds and shares fairly
//! (`docs/reference/sql.md`).
//!
//! Knows: PostgreSQL's protocol, the shapes of Neon's HTTP driver, how nodes divide `connections`, and the folders of
//! migration tools.
//! Does not know: how definitions and secrets are stored, and how nodes reach each other.
mod cluster; // what the node provides: catalog, peers, traces
mod concurrency_limit; // how many requests of a flood the server gets (pure)
mod connection; // one session: TLS, authentication, a request, its end
mod databases; // the entry point: routing, claims, HTTP
mod error;
mod fair_queue; // who gets the next connection (pure)
mod metrics;
mod migrations; // reads a folder, and applies each file once
mod parameter; // values, and lists as arrays or JSON
mod pool; // one node's connections to one database
mod request; // a statement or a transaction
mod request_json; // from HTTP to a request
mod result_json; // from rows to JSON
mod server_url;
mod shares; // connections by voter (pure)
#[cfg(feature = "test-util")]
pub mod testing;
mod value_json; // types

#[cfg(feature = "test-util")]
pub use self::migrations::fuzzing;
pub use self::{
    cluster::{Database, DatabaseCatalog, NoReport, PoolPeers, RequestRecord, RequestSink},
    databases::{Databases, DatabasesDependencies},
    error::SqlError,
    migrations::{
        MAX_MIGRATION_BYTES, MAX_MIGRATION_FILES, MigrationListener, Migrations, Migrator, is_migration_content,
    },
    parameter::Parameter,
    pool::{Attempt, PoolStatus},
    request::{Caller, MAX_BYTES, SqlRequest, Statement, Transaction, controls_transaction},
    request_json::parse_request,
    shares::{Members, VoterState},
};
