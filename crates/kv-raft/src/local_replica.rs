//! [`StoreReplica`] over the replica of a group on this node.

use std::{future::pending, sync::Arc};

use async_trait::async_trait;
use onrush_kv::{KeySpace, StoreReplica};
use onrush_raft::Leadership;

use crate::{GroupHost, StoreGroup};

/// The replica of one group, if this node has one.
pub struct LocalReplica {
    host: Arc<GroupHost>,
    group: StoreGroup,
}

impl LocalReplica {
    /// The replica of this group. It may start later.
    pub fn new(host: Arc<GroupHost>, group: StoreGroup) -> Arc<Self> {
        Arc::new(Self { host, group })
    }
}

impl GroupHost {
    /// The state of this node's replica of a group, which may lag.
    pub fn local_state(&self, group: StoreGroup) -> Option<Arc<KeySpace>> {
        let view = self.hosted(group.id())?.group.view();
        Some(Arc::clone(&view.borrow()))
    }
}

#[async_trait]
impl StoreReplica for LocalReplica {
    fn leading_state(&self) -> Option<Arc<KeySpace>> {
        let hosted = self.host.hosted(self.group.id())?;
        // The leader's work follows the catalog, so it waits for the handover to a current node. A leader whose disk
        // hangs never learns of its successor, and only falls behind.
        let is_behind = self.host.context.current_catalog.is_behind() || hosted.group.is_behind();
        if is_behind || hosted.group.leadership() != Leadership::Leader {
            return None;
        }
        let view = hosted.group.view();
        let state = Arc::clone(&view.borrow());
        Some(state)
    }

    async fn wait_for_change(&self, revision: u64) -> u64 {
        let Some(hosted) = self.host.hosted(self.group.id()) else { return pending().await };
        let mut view = hosted.group.view();
        let changed = view.wait_for(|state| state.revision != revision).await.map(|state| state.revision);
        let Ok(changed) = changed else { return pending().await };
        changed
    }

    async fn wait_until_hosted(&self) {
        self.host.wait_until_running(self.group.id()).await;
    }
}
