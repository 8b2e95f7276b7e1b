//! The depths of the calls that a process is running, which the events of its changes to objects inherit.

use parking_lot::Mutex;
use tokio::sync::Notify;

/// One entry for each running call.
#[derive(Default)]
pub(crate) struct RunningDepths {
    depths: Mutex<Vec<u32>>,
    added: Notify,
}

impl RunningDepths {
    pub(super) fn add(&self, depth: u32) {
        self.depths.lock().push(depth);
        self.added.notify_one();
    }

    /// Returns while a call runs, or if one has started since the last time.
    pub(crate) async fn wait_for_call(&self) {
        if self.depths.lock().is_empty() {
            self.added.notified().await;
        }
    }

    pub(super) fn remove(&self, depth: u32) {
        let mut depths = self.depths.lock();
        if let Some(position) = depths.iter().position(|running| *running == depth) {
            depths.swap_remove(position);
        }
    }

    /// A request of the process does not say which call it belongs to. The lowest depth never cuts a chain early.
    pub(crate) fn lowest(&self) -> u32 {
        self.depths.lock().iter().copied().min().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_running_chain_counts() {
        let depths = RunningDepths::default();
        [9, 2, 2].into_iter().for_each(|depth| depths.add(depth));
        let lowest_after = |ended| {
            depths.remove(ended);
            depths.lowest()
        };
        assert_eq!([2, 2, 9].map(lowest_after), [2, 9, 0]);
    }
}
