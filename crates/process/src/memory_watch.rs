//! The memory limit of a program without a control group. Resource limits of the kernel count address space, of which
//! threads and runtimes reserve far more than they use, so the node samples what is resident.

use std::time::Duration;

use onrush_sandbox::ProcessTree;
use rustix::process::Pid;

use crate::pool::RunningCalls;

/// The interval while the program has calls.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);

/// The interval without calls.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the processes below `root` use more than `limit` bytes together.
pub(crate) async fn wait_until_above(root: Pid, limit: u64, calls: &RunningCalls) {
    loop {
        tokio::time::timeout(IDLE_INTERVAL, calls.wait_for_call()).await.ok();
        tokio::time::sleep(BUSY_INTERVAL).await;
        let tree = ProcessTree::read(root);
        if tree.anonymous_bytes() <= limit {
            continue;
        }
        // That sum counts memory that forked workers share once for each. The exact one walks their page tables.
        if tokio::task::spawn_blocking(move || tree.proportional_bytes()).await.is_ok_and(|bytes| bytes > limit) {
            return;
        }
    }
}
