//! Finds the peer address of a node by its id.

use std::sync::{Arc, OnceLock};

use onrush_catalog::Catalog;
use onrush_proto::peers::FindPeer;
use onrush_types::{ClusterView, NodeId};
use tokio::sync::watch;

/// Prefers the address from gossip, which is the present one. The catalog has the address that the node last
/// registered; after a restart of the whole cluster there is no other.
pub(crate) struct AddressBook {
    view: watch::Receiver<Arc<ClusterView>>,
    catalog: OnceLock<watch::Receiver<Arc<Catalog>>>,
}

impl AddressBook {
    pub(crate) fn new(view: watch::Receiver<Arc<ClusterView>>) -> Arc<Self> {
        Arc::new(Self { view, catalog: OnceLock::new() })
    }

    /// Adds the catalog, which is opened after the address book.
    pub(crate) fn set_catalog(&self, catalog: watch::Receiver<Arc<Catalog>>) {
        // A node has one catalog; a second call changes nothing.
        let _first = self.catalog.set(catalog);
    }
}

impl FindPeer for AddressBook {
    fn find(&self, node: NodeId) -> Option<String> {
        if let Some(info) = self.view.borrow().get(node) {
            return Some(info.addresses.peer.to_string());
        }
        self.catalog.get()?.borrow().nodes.get(&node).map(|record| record.peer.clone())
    }

    fn find_name(&self, node: NodeId) -> Option<String> {
        if let Some(info) = self.view.borrow().get(node) {
            return Some(info.name.to_string());
        }
        self.catalog.get()?.borrow().nodes.get(&node).map(|record| record.name.to_string())
    }
}
