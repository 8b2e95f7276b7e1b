//! Streams the steps of a long change, and then its outcome.

use std::{pin::Pin, sync::Arc};

use futures::{StreamExt as _, stream};
use onrush_proto::fits_status;
use tokio::sync::mpsc;
use tonic::Status;

use super::functions::ReplyStream;
use crate::{
    Api, ApiError,
    access::as_caller,
    operations::{ERROR_STEP, Progress, STEP_BUFFER, Step},
};

struct RunningChange<E> {
    steps: mpsc::Receiver<Step>,
    outcome: Pin<Box<dyn Future<Output = Result<E, ApiError>> + Send>>,
    step_event: fn(Step) -> E,
}

/// Runs `change` while the client reads its steps. Its result is the last event.
pub(super) fn stream_progress<E, F>(
    api: &Arc<Api>,
    step_event: fn(Step) -> E,
    change: impl FnOnce(Arc<Api>, Progress) -> F,
) -> ReplyStream<E>
where
    E: Send + 'static,
    F: Future<Output = Result<E, ApiError>> + Send + 'static,
{
    let (sender, steps) = mpsc::channel(STEP_BUFFER);
    let outcome = Box::pin(as_caller(Arc::clone(api), change(Arc::clone(api), Progress::new(sender))));
    Box::pin(stream::unfold(Some(RunningChange { steps, outcome, step_event }), next_events).flat_map(stream::iter))
}

/// The next step; after the end of the change, the remaining steps and the outcome.
async fn next_events<E>(state: Option<RunningChange<E>>) -> Option<(Vec<Result<E, Status>>, Option<RunningChange<E>>)> {
    let mut change = state?;
    let end = tokio::select! {
        biased;
        Some(step) = change.steps.recv() => return Some((vec![Ok((change.step_event)(step))], Some(change))),
        end = &mut change.outcome => end,
    };
    let mut remaining: Vec<_> = std::iter::from_fn(|| change.steps.try_recv().ok()).collect();
    // The status has only a part of a long message.
    if let Err(error) = &end
        && !fits_status(&error.message)
    {
        let step = |line: &str| Step { function: String::new(), step: ERROR_STEP, detail: line.to_owned() };
        remaining.extend(error.message.lines().map(step));
    }
    Some((remaining.into_iter().map(change.step_event).map(Ok).chain([end.map_err(Into::into)]).collect(), None))
}
