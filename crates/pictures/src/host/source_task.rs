//! Makes the missing results of one source, one call of the component at a time.
//!
//! Each call makes all results that are wanted by then. From a source's second result on, it also makes a master, which
//! the later calls read instead of the original. The original is transferred only if it is needed, and by one request.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::StatusCode;
use onrush_cache::{CacheSubject, PurgeMark};
use onrush_invoke::{InvokeError, Reached};
use onrush_types::Code;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout_at},
};

use super::{HostState, render_queue::MAX_WAIT};
use crate::{
    card::Card,
    component::{RenderRequest, Rendered, RenderedOutput},
    error::{PictureError, Refusal},
    fonts::Fonts,
    job::{Job, JobOutcome, Picture},
    metrics::{count_decode, count_results},
    store::{SourceKey, Variant},
};

/// The variants that a source gets exactly as they are asked for. Further ones are coarse.
const EXACT_VARIANTS: usize = 64;
/// Beyond these, only plain coarse variants are made, so that no client can lock others out of a source.
const MAX_VARIANTS: usize = 256;

const MAX_BATCH: usize = 16;
pub(super) const MAX_WAITERS: usize = 1_024;

/// How long the first decode waits for the other widths of a page.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// How long one request has for sending the original, before the next is asked.
const UPLOAD_TIME: Duration = Duration::from_secs(1);

type Outcome = Result<JobOutcome, PictureError>;

/// A request for a result that is not stored.
pub(super) struct Waiter {
    pub(super) job: Job,
    pub(super) variant: Variant,
    pub(super) original: Option<Bytes>,
    /// The router sends it to another node if this one is still compiling the component.
    pub(super) may_move: bool,
    pub(super) reply: oneshot::Sender<Outcome>,
}

impl Waiter {
    /// Not with `overloaded`, for which the router would have another node decode the source too.
    pub(super) fn refuse(self) {
        let error = InvokeError::refused(Code::RateLimited, "too many variants of this picture are waiting");
        self.reply.send(Err(error.retry_after(UPLOAD_TIME).into())).ok();
    }
}

pub(super) struct SourceTask {
    host: Arc<HostState>,
    source: SourceKey,
    fonts: Arc<Fonts>,
    inbox: mpsc::Receiver<Waiter>,
    waiters: VecDeque<Waiter>,
    original: Option<Bytes>,
    /// Variants that need more pixels than the master has.
    beyond_master: HashSet<Variant>,
    /// 1 after a call has failed as a whole, to find the variant that is at fault.
    batch_size: usize,
}

/// The variants of one call, each with the first job that wants it.
type Batch = Vec<(Variant, Job)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Input {
    Master,
    Original { wants_master: bool },
}

impl SourceTask {
    pub(super) fn new(
        host: Arc<HostState>,
        source: SourceKey,
        fonts: Arc<Fonts>,
        inbox: mpsc::Receiver<Waiter>,
        first: Waiter,
    ) -> Self {
        let waiters = VecDeque::new();
        let beyond_master = HashSet::new();
        let mut task =
            Self { host, source, fonts, inbox, waiters, original: None, beyond_master, batch_size: MAX_BATCH };
        task.accept(first);
        task
    }

    pub(super) async fn run(mut self) {
        while !self.try_retire() {
            self.advance().await;
        }
    }

    fn try_retire(&self) -> bool {
        let mut tasks = self.host.tasks.lock();
        let is_done = self.waiters.is_empty() && self.inbox.is_empty();
        if is_done {
            tasks.remove(&self.source);
        }
        is_done
    }

    fn accept(&mut self, mut waiter: Waiter) {
        if let Some(original) = waiter.original.take() {
            self.original.get_or_insert(original);
        } else if self.waiters.len() >= MAX_WAITERS {
            return waiter.refuse();
        }
        self.waiters.push_back(waiter);
    }

    async fn advance(&mut self) {
        let master = self.host.deps.store.get(&self.source.file(Variant::MASTER)).await;
        let is_photo = self.waiters.front().is_some_and(|first| !first.job.source.is_svg && first.job.output.is_some());
        if master.is_none() && self.original.is_some() && is_photo {
            sleep(BATCH_DELAY).await;
        }
        let mut batch = self.next_batch().await;
        if batch.is_empty() {
            return;
        }

        let fits_master = |(variant, _): &(Variant, Job)| !self.beyond_master.contains(variant);
        match (master, self.original.clone()) {
            (Some(master), _) if batch.iter().any(fits_master) => {
                batch.retain(fits_master);
                self.render(master.content, Input::Master, batch).await;
            }
            (master, Some(original)) => {
                let wants_master = master.is_none() && self.is_used_again(&batch).await;
                self.render(original, Input::Original { wants_master }, batch).await;
            }
            (_, None) => self.ask_for_original().await,
        }
    }

    /// Whether the source has more than one result with these. Its description does not count.
    async fn is_used_again(&self, batch: &Batch) -> bool {
        let store = &self.host.deps.store;
        let descriptions = usize::from(store.get(&self.source.file(Variant::of(None))).await.is_some());
        let wanted = batch.iter().filter(|(_, job)| job.output.is_some()).count();
        store.count(&self.source).await + wanted > descriptions + 1
    }

    /// Answers the requests that need no call, and chooses the variants of the next one.
    async fn next_batch(&mut self) -> Batch {
        while let Ok(waiter) = self.inbox.try_recv() {
            self.accept(waiter);
        }
        let stored = self.host.deps.store.count(&self.source).await;
        let mut batch = Batch::new();
        for mut waiter in std::mem::take(&mut self.waiters) {
            if waiter.reply.is_closed() {
                continue;
            }
            let is_batched = |variant| batch.iter().any(|(batched, _)| *batched == variant);
            let variants = stored + batch.len();
            let mut known = self.find_known(waiter.variant).await;
            // Only strangers choose the options of URLs.
            if known.is_none() && !is_batched(waiter.variant) && variants >= EXACT_VARIANTS && !waiter.job.is_nested {
                waiter.job.output = waiter.job.output.as_ref().map(|output| output.coarsen());
                waiter.variant = Variant::of(waiter.job.output.as_ref());
                let is_plain = waiter.job.output.as_ref().is_none_or(|output| output.is_plain());
                known = self.find_known(waiter.variant).await;
                if known.is_none() && !is_batched(waiter.variant) && variants >= MAX_VARIANTS && !is_plain {
                    known = Some(Err(too_many_variants().into()));
                }
            }

            if let Some(outcome) = known {
                waiter.reply.send(outcome).ok();
                continue;
            }
            if !is_batched(waiter.variant) && batch.len() < self.batch_size {
                batch.push((waiter.variant, waiter.job.clone()));
            }
            self.waiters.push_back(waiter);
        }
        batch
    }

    async fn find_known(&self, variant: Variant) -> Option<Outcome> {
        if let Some(picture) = self.host.deps.store.get(&self.source.file(variant)).await {
            return Some(Ok(JobOutcome::Made(picture)));
        }
        let refusal = |variant| self.host.refusals.get(&(self.source.clone(), variant));
        refusal(None).or_else(|| refusal(Some(variant))).map(|refusal| Err(refusal.into()))
    }

    async fn ask_for_original(&mut self) {
        let Some(first) = self.waiters.pop_front() else { return };
        first.reply.send(Ok(JobOutcome::NeedsSource)).ok();
        let latest = Instant::now() + UPLOAD_TIME;
        while self.original.is_none()
            && let Ok(Some(waiter)) = timeout_at(latest, self.inbox.recv()).await
        {
            self.accept(waiter);
        }
    }

    async fn render(&mut self, source: Bytes, input: Input, batch: Batch) {
        let namespace = &self.source.function.namespace;
        let mark = self.host.deps.purges.mark(namespace);
        let outputs: Vec<_> = batch.iter().filter_map(|(_, job)| job.output.as_ref()).collect();
        let is_svg = batch.iter().any(|(_, job)| job.source.is_svg);
        let source = if is_svg { Card::read(source) } else { Card { document: source, parts: Vec::new() } };
        let inline_photos = source.parts.iter().filter(|part| part.output.is_some()).count();
        let request = RenderRequest {
            namespace,
            source,
            fonts: &self.fonts,
            wants_master: input == Input::Original { wants_master: true } && !outputs.is_empty(),
            outputs,
            is_nested: batch.iter().any(|(_, job)| job.is_nested),
            may_move: self.waiters.iter().any(|waiter| waiter.may_move),
        };
        // A card may take two calls: one for a photo that others show too, and one for the SVG.
        let max_wait = if request.is_nested { MAX_WAIT / 2 } else { MAX_WAIT };
        let sent = self.host.queues.run(namespace, max_wait, request.send(&*self.host.deps.worker)).await;
        let sent = sent.inspect_err(|_| (self.host.deps.count_shed)(namespace));
        match sent.unwrap_or_else(|refusal| Err(refusal.into())) {
            Ok(rendered) => {
                (0..inline_photos).for_each(|_| count_decode(namespace, "original"));
                self.finish(rendered, input, batch, &mark).await;
            }
            Err(PictureError::Failed(error)) if error.code == Code::Behind => self.hand_over(error, &batch),
            Err(error) => self.fail(error, &batch),
        }
    }

    async fn finish(&mut self, rendered: Rendered, input: Input, batch: Batch, mark: &PurgeMark) {
        let namespace = &self.source.function.namespace;
        let made = rendered.outputs.iter().filter(|output| matches!(output, RenderedOutput::Made { .. })).count();
        count_results(namespace, made);
        if rendered.is_decoded {
            let is_svg = batch.iter().any(|(_, job)| job.source.is_svg);
            count_decode(namespace, if is_svg { "svg" } else { "original" });
        } else if input == Input::Master && made > 0 {
            count_decode(namespace, "master");
        }

        let mut outputs = rendered.outputs.into_iter();
        for (variant, job) in &batch {
            let info =
                || RenderedOutput::Made { media_type: "application/json".to_owned(), content: rendered.info.clone() };
            let outcome = match job.output.as_ref().and_then(|_| outputs.next()).unwrap_or_else(info) {
                RenderedOutput::Made { media_type, content } => {
                    Ok(JobOutcome::Made(self.keep(*variant, media_type, content, &job.subject).await))
                }
                RenderedOutput::NeedsSource if input == Input::Master => {
                    self.beyond_master.insert(*variant);
                    continue;
                }
                RenderedOutput::NeedsSource => {
                    Err(Refusal::not_a_picture("the source is in an internal format").into())
                }
                RenderedOutput::Refused(refusal) => {
                    self.host.refusals.insert((self.source.clone(), Some(*variant)), refusal.clone());
                    Err(refusal.into())
                }
            };
            self.answer(*variant, &outcome);
        }
        if let Some((master, (_, job))) = rendered.master.zip(batch.first()) {
            self.keep(Variant::MASTER, String::new(), master, &job.subject).await;
        }
        if batch.iter().any(|(_, job)| mark.is_purged(&job.subject)) {
            self.host.deps.store.remove_source(&self.source).await;
        } else if mark.has_later_purges() {
            self.host.deps.store.remove_anonymous(&self.source).await;
        }
    }

    async fn keep(&self, variant: Variant, media_type: String, content: Bytes, subject: &CacheSubject) -> Picture {
        let key = self.source.file(variant);
        let picture = Picture::new(&key, media_type, content);
        self.host.deps.store.put(key, picture.clone(), subject.clone()).await;
        picture
    }

    /// The requests that cannot go to another node remain, and their next call waits for the compiler.
    fn hand_over(&mut self, error: InvokeError, batch: &Batch) {
        let (moving, staying): (VecDeque<_>, _) = self.waiters.drain(..).partition(|waiter| waiter.may_move);
        self.waiters = staying;
        if moving.is_empty() {
            return self.fail(error.into(), batch);
        }
        for waiter in moving {
            waiter.reply.send(Err(error.clone().into())).ok();
        }
    }

    fn fail(&mut self, error: PictureError, batch: &Batch) {
        let (error, is_of_source) = match error {
            PictureError::Failed(error) if error.code == Code::FunctionFailed && error.reached == Reached::MaybeRan => {
                let why = format!("the picture cannot be processed: {error}");
                (Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, "damaged", why).into(), false)
            }
            // The others may be caused by the options of one variant.
            PictureError::Refused(refusal) if matches!(refusal.status, 415 | 422) => (refusal.into(), true),
            other => (other, false),
        };
        if let PictureError::Refused(refusal) = &error {
            if !is_of_source && batch.len() > 1 {
                self.batch_size = 1;
                return;
            }
            let variant = batch.first().map(|(variant, _)| *variant).filter(|_| !is_of_source);
            self.host.refusals.insert((self.source.clone(), variant), refusal.clone());
        }
        let outcome = Err(error);
        batch.iter().for_each(|(variant, _)| self.answer(*variant, &outcome));
    }

    fn answer(&mut self, variant: Variant, outcome: &Outcome) {
        for waiter in std::mem::take(&mut self.waiters) {
            if waiter.variant == variant {
                waiter.reply.send(outcome.clone()).ok();
            } else {
                self.waiters.push_back(waiter);
            }
        }
    }
}

fn too_many_variants() -> Refusal {
    let why = format!("this picture has {MAX_VARIANTS} variants already: ask for a width and a format only");
    Refusal::new(StatusCode::TOO_MANY_REQUESTS, "too_many_variants", why)
}
