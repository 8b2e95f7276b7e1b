//! Restores a backup into an empty data directory.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fs::{self, File},
    io::{self, Read},
    path::Path,
    sync::Arc,
};

use anyhow::bail;
use onrush_async_calls::{HeldWork, calls_store, hold_calls, pause_schedules, restart_schedules};
use onrush_catalog::{Catalog, Command, Proposal};
use onrush_catalog_raft::{DataDir, RecoveredNode, RecoveryError, StorageConfig};
use onrush_kv_raft::{StoppedGroup, StoreGroup, install_group};
use onrush_objects::content_of;
use onrush_seams::{SystemClock, TokioNetwork, WallClock as _};
use onrush_system::sync_dir;
use onrush_trust::{AuthorityScope, PrivateNetwork, SharedKeys};
use onrush_types::{ClusterId, Digest, Label, RequestId, Revision};
use onrush_workflows::{ACCOUNTING, hold_runs};

use super::{
    BackupManifest, MissingArtifacts, add_key_group,
    blobs::{BlobError, write_blob},
    continued_revision,
    restored_keys::{decrypt_secrets, encrypt_secrets, inherit_keys},
};
use crate::{
    data_paths::data_paths,
    node_name::{DEFAULT_PEER_PORT, default_name},
    owner::act_as_owner,
    state_backup::{ARTIFACTS, CALLS, KEYS, OBJECT_NAMES, OBJECTS, describe_object},
};

/// The peer address in the first certificate. It is replaced when the node starts.
const PLACEHOLDER_PEER: &str = "localhost:7071";

/// Bounds the size of the new authority, which is part of every handshake.
const MAX_AUTHORITY_PEERS: usize = 64;

/// Bounds what is read of a file with entries. `onrush backup` writes about 1 MiB.
const MAX_PART_BYTES: u64 = 64 << 20;

/// The folder among the groups for their entries until they are installed. That writes them once more, in order.
const SCRATCH: &str = "scratch";

/// How a backup is restored.
#[derive(Default)]
pub struct RestoreOptions {
    /// The name of the first node; the host name without one.
    pub name: Option<Label>,
    /// The new cluster has neither encryption nor authentication.
    pub is_insecure: bool,
    /// The shared keys of the cluster that the backup is from.
    pub old_keys: Option<SharedKeys>,
    /// Damaged objects and code are listed, and do not fail the restore.
    pub skips_unreadable: bool,
    /// All schedules are paused.
    pub pauses_schedules: bool,
    /// Hosts and domains of the new nodes, for the new authority.
    pub authority_names: Vec<String>,
}

/// How a restored cluster differs from the original, beside the omissions of its backup.
#[derive(Debug)]
pub struct RestoreReport {
    /// The first node.
    pub node: RecoveredNode,
    /// The cluster that the backup is from.
    pub original: Option<ClusterId>,
    /// What waits for its release.
    pub held: HeldWork,
    /// The names of the original cluster's tokens, which are not valid here.
    pub dropped_tokens: Vec<Label>,
    /// Whether the cluster lacks the key that the original signed with.
    pub has_lost_key: bool,
    /// The objects that were left out because their content is damaged, described for people.
    pub damaged_objects: Vec<String>,
    /// The code that the backup lacks, or that is damaged.
    pub missing: MissingArtifacts,
}

/// A data directory that a backup is being restored into.
pub struct BackupRestore {
    dir: DataDir,
    options: RestoreOptions,
    groups: BTreeMap<StoreGroup, StoppedGroup>,
    /// The content of objects that was skipped.
    damaged: BTreeSet<Digest>,
}

impl BackupRestore {
    /// Locks the directory, which must be new or empty.
    ///
    /// # Errors
    /// The directory has other content, or is in use.
    pub fn open(data_dir: &Path, options: RestoreOptions) -> anyhow::Result<Self> {
        act_as_owner(data_dir)?;
        let dir = DataDir::open(data_dir)?;
        // Before any artifact is written there.
        if let Some(identity) = dir.identity()? {
            return Err(RecoveryError::NotEmpty { path: data_dir.to_owned(), cluster: identity.cluster }.into());
        }
        File::create(data_paths(&dir).restore_marker)?;
        sync_dir(dir.path())?;
        // An interrupted restore of another backup may have left groups that this one does not replace.
        remove_folder(&data_paths(&dir).groups)?;
        Ok(Self { dir, options, groups: BTreeMap::new(), damaged: BTreeSet::new() })
    }

    /// Restores a file of the backup. Ignores the catalog, the manifest, and files that this build does not know.
    ///
    /// # Errors
    /// The file is damaged, or cannot be written.
    pub fn restore_file(&mut self, name: &str, bytes: &mut dyn Read) -> anyhow::Result<()> {
        let paths = data_paths(&self.dir);
        if let Some(digest) = name.strip_prefix(ARTIFACTS) {
            return self.restore_blob(&paths.artifacts, digest.parse()?, bytes).map(drop);
        }
        if let Some(digest) = name.strip_prefix(OBJECTS) {
            let digest = digest.parse()?;
            if !self.restore_blob(&paths.objects, digest, bytes)? {
                self.damaged.insert(digest);
            }
            return Ok(());
        }

        let folders = [(KEYS, StoreGroup::Keys), (OBJECT_NAMES, StoreGroup::Objects), (CALLS, StoreGroup::Calls)];
        let Some((_, group)) = folders.into_iter().find(|(folder, _)| name.starts_with(folder)) else { return Ok(()) };
        let mut part = Vec::new();
        bytes.take(MAX_PART_BYTES).read_to_end(&mut part)?;
        let stopped = match self.groups.entry(group) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(StoppedGroup::create(&paths.groups.join(SCRATCH))?),
        };
        if group == StoreGroup::Calls && stopped.state.key_count() == 0 {
            stopped.state.set_accounting(ACCOUNTING)?;
        }
        Ok(stopped.add_part(&part)?)
    }

    /// Returns false if the blob is damaged and may be skipped.
    fn restore_blob(&self, folder: &Path, digest: Digest, bytes: &mut dyn Read) -> anyhow::Result<bool> {
        match write_blob(folder, digest, bytes) {
            Ok(()) => Ok(true),
            Err(BlobError::Damaged(_)) if self.options.skips_unreadable => Ok(false),
            Err(BlobError::Damaged(why)) => bail!(
                "content {digest} is damaged in this backup: {why}. To restore everything else, use --skip-unreadable"
            ),
            Err(BlobError::Disk(error)) => Err(error.into()),
        }
    }

    /// Writes the groups, the catalog and the node's identity, after all other files.
    ///
    /// # Errors
    /// The directory was used before, the keys are from another cluster, or the disk fails.
    pub fn finish(mut self, mut catalog: Catalog, manifest: &BackupManifest) -> anyhow::Result<RestoreReport> {
        let damaged_objects = self.drop_damaged_objects(manifest)?;
        let scope = authority_scope(&catalog, &self.options.authority_names);
        let Self {
            dir, options: RestoreOptions { name, is_insecure, old_keys, pauses_schedules, .. }, mut groups, ..
        } = self;
        let name = name.map_or_else(|| default_name(DEFAULT_PEER_PORT), Ok)?;
        let now_ms = SystemClock.now_ms();

        let secrets = decrypt_secrets(&catalog, old_keys.as_ref())?;
        let inherited = old_keys.as_ref().map(|keys| inherit_keys(keys, &catalog, manifest)).transpose()?;
        let was_private = manifest.key_id.is_some() || !catalog.tokens.is_empty();
        let has_lost_key = if is_insecure { was_private } else { !was_private || inherited.is_none() };
        let keys = (!is_insecure).then(|| inherited.map_or_else(SharedKeys::random, Ok)).transpose()?;
        encrypt_secrets(&mut catalog, &secrets, keys.as_ref())?;

        add_key_group(&mut groups);
        let held = hold_work(&mut groups, &catalog, now_ms, pauses_schedules)?;
        let config = StorageConfig::default();
        // Before the node has its identity, so that an interrupted restore can be repeated.
        for (group, StoppedGroup { mut state, .. }) in groups {
            state.revision = continued_revision(state.revision, now_ms);
            install_group(&data_paths(&dir).groups, &config, catalog.last_node.next(), group, state, &mut catalog)?;
        }
        remove_folder(&data_paths(&dir).groups.join(SCRATCH))?;

        keep_urls_expired(&mut catalog, manifest.created_ms, now_ms);
        let original = catalog.cluster.as_ref().map(|cluster| cluster.id);
        let dropped_tokens = catalog.tokens.keys().cloned().collect();
        let missing = MissingArtifacts::find(&catalog, &[data_paths(&dir).artifacts]);
        catalog.revision = Revision(continued_revision(catalog.revision.0, now_ms));
        let node = dir.restore(&config, catalog, name)?;
        if let Some(keys) = keys {
            let trust = PrivateNetwork::open(dir.path(), Arc::new(TokioNetwork), false, None)?;
            trust.set_authority_scope(scope);
            trust.form_cluster_with_keys(keys, node.identity.cluster, node.identity.node, PLACEHOLDER_PEER, now_ms)?;
        }
        fs::remove_file(data_paths(&dir).restore_marker)?;
        sync_dir(dir.path())?;
        Ok(RestoreReport { node, original, held, dropped_tokens, has_lost_key, damaged_objects, missing })
    }

    /// Returns the objects whose content was skipped. They keep their names if a bucket may have the content.
    fn drop_damaged_objects(&mut self, manifest: &BackupManifest) -> io::Result<Vec<String>> {
        let mut damaged_objects = Vec::new();
        let names = self.groups.get_mut(&StoreGroup::Objects).filter(|_| !self.damaged.is_empty());
        let Some(names) = names else { return Ok(damaged_objects) };
        names.retain(|name, entry| {
            let is_damaged = content_of(entry).is_ok_and(|content| self.damaged.contains(&content.digest));
            if is_damaged {
                damaged_objects.push(describe_object(name));
            }
            !is_damaged || manifest.has_s3
        })?;
        Ok(damaged_objects)
    }
}

/// A node would form an empty cluster in the directory of a restore that has failed.
pub(crate) fn refuse_unfinished_restore(dir: &DataDir) -> anyhow::Result<()> {
    if data_paths(dir).restore_marker.try_exists()? {
        bail!("a restore into {} did not finish: run `onrush restore` again, or delete it", dir.path().display());
    }
    Ok(())
}

fn remove_folder(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The addresses of the new nodes are not known yet. They are likely those of the old ones, or this machine's name.
fn authority_scope(catalog: &Catalog, domains: &[String]) -> AuthorityScope {
    let mut peers: Vec<_> = catalog.nodes.values().take(MAX_AUTHORITY_PEERS).map(|node| node.peer.clone()).collect();
    peers.push(format!("{}:{DEFAULT_PEER_PORT}", rustix::system::uname().nodename().to_string_lossy()));
    AuthorityScope::Limited { peers, domains: domains.to_vec() }
}

/// If the time of the backup is ahead, the restore sets the cluster's time back. Signed URLs that had expired by then
/// must stay expired, as after a step in a running cluster.
fn keep_urls_expired(catalog: &mut Catalog, backup_ms: u64, now_ms: u64) {
    if backup_ms > now_ms {
        let command = Command::EndEra { era: catalog.eras.current, latest_ms: backup_ms };
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: now_ms, command });
    }
}

/// Holds what the original cluster may be running too, and lets schedules continue without repeating a tick.
fn hold_work(
    groups: &mut BTreeMap<StoreGroup, StoppedGroup>,
    catalog: &Catalog,
    now_ms: u64,
    pauses_schedules: bool,
) -> io::Result<HeldWork> {
    let mut calls = groups.remove(&StoreGroup::Calls).unwrap_or_default();
    let store = calls_store();
    let held = calls.state.clone().read(|restored| {
        let (writes, held) = hold_calls(restored, &store, catalog);
        let (run_writes, runs) = hold_runs(restored);
        let writes = writes.chain(run_writes).chain(restart_schedules(restored, catalog, now_ms));
        calls.write(&store, writes).map(|()| HeldWork { runs, ..held })
    })??;
    if pauses_schedules {
        calls.write(&store, calls.state.read(pause_schedules)?)?;
    }

    calls.charge(ACCOUNTING)?;
    if calls.state.key_count() > 0 {
        groups.insert(StoreGroup::Calls, calls);
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_had_expired_at_the_time_of_the_backup_stays_expired_on_an_earlier_clock() {
        for (backup_ms, expired_until_ms) in [(900, 900), (100, 0)] {
            let mut catalog = crate::formation::tests::catalog(1);
            keep_urls_expired(&mut catalog, backup_ms, 500);
            assert_eq!(catalog.eras.latest_ms_since(0), expired_until_ms);
        }
    }

    #[test]
    fn a_backup_is_not_restored_into_the_directory_of_a_node() {
        let temp = tempfile::tempdir().unwrap();
        let options = || RestoreOptions { name: "a".parse().ok(), is_insecure: true, ..RestoreOptions::default() };
        let restore = BackupRestore::open(temp.path(), options()).unwrap();
        restore.finish(crate::formation::tests::catalog(1), &BackupManifest::default()).unwrap();
        let error = BackupRestore::open(temp.path(), options()).err().unwrap().to_string();
        assert!(error.contains("restore into an empty directory"), "{error}");
    }
}
