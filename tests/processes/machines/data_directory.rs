//! Each entry of the data directory is state or cache. A node refuses what is missing, empty or changed, or repairs it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use futures::{StreamExt as _, stream};
use onrush_tests::{Cluster, cluster::TIMEOUT, stores::wait_for_voters, wait};

use super::{EXE, QUICK_STOP, assert_readable, names, put_both, wait_until_settled};

/// Deeper entries are the files of RocksDB, which the tests of Raft's storage damage one by one.
const DEPTH: usize = 3;

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_without_its_replica_does_not_start_and_no_key_is_lost() {
    let mut cluster = Cluster::start_with(EXE, 3, QUICK_STOP).await;
    put_both(&cluster, 0, "early").await;
    wait_for_voters(&cluster, "keys").await;
    wait_until_settled(&cluster, 0, 3).await;
    cluster.members[2].kill().await;
    let written = names("late", 4);
    for name in &written {
        put_both(&cluster, 0, name).await;
    }
    cluster.members[0].kill().await;
    cluster.members[1].kill().await;

    fs::remove_dir_all(cluster.members[1].dir().join("groups/1")).unwrap();
    cluster.launch(1);
    cluster.launch(2);
    assert_eq!(cluster.members[1].running().ended(TIMEOUT).await, 1);
    assert!(cluster.members[1].running().log().contains("has lost its replica of the keys"));
    cluster.restart(0).await;
    assert_readable(&cluster, 0, &written).await;
}

#[derive(Debug, Clone, Copy)]
enum Damage {
    Remove,
    Empty,
    Change,
}

impl Damage {
    /// Returns false if the entry cannot be damaged in this way.
    fn apply(self, path: &Path) -> bool {
        match (self, path.is_dir()) {
            (Self::Remove, true) => fs::remove_dir_all(path).unwrap(),
            (Self::Remove, false) => fs::remove_file(path).unwrap(),
            (Self::Empty, true) => fs::remove_dir_all(path).and_then(|()| fs::create_dir(path)).unwrap(),
            (Self::Empty, false) => fs::write(path, "").unwrap(),
            (Self::Change, true) => return false,
            (Self::Change, false) => {
                let mut bytes = fs::read(path).unwrap();
                let middle = bytes.len() / 2;
                let Some(byte) = bytes.get_mut(middle) else { return false };
                *byte ^= 1;
                fs::write(path, bytes).unwrap();
            }
        }
        true
    }
}

fn list_entries(root: &Path, below: &Path, depth: usize, entries: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(root.join(below)).unwrap() {
        let path = below.join(entry.unwrap().file_name());
        if root.join(&path).is_dir() && depth > 1 && !path.ends_with("db") {
            list_entries(root, &path, depth - 1, entries);
        }
        entries.push(path);
    }
}

/// Starts a damaged copy of the directory. Returns whether the node serves.
async fn try_start(original: &Path, entry: &Path, damage: Damage) -> Option<bool> {
    let mut cluster = Cluster::new(EXE, 1, "");
    let dir = cluster.members[0].dir().to_owned();
    assert!(Command::new("cp").arg("-a").arg(original).arg(&dir).status().unwrap().success());
    if !damage.apply(&dir.join(entry)) {
        return None;
    }

    let case = format!("{damage:?} {}", entry.display());
    cluster.launch(0);
    let api = cluster.members[0].api();
    let outcome = async || {
        let log = fs::read_to_string(cluster.members[0].log_path()).unwrap();
        assert!(!log.contains("panicked"), "{case}");
        if log.lines().any(|line| line.starts_with("error:")) {
            return Ok(false);
        }
        // The node closes its connections when it becomes ready, so none is kept for the next poll.
        let request = cluster.http.get(format!("{api}/readyz")).header("connection", "close");
        let ready = request.timeout(TIMEOUT / 6).send().await;
        if ready.is_ok_and(|reply| reply.status() == 200) { Ok(true) } else { Err(log) }
    };
    if !wait::until(&case, TIMEOUT, outcome).await.0 {
        return Some(false);
    }

    let get = async |url: String| {
        let reply = cluster.http.get(url).send().await.unwrap();
        (reply.status(), reply.text().await.unwrap_or_default())
    };
    assert_eq!(get(format!("{api}/v1/keys/s/kept")).await.1, "kept", "{case}");
    assert!(get(format!("{api}/v1/functions")).await.1.contains("hello"), "{case}");
    // A single node has the only copy, so it can only refuse.
    let (status, object) = get(format!("{api}/v1/objects/s/kept")).await;
    assert!(
        object == "kept" || (entry.starts_with("objects") && status.is_server_error()),
        "{case}: {status} {object}"
    );
    let (status, reply) = get(format!("{}/function/hello", cluster.members[0].gateway())).await;
    assert!(status == 200 || (entry.starts_with("artifacts") && status.is_server_error()), "{case}: {status} {reply}");
    Some(true)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_entry_that_is_missing_empty_or_changed_is_refused_or_repaired() {
    let mut original = Cluster::start_with(EXE, 1, QUICK_STOP).await;
    original.deploy(0, "hello", "hello-lean", &[]).await;
    put_both(&original, 0, "kept").await;
    assert_eq!(original.call(0, "/function/hello").await.unwrap().0, 200);
    assert_eq!(original.members[0].terminate().await, 0);

    let dir = original.members[0].dir();
    let mut entries = Vec::new();
    list_entries(dir, Path::new(""), DEPTH, &mut entries);
    let cases =
        entries.iter().flat_map(|entry| [Damage::Remove, Damage::Empty, Damage::Change].map(|how| (entry, how)));
    let outcomes = stream::iter(cases).map(|(entry, how)| async move { (entry, try_start(dir, entry, how).await) });
    let outcomes: Vec<_> = outcomes.buffer_unordered(3).collect().await;

    let has = |name: &str, outcome| {
        outcomes.iter().any(|(entry, found)| *entry == Path::new(name) && *found == Some(outcome))
    };
    for state in ["raft", "groups", "groups/1"] {
        assert!(has(state, false) && !has(state, true), "{state} is state");
    }
    for cache in ["generation", "groups.started", "compiled"] {
        assert!(has(cache, true) && !has(cache, false), "{cache} is repaired");
    }
}
