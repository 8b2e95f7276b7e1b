//! The JSON documents of databases.

use onrush_sql::{Database, PoolStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A database, and the sums of its pools on all nodes. Each node counts from its start.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Database)]
pub struct DatabaseView {
    /// The namespace whose functions may list it.
    pub namespace: String,
    /// As in the manifest's `[database.NAME]`.
    pub name: String,
    /// The name of the secret with its URL.
    pub secret: String,
    /// Maximum connections of the whole cluster.
    pub connections: u32,
    /// The functions that list it.
    pub functions: Vec<String>,
    /// Connections that are open.
    pub open: u32,
    /// Connections that run a request.
    pub busy: u32,
    /// Requests that wait for a connection.
    pub waiting: u32,
    /// Requests so far: statements and transactions.
    pub requests: u64,
    /// Requests that have failed.
    pub errors: u64,
    /// The mean time that a request holds a connection, in milliseconds.
    pub mean_ms: Option<f64>,
    /// Nodes that did not respond, and whose numbers are missing.
    pub silent_nodes: u32,
    /// Why the server cannot be used.
    pub problem: Option<String>,
    /// Only for a single database whose server responds.
    pub migrations: Option<MigrationsView>,
}

/// The migrations that a database has recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = AppliedMigrations)]
pub struct MigrationsView {
    /// The number of files.
    pub applied: usize,
    /// The name of the last one.
    pub last: Option<String>,
}

/// The result of applying migrations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Migrated)]
pub struct MigratedView {
    /// The files that were applied or adopted or, in a dry run, would be.
    pub applied: Vec<String>,
    /// What may not be intended, for people.
    pub warnings: Vec<String>,
}

impl DatabaseView {
    pub(crate) fn new(
        database: &Database,
        functions: Vec<String>,
        pools: impl Iterator<Item = Option<PoolStatus>>,
    ) -> Self {
        let mut view = Self {
            namespace: database.name.namespace.to_string(),
            name: database.name.name.to_string(),
            secret: database.spec.secret.to_string(),
            connections: database.spec.connections,
            functions,
            ..Self::default()
        };
        let mut busy_us = 0;
        for pool in pools {
            view.silent_nodes += u32::from(pool.is_none());
            let pool = pool.unwrap_or_default();
            view.open += pool.open;
            view.busy += pool.busy;
            view.waiting += pool.waiting;
            view.requests += pool.requests;
            view.errors += pool.errors;
            view.problem = view.problem.or(pool.last_error);
            busy_us += pool.busy_us;
        }
        view.mean_ms = busy_us.checked_div(view.requests).map(|mean_us| mean_us as f64 / 1_000.0);
        view
    }
}
