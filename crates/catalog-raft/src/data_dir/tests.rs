use std::assert_matches;

use super::*;

fn identity() -> NodeIdentity {
    NodeIdentity {
        cluster: ClusterId::new(),
        node: NodeId(3),
        name: "c".parse().unwrap(),
        formation: None,
        replaces: None,
    }
}

#[test]
fn an_identity_is_read_back_and_ends_the_request_for_admission() {
    let temp = tempfile::tempdir().unwrap();
    let identity = identity();
    {
        let dir = DataDir::open(&temp.path().join("new")).unwrap();
        assert_eq!(dir.identity().unwrap(), None);
        let join = PendingJoin { cluster: identity.cluster, request: RequestId::new(), name: identity.name.clone() };
        dir.write_pending_join(&join).unwrap();
        assert_eq!(dir.pending_join().unwrap(), Some(join));
        dir.write_identity(&identity).unwrap();
    }
    let dir = DataDir::open(&temp.path().join("new")).unwrap();
    assert_eq!(dir.identity().unwrap(), Some(identity));
    assert_eq!(dir.pending_join().unwrap(), None);
}

#[test]
fn a_directory_is_locked_until_it_is_dropped() {
    let temp = tempfile::tempdir().unwrap();
    let first = DataDir::open(temp.path()).unwrap();
    assert_matches!(DataDir::open(temp.path()).unwrap_err(), DataDirError::InUse { .. });
    drop(first);
    DataDir::open(temp.path()).unwrap();
}

#[test]
fn other_users_cannot_read_a_directory() {
    let temp = tempfile::tempdir().unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let new = DataDir::open(&temp.path().join("new")).unwrap();
    assert_eq!(mode(new.path()), 0o700);
    fs::set_permissions(new.path(), fs::Permissions::from_mode(0o755)).unwrap();
    new.close_to_others().unwrap();
    assert_eq!(mode(new.path()), 0o750, "the group's permissions are unchanged");
}

#[test]
fn a_new_directory_is_synced_with_all_parents_that_are_new() {
    let temp = tempfile::tempdir().unwrap();
    let path = temp.path().join("var/onrush");
    assert_eq!(missing_directories(&path), [path.as_path(), path.parent().unwrap()]);
    create_directory(&path).unwrap();
    assert!(missing_directories(&path).is_empty());
}

#[test]
fn generations_increase_even_if_the_clock_is_set_back() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    assert_eq!(dir.next_generation(1_000).unwrap(), 1_000);
    assert_eq!(dir.next_generation(10).unwrap(), 1_001);
    drop(dir);
    assert_eq!(DataDir::open(temp.path()).unwrap().next_generation(10).unwrap(), 1_002);
}

#[test]
fn a_foreign_directory_is_refused_and_unchanged() {
    let temp = tempfile::tempdir().unwrap();
    fs::write(temp.path().join("thesis.tex"), "x").unwrap();
    let error = DataDir::open(temp.path()).unwrap_err();
    assert!(matches!(&error, DataDirError::NotOurs { found, .. } if found == "thesis.tex"), "{error}");
    assert_eq!(temp.path().read_dir().unwrap().count(), 1);
}

#[test]
fn a_new_directory_may_contain_a_join_token() {
    let temp = tempfile::tempdir().unwrap();
    fs::write(temp.path().join("join-token"), "x").unwrap();
    DataDir::open(temp.path()).unwrap();
}

#[test]
fn the_error_for_a_damaged_file_names_it() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    fs::write(temp.path().join(IDENTITY_FILE), "{\"format\":1,\"clus").unwrap();
    let error = dir.identity().unwrap_err();
    assert!(matches!(error, DataDirError::Damaged { .. }) && error.to_string().contains(IDENTITY_FILE), "{error}");
    fs::write(temp.path().join(IDENTITY_FILE), "{\"format\":9}").unwrap();
    assert_matches!(dir.identity().unwrap_err(), DataDirError::Newer { found: 9, .. });
}

#[test]
fn a_lost_log_is_detected_after_raft_has_started() {
    let temp = tempfile::tempdir().unwrap();
    let dir = DataDir::open(temp.path()).unwrap();
    let raft = dir.raft_dir(NodeId(1)).unwrap();
    fs::create_dir(&raft).unwrap();
    fs::write(raft.join("CURRENT"), "x").unwrap();
    dir.mark_raft_started().unwrap();
    dir.raft_dir(NodeId(1)).unwrap();
    fs::remove_dir_all(&raft).unwrap();
    assert_matches!(dir.raft_dir(NodeId(1)).unwrap_err(), DataDirError::LogLost { .. });
}
