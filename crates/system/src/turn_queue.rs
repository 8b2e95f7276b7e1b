//! Keeps work that has no queue of its own out of tokio's run queue.
//!
//! A thread runs its ready tasks in the order of their wake-ups. With thousands of handshakes or files among them, each
//! step of a health check, a write or another tenant's call would wait for all of those.

use std::{sync::OnceLock, thread::available_parallelism};

use tokio::{
    runtime::{Handle, RuntimeMetrics},
    sync::Semaphore,
    task::yield_now,
};

/// Lets a limited number of tasks go on for each pass through the run queue, in the order of their arrival.
pub struct TurnQueue {
    turns: Semaphore,
    runtime: OnceLock<RuntimeMetrics>,
}

impl TurnQueue {
    /// The work of `per_core` tasks should take a few milliseconds.
    pub fn new(per_core: usize) -> Self {
        let turns = Semaphore::new(per_core * available_parallelism().map_or(1, usize::from));
        Self { turns, runtime: OnceLock::new() }
    }

    /// Waits for a turn, and for the tasks that are ready then.
    pub async fn take_turn(&self) {
        let _turn = self.turns.acquire().await;
        yield_now().await;
    }

    /// Yields, and takes a turn only while tasks pile up. So cheap work shares no lock while there is time to spare.
    pub async fn yield_in_turn(&self) {
        // A thread moves tasks to the global queue when its own is full.
        let runtime = self.runtime.get_or_init(|| Handle::current().metrics());
        if self.turns.available_permits() == 0 || runtime.global_queue_depth() > 0 {
            // Boxed, because it would enlarge the future of every request.
            Box::pin(self.take_turn()).await;
        } else {
            yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    };

    use tokio::task::JoinSet;

    use super::*;

    const FLOOD: usize = 20_000;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_overtake_a_flood() {
        let queue = Arc::new(TurnQueue::new(1));
        let served = Arc::new(AtomicUsize::new(0));
        let bystander = async move {
            let mut flood = JoinSet::new();
            for _ in 0..FLOOD {
                let queue = Arc::clone(&queue);
                let served = Arc::clone(&served);
                flood.spawn(async move {
                    queue.yield_in_turn().await;
                    served.fetch_add(1, SeqCst);
                });
            }
            while Handle::current().metrics().global_queue_depth() > 0 {
                yield_now().await;
            }
            let served_before = served.load(SeqCst);
            flood.join_all().await;
            (served_before, served.load(SeqCst))
        };
        let (served_before, served_in_all) = tokio::spawn(bystander).await.unwrap();
        assert!(served_before < FLOOD * 3 / 4 && served_in_all == FLOOD, "{served_before}, {served_in_all}");
    }
}
