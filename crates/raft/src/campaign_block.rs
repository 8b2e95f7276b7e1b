//! Keeps a member from campaigning, for as long as any reason holds. It still votes.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::{sync::oneshot, time::sleep};

use crate::{RaftGroup, StateMachine, raft_types::RaftHandle};

/// The number of [`CampaignBlock`]s of a member.
pub(crate) type CampaignBlocks = Arc<Mutex<usize>>;

/// One reason, until it is dropped.
pub(crate) struct CampaignBlock<S: StateMachine> {
    raft: RaftHandle<S>,
    count: CampaignBlocks,
}

impl<S: StateMachine> Drop for CampaignBlock<S> {
    fn drop(&mut self) {
        let mut count = self.count.lock();
        *count -= 1;
        self.raft.runtime_config().elect(*count == 0);
    }
}

impl<S: StateMachine> RaftGroup<S> {
    pub(crate) fn block_campaigns(&self) -> CampaignBlock<S> {
        let mut count = self.campaign_blocks.lock();
        *count += 1;
        self.raft.runtime_config().elect(false);
        CampaignBlock { raft: self.raft.clone(), count: Arc::clone(&self.campaign_blocks) }
    }

    /// Until the result is dropped, and a little longer for the leader's next attempt.
    ///
    /// A leader of the previous release sends no heartbeats beside a snapshot, and those of others queue behind it on a
    /// slow link. The recipient would campaign, and its higher term would end the leader's term together with the
    /// transfer, again and again.
    pub(crate) fn block_campaigns_for_snapshot(&self) -> oneshot::Sender<()> {
        let block = self.block_campaigns();
        let receiving = Arc::clone(&self.receiving);
        let grace = self.config.leader_timeout();
        let (transfer, ended) = oneshot::channel();
        tokio::spawn(async move {
            let _is_dropped = ended.await.is_err();
            drop(receiving);
            sleep(grace).await;
            drop(block);
        });
        transfer
    }
}
