//! The data directories and backups that released builds have written, in `released/COMMIT.tar.xz`, open whole.
//!
//! Calls, runs and tokens in them have expired or will, so the tests check what is stored without a time limit.

use std::path::{Path, PathBuf};

use onrush_tests::{
    Member, NodeProcess,
    cluster::TIMEOUT,
    private::{self, member},
    process::{self, Output},
    wait,
};
use onrush_types::ClusterVersion;
use serde_json::Value;
use tempfile::TempDir;

use crate::EXE;

/// The only node of a cluster with the data of a released build.
struct Node {
    member: Member,
    /// None with `--insecure`.
    token: Option<String>,
    root: TempDir,
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

impl Node {
    async fn unpack(commit: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let archive = format!("{}/../../tests/processes/released/{commit}.tar.xz", env!("CARGO_MANIFEST_DIR"));
        process::run("tar".as_ref(), &["-xJf", &archive, "--no-same-owner", "-C", text(root.path())]).await.success();
        Self { member: member(EXE, "n1", root.path()), token: None, root }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn use_directory(&self, name: &str) {
        std::fs::rename(self.file(name), self.member.dir()).unwrap();
    }

    /// Runs a command on the data directory.
    async fn offline(&self, arguments: &[&str]) -> String {
        process::run(EXE.as_ref(), &[arguments, &["--data-dir", text(self.member.dir())]].concat()).await.success()
    }

    async fn start(&mut self) {
        let seeds = [self.member.peer()];
        let is_private = self.member.dir().join("trust.json").is_file();
        let arguments = if is_private { self.member.private(&seeds, None) } else { self.member.arguments(&seeds) };
        self.member.process = Some(NodeProcess::start(EXE.as_ref(), &arguments, &self.member.log_path()));
        self.member.running().ready(TIMEOUT).await;
        if is_private {
            self.offline(&["token", "reset"]).await;
            self.token = Some(format!("@{}", self.member.dir().join("admin-token").display()));
        }
    }

    async fn try_run(&self, arguments: &[&str]) -> Output {
        match &self.token {
            Some(token) => private::onrush(&self.member, token, arguments).await,
            None => process::run(EXE.as_ref(), &[arguments, &["--api", &self.member.api()]].concat()).await,
        }
    }

    async fn run(&self, arguments: &[&str]) -> String {
        self.try_run(arguments).await.success()
    }

    async fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.run(&[arguments, &["-o", "json"]].concat()).await).unwrap()
    }

    async fn assert_lists(&self, arguments: &[&str], expected: &[&str]) {
        let listed = self.run(arguments).await;
        assert!(expected.iter().all(|name| listed.contains(name)), "{arguments:?} lacks one of {expected:?}: {listed}");
    }

    async fn check_catalog_of_1c3e1bf(&self) {
        self.assert_lists(&["list"], &["hello", "echo"]).await;
        self.assert_lists(&["alias", "list", "hello"], &["live"]).await;
        self.assert_lists(&["route", "list"], &["home"]).await;
        self.assert_lists(&["secret", "list"], &["api-key"]).await;

        // The node compiles the function again, at a low priority. On a busy machine that outlasts a call's deadline.
        let (reply, _) = wait::until("echo to be compiled", TIMEOUT, async || {
            let reply = self.try_run(&["invoke", "echo", "-d", "text"]).await;
            let is_compiling = reply.stderr.contains("deadline passed before the function started");
            if is_compiling { Err(reply.stderr) } else { Ok(reply) }
        })
        .await;
        assert_eq!(reply.success(), "text");
    }

    async fn check_stores_of_8bc6bc6(&self) {
        assert_eq!(self.json(&["kv", "list", "--store", "sessions"]).await.as_array().unwrap().len(), 51);
        assert_eq!(self.run(&["object", "get", "small.txt", "--store", "photos"]).await.len(), 6);
        let copy = self.file("big.bin");
        self.run(&["object", "get", "cats/big.bin", "--store", "photos", "-o", text(&copy)]).await;
        assert_eq!(std::fs::metadata(copy).unwrap().len(), 600_000);
        self.assert_lists(&["schedule", "list"], &["nightly"]).await;
        self.assert_lists(&["trigger", "list"], &["pushed"]).await;
    }

    /// What the backups of 8bc6bc6 do not have.
    async fn check_calls_of_8bc6bc6(&self) {
        self.assert_lists(&["workflow", "list"], &["order", "signal paid"]).await;
        assert_eq!(self.json(&["queue", "status", "later"]).await["paused"], true);
    }

    async fn check_data_of_39fae0af(&self) {
        self.check_stores_of_8bc6bc6().await;
        self.check_calls_of_8bc6bc6().await;
        self.assert_lists(&["list", "-n", "shop"], &["api", "site"]).await;
        self.assert_lists(&["host", "list", "-n", "shop"], &["shop.example.com"]).await;
        self.assert_lists(&["app", "list", "-n", "shop"], &["shop"]).await;
    }

    /// The cluster accepts changes at the oldest supported version, and rises from there.
    async fn check_upgrade(&self) {
        self.run(&["kv", "set", "new", "value", "--store", "later"]).await;
        assert_eq!(self.json(&["cluster", "status"]).await["level"], ClusterVersion::OLDEST.0);
        self.run(&["cluster", "upgrade", "--finalize"]).await;
        assert_eq!(self.json(&["cluster", "status"]).await["level"], ClusterVersion::NEWEST.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_directories_of_1c3e1bf_open() {
    for directory in ["insecure", "private"] {
        let mut node = Node::unpack("1c3e1bf").await;
        node.use_directory(directory);
        node.start().await;
        node.check_catalog_of_1c3e1bf().await;
        node.check_upgrade().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_1c3e1bf_is_restored() {
    let mut node = Node::unpack("1c3e1bf").await;
    let backup = node.file("private.backup");
    let keys = node.file("private/trust.json");
    let report = node.offline(&["restore", text(&backup), "--name", "n1", "--keys", text(&keys), "-o", "json"]).await;
    assert_eq!(serde_json::from_str::<Value>(&report).unwrap()["lost_secrets"], serde_json::json!([]));
    node.start().await;
    node.check_catalog_of_1c3e1bf().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_8bc6bc6_opens() {
    let mut node = Node::unpack("8bc6bc6").await;
    node.use_directory("private");
    node.start().await;
    node.check_stores_of_8bc6bc6().await;
    node.check_calls_of_8bc6bc6().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_8bc6bc6_is_recovered() {
    let mut node = Node::unpack("8bc6bc6").await;
    node.use_directory("cluster/n1");
    let others = ["cluster/n2", "cluster/n3"].map(|name| node.file(name));
    node.offline(&["recover", "--from", text(&others[0]), "--from", text(&others[1]), "--yes"]).await;
    node.start().await;
    node.check_stores_of_8bc6bc6().await;
    node.check_calls_of_8bc6bc6().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_8bc6bc6_is_restored_and_says_what_it_lacks() {
    let mut node = Node::unpack("8bc6bc6").await;
    let backup = node.file("cluster.backup");
    let report = node.offline(&["restore", text(&backup), "--name", "n1", "--insecure", "-o", "json"]).await;
    assert!(report.contains("workflows, runs, asynchronous calls"), "{report}");
    node.start().await;
    node.check_stores_of_8bc6bc6().await;
}

/// The archives of this release and the next one leave out the layer of the image `site`.
#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_39fae0af_opens_and_is_upgraded() {
    let mut node = Node::unpack("39fae0af").await;
    node.use_directory("private");
    node.start().await;
    node.check_data_of_39fae0af().await;
    node.check_upgrade().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_b3b028b0_opens_and_is_upgraded() {
    let mut node = Node::unpack("b3b028b0").await;
    node.use_directory("private");
    node.start().await;
    node.check_data_of_39fae0af().await;
    node.check_upgrade().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_b3b028b0_is_restored() {
    let mut node = Node::unpack("b3b028b0").await;
    let backup = node.file("private.backup");
    let keys = node.file("private/trust.json");
    node.offline(&["restore", text(&backup), "--name", "n1", "--keys", text(&keys)]).await;
    node.start().await;
    node.check_data_of_39fae0af().await;
}

/// The archive leaves out the image's layer and the parts of `pages` and `server`.
#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_e55074fa_opens_and_is_upgraded() {
    let mut node = Node::unpack("e55074fa").await;
    node.use_directory("private");
    node.start().await;
    node.check_data_of_39fae0af().await;
    node.assert_lists(&["list", "-n", "shop"], &["pages", "server", "jit"]).await;
    node.assert_lists(&["stream", "list", "-n", "shop"], &["ORDERS"]).await;
    node.check_upgrade().await;
}
