//! Nodes in one process, and waits for conditions.

use std::{path::Path, sync::Arc, time::Duration};

use onrush_invoke::Deadline;
use onrush_sql::{
    Caller, Database, Databases, PoolStatus, SqlError, SqlRequest, Statement,
    testing::{FakeCatalog, FakePeers, serving_voters},
};
use onrush_tests::Postgres;
use onrush_types::{DatabaseName, DatabaseSpec, NodeId};
use serde_json::Value;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct TestNode {
    pub(crate) databases: Arc<Databases>,
    pub(crate) catalog: Arc<FakeCatalog>,
}

impl TestNode {
    pub(crate) fn join(peers: &Arc<FakePeers>, id: u64, url: &str, connections: u32, roots: Option<&Path>) -> Self {
        let catalog = Arc::new(FakeCatalog::default());
        let node = Self { databases: Databases::new(peers.parts(NodeId(id), Arc::clone(&catalog), roots)), catalog };
        url.clone_into(&mut node.catalog.url.lock());
        node.define(connections);
        peers.nodes.lock().insert(NodeId(id), Some(Arc::downgrade(&node.databases)));
        node
    }

    pub(crate) fn alone(url: &str, connections: u32) -> Self {
        let node = Self::join(&Arc::default(), 1, url, connections, None);
        node.databases.update(serving_voters([1]));
        node
    }

    pub(crate) fn define(&self, connections: u32) {
        *self.catalog.spec.lock() = Some(DatabaseSpec { secret: "url".parse().unwrap(), connections });
    }

    /// For a node that is alone.
    pub(crate) fn set_url(&self, url: &str) {
        url.clone_into(&mut self.catalog.url.lock());
        self.databases.update(serving_voters([1]));
    }

    pub(crate) fn database(&self) -> Database {
        self.databases.find(&DatabaseName::new("shop".parse().unwrap(), "db".parse().unwrap())).unwrap()
    }

    pub(crate) fn status(&self) -> PoolStatus {
        self.databases.report(&self.database())
    }

    pub(crate) async fn run(&self, function: &str, request: SqlRequest, timeout: Duration) -> Result<Value, SqlError> {
        let caller = Caller::Function(function.parse().unwrap());
        let json = self.databases.execute(&self.database(), caller, request, Deadline::after(timeout)).await?;
        Ok(serde_json::from_slice(&json).unwrap())
    }

    /// The column `v` of the first row.
    pub(crate) async fn query(&self, text: &str) -> Result<Value, SqlError> {
        Ok(self.run("web", single(text), PATIENCE).await?["rows"][0]["v"].clone())
    }

    pub(crate) fn spawn(&self, function: &'static str, text: &str) -> JoinHandle<Result<Value, SqlError>> {
        let node = self.clone();
        let request = single(text);
        tokio::spawn(async move { node.run(function, request, PATIENCE).await })
    }

    pub(crate) async fn await_recovery(&self) {
        let started = Instant::now();
        while let Err(error) = self.query("select 1").await {
            assert!(!error.may_have_committed && started.elapsed() < PATIENCE, "{error:?}");
            sleep(Duration::from_millis(20)).await;
        }
    }
}

pub(crate) fn single(text: &str) -> SqlRequest {
    SqlRequest::single(Statement::plain(text))
}

pub(crate) fn transaction(texts: &[&str]) -> SqlRequest {
    SqlRequest::transaction(texts.iter().map(|text| Statement::plain(*text)).collect())
}

pub(crate) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < PATIENCE, "timed out waiting until {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until the server has this many sessions of the pools that meet a condition.
pub(crate) async fn await_sessions(server: &Postgres, condition: &str, count: u32) {
    let query = format!("select count(*) from pg_stat_activity where usename = 'app' and {condition}");
    wait_until(&format!("{count} sessions have {condition}"), || server.psql(&query) == count.to_string()).await;
}
