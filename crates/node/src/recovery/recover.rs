//! Makes a surviving node the only member of a new cluster, with each group from the survivor that has most of it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, ensure};
use onrush_async_calls::{calls_store, restart_schedules};
use onrush_catalog::Catalog;
use onrush_catalog_raft::{DataDir, NodeIdentity, RecoveredNode, RecoveryError, StorageConfig, StoredCatalog};
use onrush_kv::{KeySpace, ReadError};
use onrush_kv_raft::{StoppedGroup, StoreGroup, StoredReplica, install_group, read_replica};
use onrush_objects::content_of;
use onrush_seams::{SystemClock, TokioNetwork, WallClock as _};
use onrush_trust::PrivateNetwork;
use onrush_types::{ArtifactRef, Revision};

use super::{
    CopyReport, CopyState, GroupReport, MissingArtifacts,
    blobs::{complete_blob, has_blob},
    continued_revision,
};
use crate::{data_paths::data_paths, owner::act_as_owner};

/// The locked data directories of the survivors, with the best copy of each group.
pub struct Recovery {
    /// The node that is recovered is the first.
    survivors: Vec<Survivor>,
    reports: Vec<GroupReport>,
    catalog: Arc<Catalog>,
    states: BTreeMap<StoreGroup, KeySpace>,
}

struct Survivor {
    dir: DataDir,
    trust: Arc<PrivateNetwork>,
    stored: StoredCatalog,
}

impl Survivor {
    fn open(path: &Path) -> anyhow::Result<Self> {
        // Opening would create the directory.
        DataDir::identity_at(path)?.ok_or_else(|| RecoveryError::NoNode(path.to_owned()))?;
        let dir = DataDir::open(path)?;
        // Without an identity, since opening changes no files then.
        let trust = PrivateNetwork::open(dir.path(), Arc::new(TokioNetwork), false, None)?;
        let stored = dir.inspect(&StorageConfig::default())?;
        Ok(Self { dir, trust, stored })
    }

    fn report(&self, state: CopyState) -> CopyReport {
        CopyReport { node: self.stored.identity.name.clone(), state }
    }

    fn catalog_state(&self) -> CopyState {
        let StoredCatalog { identity, catalog, log_end, last_write_ms } = &self.stored;
        log_end.map_or(CopyState::Missing, |log_end| CopyState::Stored {
            log_end,
            last_write_ms: *last_write_ms,
            entries: catalog.functions.len(),
            has_left: catalog.was_removed(identity.node),
        })
    }
}

impl Recovery {
    /// Reads the node in `data_dir` and the other survivors. Changes nothing.
    ///
    /// # Errors
    /// What is wrong with a directory, and what to do.
    pub fn inspect(data_dir: &Path, others: &[PathBuf]) -> anyhow::Result<Self> {
        act_as_owner(data_dir)?;
        let survivors = open_survivors(data_dir, others)?;
        let copies = survivors.iter().map(|survivor| survivor.report(survivor.catalog_state())).collect();
        let report = GroupReport { name: "catalog", is_formed: true, copies };
        let best = report.best().with_context(|| format!("{}: this node never got the catalog", data_dir.display()))?;
        let catalog = Arc::clone(&survivors[best].stored.catalog);

        let mut recovery = Self { survivors, reports: vec![report], catalog, states: BTreeMap::new() };
        for group in StoreGroup::ALL {
            recovery.compare_replicas(group);
        }
        Ok(recovery)
    }

    /// Reads one replica after the other, and keeps the best.
    fn compare_replicas(&mut self, group: StoreGroup) {
        let is_formed = group.record(&self.catalog).is_some_and(|record| record.is_formed);
        let mut report = GroupReport { name: group.label(), is_formed, copies: Vec::new() };
        for (index, survivor) in self.survivors.iter().enumerate() {
            let dir = data_paths(&survivor.dir).groups;
            let node = survivor.stored.identity.node;
            let replica = read_replica(&dir, &StorageConfig::default(), node, group, &self.catalog);
            report.copies.push(survivor.report(match &replica {
                Ok(Some(StoredReplica { state, log_end, has_left })) => CopyState::Stored {
                    log_end: *log_end,
                    last_write_ms: Some(state.time_ms).filter(|time_ms| *time_ms > 0),
                    entries: usize::try_from(state.key_count()).unwrap_or(usize::MAX),
                    has_left: *has_left,
                },
                Ok(None) => CopyState::Missing,
                Err(error) => CopyState::Unreadable(error.to_string()),
            }));
            if let Ok(Some(replica)) = replica
                && report.best() == Some(index)
            {
                self.states.insert(group, replica.state);
            }
        }

        if is_formed || report.copies.iter().any(|copy| copy.state != CopyState::Missing) {
            self.states.entry(group).or_default();
            self.reports.push(report);
        }
    }

    /// The node that is recovered.
    pub fn identity(&self) -> &NodeIdentity {
        &self.survivors[0].stored.identity
    }

    /// The newest catalog of the survivors.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The catalog, and the groups of stores that the cluster has.
    pub fn groups(&self) -> &[GroupReport] {
        &self.reports
    }

    /// The code that no survivor has.
    pub fn missing_artifacts(&self) -> MissingArtifacts {
        MissingArtifacts::find(&self.catalog, &self.artifact_folders())
    }

    /// The number of objects whose content no survivor has on its disk.
    ///
    /// # Errors
    /// The names of the objects cannot be read.
    pub fn missing_objects(&self) -> anyhow::Result<usize> {
        let folders = self.object_folders();
        let is_missing = |content: &ArtifactRef| !folders.iter().any(|folder| has_blob(folder, *content));
        Ok(self.read_object_contents(|contents| contents.filter(is_missing).count())?)
    }

    /// Creates the new cluster, also if a group has a [problem](GroupReport::problem). A private cluster gets new first
    /// tokens, since the old ones may be lost. Can be repeated after an interruption.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish(&self) -> anyhow::Result<RecoveredNode> {
        let Survivor { dir, trust, stored } = &self.survivors[0];
        self.copy_blobs()?;
        self.copy_shared_keys()?;

        let config = StorageConfig::default();
        let now_ms = SystemClock.now_ms();
        let mut catalog = Catalog::clone(&self.catalog);
        catalog.revision = Revision(continued_revision(catalog.revision.0, now_ms));
        let stopped = |(group, state): (&StoreGroup, &KeySpace)| (*group, StoppedGroup::in_memory(state.clone()));
        let mut groups = self.states.iter().map(stopped).collect();
        super::add_key_group(&mut groups);
        for (group, mut stopped) in groups {
            if group == StoreGroup::Calls {
                let writes = stopped.state.read(|calls| restart_schedules(calls, &catalog, now_ms))?;
                stopped.write(&calls_store(), writes)?;
                stopped.charge(onrush_workflows::ACCOUNTING)?;
            }
            let mut state = stopped.state;
            state.revision = continued_revision(state.revision, now_ms);
            install_group(&data_paths(dir).groups, &config, stored.identity.node, group, state, &mut catalog)?;
        }

        let node = dir.recover(&config, catalog)?;
        trust.renew_bootstrap_tokens()?;
        Ok(node)
    }

    fn copy_blobs(&self) -> anyhow::Result<()> {
        let folders = self.artifact_folders();
        let versions = self.catalog.retained_versions();
        let code: BTreeMap<_, _> =
            versions.flat_map(|version| version.spec.artifacts()).map(|artifact| (artifact.digest, artifact)).collect();
        code.into_values().try_for_each(|artifact| complete_blob(&folders[0], &folders[1..], artifact))?;

        let folders = self.object_folders();
        let complete = |content| complete_blob(&folders[0], &folders[1..], content);
        self.read_object_contents(|mut contents| Iterator::try_for_each(&mut contents, complete))?
    }

    /// The catalog of another survivor may name a key from a rotation that this node has missed.
    fn copy_shared_keys(&self) -> anyhow::Result<()> {
        for keys in self.survivors[1..].iter().filter_map(|other| other.trust.shared_keys()) {
            let named = self.catalog.keys.all().filter_map(|id| keys.get(id).cloned());
            self.survivors[0]
                .trust
                .update_shared_keys(|own| Some(named.fold(own.clone(), |own, key| own.with(key))))?;
        }
        Ok(())
    }

    fn artifact_folders(&self) -> Vec<PathBuf> {
        self.survivors.iter().map(|survivor| data_paths(&survivor.dir).artifacts).collect()
    }

    fn object_folders(&self) -> Vec<PathBuf> {
        self.survivors.iter().map(|survivor| data_paths(&survivor.dir).objects).collect()
    }

    fn read_object_contents<T>(
        &self,
        read: impl FnOnce(&mut dyn Iterator<Item = ArtifactRef>) -> T,
    ) -> Result<T, ReadError> {
        let names = self.states.get(&StoreGroup::Objects).cloned().unwrap_or_default();
        names.read(|names| read(&mut names.entries().filter_map(|(_, entry)| content_of(&entry).ok())))
    }
}

fn open_survivors(data_dir: &Path, others: &[PathBuf]) -> anyhow::Result<Vec<Survivor>> {
    let first = Survivor::open(data_dir)?;
    // It could never admit another node.
    ensure!(
        !first.trust.is_member() || first.trust.authority_key().is_some(),
        "{}: this node does not have the role control, and so cannot sign certificates for the nodes of a new cluster. \
         Recover a node with the role control and name this one with --from, or restore a backup",
        data_dir.display()
    );

    let cluster = first.stored.identity.cluster;
    let mut survivors = vec![first];
    for path in others {
        let real_path = path.canonicalize().with_context(|| format!("--from {}", path.display()))?;
        // So that the same list of directories can be given for each candidate.
        if survivors.iter().any(|known| known.dir.path().canonicalize().is_ok_and(|known| known == real_path)) {
            continue;
        }
        let other = Survivor::open(path).context("--from")?;
        let found = other.stored.identity.cluster;
        ensure!(found == cluster, "--from {}: this is a node of cluster {found}, not of {cluster}", path.display());
        survivors.push(other);
    }
    Ok(survivors)
}
