//! What the databases need from the rest of the node.

use std::time::Duration;

use async_trait::async_trait;
use http::HeaderValue;
use onrush_invoke::Deadline;
use onrush_types::{Code, CodedError, DatabaseName, DatabaseSpec, Label, NodeId, SecretName, SecretValue};

use crate::{Attempt, Caller, PoolStatus, SqlError, SqlRequest};

/// A database with its definition, which a migration uses before the catalog has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Database {
    /// Its name.
    pub name: DatabaseName,
    /// Its `connections` apply unless the catalog defines the database with the same secret.
    pub spec: DatabaseSpec,
}

impl Database {
    /// The error with the name of this database, unless it has that already.
    pub fn name_in(&self, error: &CodedError) -> CodedError {
        let about = format!("database {}", self.name);
        if error.why.contains(&about) {
            error.clone()
        } else {
            CodedError::new(error.code, format!("{about}: {error}"))
        }
    }
}

/// This node's copy of the catalog.
pub trait DatabaseCatalog: Send + Sync {
    /// The current definition.
    fn spec(&self, name: &DatabaseName) -> Option<DatabaseSpec>;

    /// Decrypts the secret with a database's URL.
    ///
    /// # Errors
    /// Why that is not possible, and what to do.
    fn open_secret(&self, name: &SecretName) -> Result<SecretValue, String>;
}

/// Why a node did not report its pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoReport {
    /// Its machine refused the connection, so its process does not run.
    Exited,
    /// It may still be using its connections.
    Unreachable,
}

/// The pools of other nodes.
#[async_trait]
pub trait PoolPeers: Send + Sync {
    /// Runs a request on a node, and answers by the deadline. Dropping the future cancels the request.
    async fn execute(
        &self,
        node: NodeId,
        database: &Database,
        caller: &Caller,
        request: &SqlRequest,
        deadline: Deadline,
    ) -> Attempt;

    /// The state of a node's pool; the default if it has none.
    async fn report(&self, node: NodeId, database: &Database) -> Result<PoolStatus, NoReport>;
}

/// A finished request of a function.
pub struct RequestRecord<'a> {
    /// The database that it was for.
    pub database: &'a DatabaseName,
    /// The function that sent it.
    pub function: &'a Label,
    /// The span that it belongs to.
    pub traceparent: &'a HeaderValue,
    /// It contains values, which must not be recorded.
    pub request: &'a SqlRequest,
    /// With the wait for a connection.
    pub duration: Duration,
    /// Why it failed.
    pub error: Option<&'a SqlError>,
}

impl RequestRecord<'_> {
    /// Whether it failed for another reason than a constraint or a conflict, which applications expect.
    pub fn has_unexpected_error(&self) -> bool {
        self.error.is_some_and(|error| error.code != Code::Conflict)
    }
}

/// Receives the requests that are part of a trace. Must not block.
pub trait RequestSink: Send + Sync {
    /// Called once for each request.
    fn record_request(&self, record: &RequestRecord<'_>);
}
