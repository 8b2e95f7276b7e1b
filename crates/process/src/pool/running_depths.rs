//! The depths of the calls that a process is running, which the events of its changes to objects inherit.

use parking_lot::Mutex;

/// One entry for each running call.
#[derive(Default)]
pub(crate) struct RunningDepths(Mutex<Vec<u32>>);

impl RunningDepths {
    pub(super) fn add(&self, depth: u32) {
        self.0.lock().push(depth);
    }

    pub(super) fn remove(&self, depth: u32) {
        let mut depths = self.0.lock();
        if let Some(position) = depths.iter().position(|running| *running == depth) {
            depths.swap_remove(position);
        }
    }

    /// A request of the process does not say which call it belongs to. The lowest depth never cuts a chain early.
    pub(crate) fn lowest(&self) -> u32 {
        self.0.lock().iter().copied().min().unwrap_or_default()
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
