//! [`CurrentCatalog`] over Raft: a node that is behind reads the catalog of a current node, and keeps that copy until
//! it has caught up.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use onrush_catalog::{Catalog, CurrentCatalog};
use onrush_proto::{
    catalog::{decode_catalog, encode_catalog},
    code_status,
    internal::{
        CatalogCopy, CatalogCopyRequest, CatalogCopyRevision, catalog_copies_client::CatalogCopiesClient,
        catalog_copies_server::CatalogCopies,
    },
};
use onrush_raft::RaftGroup;
use onrush_types::{Code, CodedError, NodeId, ReplicaPosition, ReplicaPositions, Revision};
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout},
};
use tonic::{Request, Response, Status};
use tracing::debug;

use crate::{CatalogState, Consensus};

/// Number of nodes that are asked concurrently, so that a broken link delays nothing.
const CONCURRENT_PEERS: usize = 3;
const REVISION_TIMEOUT: Duration = Duration::from_secs(2);

/// Time limit for finding a current node and reading its catalog.
const READ_TIMEOUT: Duration = Duration::from_secs(6);

/// What this node has last learned from a current node.
#[derive(Default)]
pub(crate) struct PeerCatalog {
    copy: Option<Arc<Catalog>>,
    /// When the last request started, and whether a node answered. Callers that waited since before then share it.
    last_request: Option<(Instant, bool)>,
}

#[async_trait]
impl CurrentCatalog for Consensus {
    fn is_behind(&self) -> bool {
        self.group.is_behind()
    }

    fn current_nodes(&self) -> BTreeSet<NodeId> {
        self.group.current_peers()
    }

    async fn read_current(&self) -> Result<Arc<Catalog>, CodedError> {
        let copy = if self.is_behind() { self.refresh_copy().await } else { None };
        let own = Arc::clone(&self.catalog.borrow());
        match copy {
            Some(copy) if copy.revision > own.revision => Ok(copy),
            None if self.is_behind() => {
                let why = "this node's catalog is behind, and no current node answers; try again, or use another node";
                Err(CodedError { code: Code::Behind, why: why.to_owned() })
            }
            Some(_) | None => Ok(own),
        }
    }
}

impl Consensus {
    /// How far this node's replica of the catalog is, under the id of its group.
    pub fn position(&self) -> (u64, ReplicaPosition) {
        (self.group.member().group.0, self.group.position())
    }

    /// See [`RaftGroup::observe_peers`].
    pub fn observe_peers(&self, nodes: &BTreeMap<NodeId, ReplicaPositions>) {
        self.group.observe_peers(nodes);
        if !self.is_behind()
            && let Ok(mut known) = self.peer_catalog.try_lock()
        {
            *known = PeerCatalog::default();
        }
    }

    /// A catalog that is as new as a current node's was after this call started; none if no such node answers.
    async fn refresh_copy(&self) -> Option<Arc<Catalog>> {
        let called = Instant::now();
        let mut known = self.peer_catalog.lock().await;
        if known.last_request.is_none_or(|(started, _)| started <= called) {
            let started = Instant::now();
            let newest = known.copy.clone().unwrap_or_else(|| Arc::clone(&self.catalog.borrow()));
            // Boxed, because it would enlarge the future of all callers.
            let copy = timeout(READ_TIMEOUT, Box::pin(self.read_from_peers(newest))).await.ok().flatten();
            known.last_request = Some((started, copy.is_some()));
            known.copy = copy.or_else(|| known.copy.take());
        }
        known.copy.clone().filter(|_| matches!(known.last_request, Some((_, true))))
    }

    /// Returns `known` unless the first current node that answers has a newer catalog.
    async fn read_from_peers(&self, known: Arc<Catalog>) -> Option<Arc<Catalog>> {
        // Without gossip no node is known to be current, and the voters tell for themselves.
        let mut nodes = self.current_nodes();
        if nodes.is_empty() {
            nodes.extend(self.voters().borrow().iter().filter(|node| **node != self.identity.node));
        }
        let revisions = stream::iter(nodes).map(|node| self.request_revision(node)).buffer_unordered(CONCURRENT_PEERS);
        let mut answers = revisions.filter_map(ready);
        while let Some((node, revision)) = answers.next().await {
            if revision <= known.revision {
                return Some(known);
            }
            match self.request_copy(node).await {
                Ok(catalog) => return Some(Arc::new(catalog)),
                Err(status) => debug!(%node, why = status.message(), "catalog was not read, asking another node"),
            }
        }
        None
    }

    async fn request_revision(&self, node: NodeId) -> Option<(NodeId, Revision)> {
        let mut client = CatalogCopiesClient::new(self.copy_channels.channel(node).ok()?);
        let reply = timeout(REVISION_TIMEOUT, client.revision(CatalogCopyRequest {})).await.ok()?.ok()?;
        Some((node, Revision(reply.into_inner().revision)))
    }

    async fn request_copy(&self, node: NodeId) -> Result<Catalog, Status> {
        let max_bytes = usize::try_from(self.config.storage.max_snapshot.0).unwrap_or(usize::MAX);
        let client = CatalogCopiesClient::new(self.copy_channels.channel(node)?);
        let copy = client.max_decoding_message_size(max_bytes).read(CatalogCopyRequest {}).await?.into_inner();
        let decoded = spawn_blocking(move || decode_catalog(&copy.snapshot)).await;
        Ok(decoded.map_err(|error| Status::internal(error.to_string()))??)
    }
}

/// Serves this node's catalog to nodes that are behind.
pub(crate) struct CatalogCopyService(pub(crate) Arc<RaftGroup<CatalogState>>);

impl CatalogCopyService {
    fn current(&self) -> Result<Arc<Catalog>, Status> {
        if self.0.is_behind() {
            return Err(code_status(Code::Behind, "this node's catalog is behind too"));
        }
        Ok(Arc::clone(&self.0.view().borrow()))
    }
}

#[async_trait]
impl CatalogCopies for CatalogCopyService {
    async fn revision(&self, _: Request<CatalogCopyRequest>) -> Result<Response<CatalogCopyRevision>, Status> {
        Ok(Response::new(CatalogCopyRevision { revision: self.current()?.revision.0 }))
    }

    async fn read(&self, _: Request<CatalogCopyRequest>) -> Result<Response<CatalogCopy>, Status> {
        let mut catalog = Arc::unwrap_or_clone(self.current()?);
        catalog.requests.clear();
        catalog.request_order.clear();
        let snapshot = spawn_blocking(move || encode_catalog(&catalog)).await;
        let snapshot = snapshot.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(CatalogCopy { snapshot: snapshot.into() }))
    }
}
