//! Metrics of databases. Their handles are created once, so that a request needs no lookup.

use metrics::{Gauge, Histogram};
use onrush_types::{Code, DatabaseName};

const CONNECTIONS: &str = "onrush_sql_connections";
const CONNECTIONS_MAX: &str = "onrush_sql_connections_max";
const WAITING: &str = "onrush_sql_waiting_requests";
const WAIT: &str = "onrush_sql_wait_seconds";
const STATEMENT: &str = "onrush_sql_statement_seconds";
const ERRORS: &str = "onrush_sql_errors_total";

pub(crate) struct PoolMetrics {
    pub(crate) connections: Gauge,
    pub(crate) limit: Gauge,
    pub(crate) waiting: Gauge,
    pub(crate) wait_time: Histogram,
    pub(crate) statement_time: Histogram,
}

impl PoolMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new(database: &DatabaseName) -> Self {
        metrics::describe_gauge!(CONNECTIONS, "open connections of this node, by `database`");
        metrics::describe_gauge!(CONNECTIONS_MAX, "this node's share of `connections`, by `database`");
        metrics::describe_gauge!(WAITING, "requests that wait for a connection of this node, by `database`");
        metrics::describe_histogram!(WAIT, "time that a request waited for a connection, by `database`");
        metrics::describe_histogram!(STATEMENT, "time of a statement or a whole transaction, by `database`");
        metrics::describe_counter!(ERRORS, "failed requests of this node's callers, by `database` and `code`");
        let name = database.to_string();
        Self {
            connections: metrics::gauge!(CONNECTIONS, "database" => name.clone()),
            limit: metrics::gauge!(CONNECTIONS_MAX, "database" => name.clone()),
            waiting: metrics::gauge!(WAITING, "database" => name.clone()),
            wait_time: metrics::histogram!(WAIT, "database" => name.clone()),
            statement_time: metrics::histogram!(STATEMENT, "database" => name),
        }
    }
}

pub(crate) fn count_error(database: &DatabaseName, code: Code) {
    metrics::counter!(ERRORS, "database" => database.to_string(), "code" => code.name()).increment(1);
}
