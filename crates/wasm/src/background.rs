//! Runs the preparation of new code at priorities that running calls do not feel.
//!
//! Guests run ten steps below the threads that serve sockets. Work at the node's own priority therefore takes nine
//! tenths of a core from them, and validating a large component takes some hundred milliseconds. Without
//! calls the priority stays, because only other programs of the machine would gain from a lower one.

use std::thread;

use onrush_runtime::PrepareError;
use onrush_system::has_busy_calls;
use rustix::{process::setpriority_process, thread::gettid};
use tokio::sync::oneshot;
use tracing::debug;

use crate::engines::{GUEST_THREAD_STACK, InterruptMethod};

/// The default niceness of guests. Work inside the node goes no lower, because it takes locks that calls need.
const PREPARATION_NICENESS: i32 = 10;

/// Beside guests that never pause, the compiler still gets a quarter of each core, so that a deploy proceeds.
pub(crate) const COMPILER_NICENESS: i32 = 15;

/// Whether a compilation gets [`COMPILER_NICENESS`]. No deploy waits for the code without epoch checks.
pub(crate) fn should_give_way(method: InterruptMethod) -> bool {
    method == InterruptMethod::Signals || has_busy_calls()
}

/// Lowers the priority of this thread, and so of the threads that it starts.
pub(crate) fn lower_priority(niceness: i32) {
    // On Linux the priority belongs to a thread, and new threads inherit it.
    if let Err(error) = setpriority_process(Some(gettid()), niceness) {
        debug!(%error, "cannot lower the priority of a thread");
    }
}

/// Runs `work`, on a busy node at the priority of guests. It gets a new thread, because a priority cannot be
/// raised again.
pub(crate) async fn run_in_background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, PrepareError> {
    let (result_sender, result) = oneshot::channel();
    let thread =
        thread::Builder::new().name("wasm-prepare".to_owned()).stack_size(GUEST_THREAD_STACK).spawn(move || {
            if has_busy_calls() {
                lower_priority(PREPARATION_NICENESS);
            }
            result_sender.send(work()).unwrap_or_else(|_| debug!("prepared after the caller gave up"));
        });
    thread.map_err(|error| PrepareError::Failed(format!("cannot start a thread: {error}")))?;
    result.await.map_err(|_| PrepareError::Failed("bug: the preparation panicked".to_owned()))
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;

    #[tokio::test]
    async fn background_work_gives_way_to_busy_calls_and_leaves_the_priority_of_its_caller() {
        let niceness = || getpriority_process(Some(gettid())).unwrap();
        let before = niceness();
        assert_eq!(run_in_background(niceness).await.unwrap(), niceness(), "no call is busy");
        onrush_system::set_busy_calls(true);
        assert!(run_in_background(niceness).await.unwrap() >= PREPARATION_NICENESS);
        assert_eq!(niceness(), before);
    }
}
