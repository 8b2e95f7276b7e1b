//! A node on a full disk, as in `onrush-node`: it announces that, serves calls even after Raft has stopped, and then
//! exits for a restart once there is space.

use std::{convert::Infallible, fmt, time::Duration};

use tokio::time::sleep;

use crate::{machine_disk::MachineDisk, running_node::RunningNode};

pub(crate) const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The context of the error of a process whose disk has refused a write.
#[derive(Debug)]
pub(crate) struct DiskWasFull;

impl fmt::Display for DiskWasFull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("its disk was full")
    }
}

/// Delays a failure for as long as the disk is full.
pub(crate) async fn fail_once_there_is_space(disk: &MachineDisk, result: anyhow::Result<()>) -> anyhow::Result<()> {
    while result.is_err() && disk.is_full() {
        sleep(SPACE_CHECK_INTERVAL).await;
    }
    result
}

/// Tells the other nodes whether the disk is full.
pub(crate) async fn announce_space(node: &RunningNode, disk: &MachineDisk) -> Infallible {
    loop {
        node.own_info.send_modify(|info| info.disk_full = disk.is_full());
        sleep(SPACE_CHECK_INTERVAL).await;
    }
}
