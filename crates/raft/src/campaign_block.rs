//! Keeps a member from campaigning, for as long as any reason holds. It still votes.

use std::{future::pending, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};

use crate::{RaftGroup, StateMachine, raft_types::RaftHandle};

/// How long campaigns are blocked after a vote, in multiples of the time that its write took.
const VOTE_PAUSE_FACTOR: u32 = 3;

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

    /// openraft's election timeout includes the write of the vote. On a slow disk, a candidate would begin one election
    /// after the other before it has read the replies, and each of them would keep the other voters from campaigning.
    pub(crate) async fn block_campaigns_after_votes(&self) -> ! {
        let mut is_saving = self.is_saving_vote.clone();
        while is_saving.wait_for(|is_saving| *is_saving).await.is_ok() {
            let _block = self.block_campaigns();
            loop {
                let started = Instant::now();
                let _is_saved = is_saving.wait_for(|is_saving| !is_saving).await.is_ok();
                let pause = (started.elapsed() * VOTE_PAUSE_FACTOR).min(self.config.leader_timeout() * 2);
                if !matches!(timeout(pause, is_saving.changed()).await, Ok(Ok(()))) {
                    break;
                }
            }
            if is_saving.has_changed().is_err() {
                break;
            }
        }
        pending().await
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
