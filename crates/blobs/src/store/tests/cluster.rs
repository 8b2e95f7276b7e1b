//! Several stores of objects in one process, with one catalog and one view. For tests on paused time.

use std::collections::BTreeMap;

use onrush_types::NodeInfo;
use tokio_util::task::AbortOnDropHandle;

use super::*;
use crate::{
    CopySurvey,
    fake::{FakeReferences, always_fresh},
};

/// Far shorter than any interval, so only what starts immediately fits into it.
pub(super) const MOMENT: Duration = Duration::from_secs(2);

pub(super) struct Cluster {
    dir: tempfile::TempDir,
    pub(super) config: Config,
    pub(super) peers: Arc<FakePeers>,
    pub(super) references: Arc<FakeReferences>,
    pub(super) catalog: watch::Sender<Arc<Catalog>>,
    pub(super) view: watch::Sender<Arc<ClusterView>>,
    voters: watch::Sender<Arc<BTreeSet<NodeId>>>,
    nodes: BTreeMap<u64, RunningStore>,
    /// The content of all acknowledged uploads.
    pub(super) uploads: Vec<Vec<u8>>,
}

struct RunningStore {
    store: Arc<LocalArtifactStore>,
    _task: AbortOnDropHandle<()>,
}

impl Cluster {
    /// Nodes 1 to `count`, of which the first three vote.
    pub(super) async fn start(count: u64) -> Self {
        let mut cluster = Self {
            dir: tempfile::tempdir().unwrap(),
            config: Config { repair_interval: Duration::from_hours(1), scrub_rate: ByteSize(0), ..Config::default() },
            peers: FakePeers::new(),
            references: Arc::default(),
            catalog: watch::Sender::new(Arc::new(catalog_of(&[]))),
            view: watch::Sender::new(Arc::new(ClusterView::empty(NodeId(0)))),
            voters: watch::Sender::default(),
            nodes: BTreeMap::new(),
            uploads: Vec::new(),
        };
        cluster.references.set(&[]);
        for id in 1..=count {
            cluster.join(id).await;
        }
        cluster
    }

    pub(super) fn store(&self, id: u64) -> &Arc<LocalArtifactStore> {
        &self.nodes[&id].store
    }

    pub(super) async fn join(&mut self, id: u64) {
        self.edit_members(|members| members.push(id));
        self.launch(id).await;
    }

    /// Adds a member with other roles than `storage`.
    pub(super) async fn join_as(&mut self, id: u64, roles: &str) {
        let mut record = onrush_catalog::NodeRecord::clone(&catalog_of(&[id]).nodes[&NodeId(id)]);
        record.roles = roles.parse().unwrap();
        self.catalog.send_modify(|catalog| drop(Arc::make_mut(catalog).nodes.insert(record.id, Arc::new(record))));
        self.launch(id).await;
    }

    pub(super) fn set_voters(&self, ids: &[u64]) {
        self.voters.send_replace(Arc::new(ids.iter().copied().map(NodeId).collect()));
    }

    /// Starts the store of a member with the files that it has.
    pub(super) async fn launch(&mut self, id: u64) {
        let links = StoreContext {
            me: NodeId(id),
            view: self.view.subscribe(),
            voters: self.voters.subscribe(),
            catalog: self.catalog.subscribe(),
            refresh_catalog: always_fresh(),
            peers: self.peers.clone(),
            disk_space: Arc::new(|| None),
        };
        let references = self.references.clone();
        let config = self.config.clone();
        let opened =
            LocalArtifactStore::open_for(StoreContent::Objects, references, None, config, self.root(id), links);
        let store = opened.await.unwrap();

        self.peers.add(id, store.clone());
        self.peers.set_down(id, false);
        self.announce(node_info(id));
        let task = AbortOnDropHandle::new(tokio::spawn(store.clone().run(CancellationToken::new())));
        self.nodes.insert(id, RunningStore { store, _task: task });
    }

    pub(super) fn stop(&mut self, id: u64) {
        self.nodes.remove(&id);
        self.peers.set_down(id, true);
        self.announce(NodeInfo { alive: false, ..node_info(id) });
    }

    pub(super) async fn restart(&mut self, id: u64) {
        self.stop(id);
        self.launch(id).await;
    }

    pub(super) fn remove(&self, id: u64) {
        self.edit_members(|members| members.retain(|member| *member != id));
    }

    pub(super) fn set_drained(&self, id: u64) {
        self.announce(NodeInfo { draining: true, ..node_info(id) });
    }

    /// Drains a node, and stops and removes it as soon as a survey allows that.
    pub(super) async fn retire(&mut self, id: u64) {
        self.set_drained(id);
        let may_stop = async {
            loop {
                let survey = self.survey(id).await;
                if !survey.last_copies.contains_key(&NodeId(id)) && !survey.to_hand_over.contains_key(&NodeId(id)) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(MOMENT, may_stop).await.expect("the copies are handed over");
        self.stop(id);
        self.remove(id);
    }

    pub(super) async fn survey(&self, id: u64) -> Arc<CopySurvey> {
        self.store(id).survey_copies(Duration::ZERO).await.unwrap()
    }

    /// Uploads new small blobs through a node.
    pub(super) async fn upload(&mut self, id: u64, count: usize) {
        for _ in 0..count {
            self.upload_content(id, format!("blob {}", self.uploads.len()).into_bytes()).await;
        }
    }

    pub(super) async fn upload_content(&mut self, id: u64, content: Vec<u8>) -> ArtifactRef {
        let copies = self.store(id).put_on_quorum(stream_of(&content), |_| TIMEOUT).await.unwrap();
        let artifact = copies.artifact();
        self.references.add(artifact);
        copies.finish().await.unwrap();
        self.uploads.push(content);
        artifact
    }

    pub(super) fn path(&self, id: u64, artifact: ArtifactRef) -> PathBuf {
        crate::blob_path(&self.root(id), artifact.digest)
    }

    /// The running nodes whose file has this content.
    pub(super) fn nodes_with(&self, content: &[u8]) -> Vec<u64> {
        let artifact = artifact_of(content);
        self.nodes
            .keys()
            .copied()
            .filter(|id| fs::read(self.path(*id, artifact)).is_ok_and(|file| file == content))
            .collect()
    }

    /// The lowest number of copies of any upload.
    pub(super) fn fewest_copies(&self) -> usize {
        self.uploads.iter().map(|content| self.nodes_with(content).len()).min().unwrap()
    }

    pub(super) fn count_files(&self) -> Vec<usize> {
        self.nodes.values().map(|node| node.store.usage().blobs).collect()
    }

    fn root(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    fn announce(&self, info: NodeInfo) {
        self.view.send_modify(|view| drop(Arc::make_mut(view).nodes.insert(info.id, Arc::new(info))));
    }

    fn edit_members(&self, edit: impl FnOnce(&mut Vec<u64>)) {
        let mut members: Vec<_> = self.catalog.borrow().nodes.keys().map(|id| id.0).collect();
        edit(&mut members);
        self.catalog.send_modify(|catalog| Arc::make_mut(catalog).nodes = catalog_of(&members).nodes);
        self.voters.send_replace(Arc::new(members.into_iter().take(3).map(NodeId).collect()));
    }
}
