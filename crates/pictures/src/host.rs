//! The owner of sources: answers jobs from the store, and has one task for each source with missing results.

mod render_queue; // refuses a flood early
mod source_task; // decodes a source once for all that wait

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use http::Request;
use http_body::Body as _;
use moka::sync::Cache;
use onrush_cache::Purges;
use onrush_catalog::Catalog;
use onrush_invoke::{
    Body, CallTarget, Invocation, Invoke, InvokeError, InvokeFuture, LoadSource, Reached, Reply, announced_length,
    box_future,
};
use onrush_types::Label;
use parking_lot::Mutex;
use tokio::sync::{
    mpsc::{self, error::TrySendError},
    oneshot, watch,
};
use tokio_util::sync::CancellationToken;

use self::{
    render_queue::RenderQueues,
    source_task::{MAX_WAITERS, SourceTask, Waiter},
};
use crate::{
    component,
    error::{PictureError, Refusal, internal},
    field_hash::hash_fields,
    fonts::{FontLibrary, Fonts},
    job::{BUILT_IN, Job, JobOutcome, write_outcome},
    source::SourceReader,
    store::{ResultStore, SourceKey, Variant},
};

const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// What a [`PictureHost`] uses.
pub struct HostDependencies {
    /// Gets all calls that are not jobs.
    pub next: Arc<dyn Invoke>,
    /// Runs the component.
    pub worker: Arc<dyn Invoke>,
    /// The worker's load, for replies.
    pub load: LoadSource,
    /// Learns of each picture of a namespace that is refused, and that more workers would have made.
    pub count_shed: Box<dyn Fn(&Label) + Send + Sync>,
    /// The name of this node, for replies.
    pub node: Arc<str>,
    /// Keeps the results.
    pub store: Arc<ResultStore>,
    /// Has the fonts for SVG.
    pub fonts: Arc<FontLibrary>,
    /// Receives the sources that other nodes send.
    pub reader: Arc<SourceReader>,
    /// Tells whether a result was purged while it was made.
    pub purges: Arc<Purges>,
}

/// Answers the jobs among the calls of a worker.
pub struct PictureHost(Arc<HostState>);

struct HostState {
    deps: HostDependencies,
    tasks: Mutex<HashMap<SourceKey, mpsc::Sender<Waiter>>>,
    queues: RenderQueues,
    /// Of a variant or, without one, of the whole source. A hostile file is not decoded again for each request.
    refusals: Cache<(SourceKey, Option<Variant>), Refusal>,
}

impl PictureHost {
    /// Its background work is [`Self::run`].
    pub fn new(deps: HostDependencies) -> Arc<Self> {
        let refusals = Cache::builder().max_capacity(4_096).time_to_live(Duration::from_secs(60)).build();
        Arc::new(Self(Arc::new(HostState { deps, tasks: Mutex::default(), queues: RenderQueues::new(), refusals })))
    }

    /// Removes what is not needed any more, regularly and after each change of the catalog.
    pub async fn run(self: Arc<Self>, mut catalog: watch::Receiver<Arc<Catalog>>, stop: CancellationToken) {
        let sweep = async {
            loop {
                let current = Arc::clone(&catalog.borrow_and_update());
                // A node that is still joining knows no functions.
                if current.cluster.is_some() {
                    self.0.deps.store.sweep(&current).await;
                }
                self.0.deps.fonts.sweep();
                if let Ok(Err(_)) = tokio::time::timeout(SWEEP_INTERVAL, catalog.changed()).await {
                    return std::future::pending::<()>().await;
                }
            }
        };
        stop.run_until_cancelled(sweep).await;
    }

    async fn answer(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let late = |_| Err(InvokeError::deadline(Reached::MaybeRan, "the picture was not ready in time").into());
        let outcome = call.deadline.bound(self.find(call.target, call.request)).await.unwrap_or_else(late);
        let load = (self.0.deps.load)();
        match outcome.map_or_else(PictureError::into_response, write_outcome) {
            Ok(response) => Ok(Reply { response, node: Arc::clone(&self.0.deps.node), load }),
            Err(error) => Err(error.with_load(load)),
        }
    }

    async fn find(&self, target: CallTarget, request: Request<Body>) -> Result<JobOutcome, PictureError> {
        let CallTarget { function, fallback, .. } = target;
        let HostDependencies { store, fonts, reader, .. } = &self.0.deps;
        let (head, body) = request.into_parts();
        let job = Job::of_request(&head)?;
        let original: Option<Bytes> = if body.is_end_stream() {
            None
        } else {
            Some(reader.read(&function.namespace, body, announced_length(&head.headers)).await?)
        };

        let fonts = fonts.load(job.fonts.as_ref()).await?;
        let digest = hash_fields(&[&component::DIGEST.0, &job.source.digest, &fonts.digest]).into();
        let source = SourceKey { function, digest };
        let variant = Variant::of(job.output.as_ref());
        if let Some(picture) = store.get(&source.file(variant)).await {
            return Ok(JobOutcome::Made(picture));
        }

        let (reply, outcome) = oneshot::channel();
        self.enqueue(source, fonts, Waiter { job, variant, original, may_move: fallback.other_node, reply });
        outcome.await.map_err(|_| internal("the task of the source has ended"))?
    }

    fn enqueue(&self, source: SourceKey, fonts: Arc<Fonts>, mut waiter: Waiter) {
        let mut tasks = self.0.tasks.lock();
        if let Some(task) = tasks.get(&source) {
            match task.try_send(waiter) {
                Ok(()) => return,
                Err(TrySendError::Full(waiter)) => return waiter.refuse(),
                Err(TrySendError::Closed(returned)) => waiter = returned,
            }
        }
        let (sender, inbox) = mpsc::channel(MAX_WAITERS);
        tasks.insert(source.clone(), sender);
        // It ends when nothing waits. If it fails, its requests do, and the next one starts another.
        tokio::spawn(SourceTask::new(Arc::clone(&self.0), source, fonts, inbox, waiter).run());
    }
}

impl Invoke for PictureHost {
    // Written out, so that other calls get no second box for their future.
    fn invoke<'a: 'b, 'b>(&'a self, call: Invocation) -> InvokeFuture<'b>
    where
        Self: 'b,
    {
        if call.target.version == BUILT_IN { box_future(|| self.answer(call)) } else { self.0.deps.next.invoke(call) }
    }
}
