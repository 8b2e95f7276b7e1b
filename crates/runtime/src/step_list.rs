//! Records the steps of a running call, for traces and for the samples of slow and failed calls.

use std::{
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use http::{Method, Response, Uri};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_stats::{CallStep, CallSteps, RefusedRequest, StepKind};
use onrush_types::{Code, InvocationId};
use tokio::time::Instant;

use crate::{CallLife, GuestLog};

const MAX_LISTED_STEPS: usize = 32;
const MAX_TARGET_BYTES: usize = 64;

/// The kind and the target of a step.
#[derive(Debug, Clone)]
pub struct StepName {
    kind: StepKind,
    method: Option<Method>,
    target: Arc<str>,
}

impl StepName {
    /// A function of an interface such as `wasi:keyvalue`.
    pub const fn of_interface(kind: StepKind, function: Arc<str>) -> Self {
        Self { kind, method: None, target: function }
    }

    /// A read of a key in this store.
    pub fn of_key_read(store: &str) -> Self {
        Self::of_request(StepKind::Keys, &Method::GET, store)
    }

    /// A request to another host. Its path and its query may contain credentials, and are left out.
    pub fn of_fetch(method: &Method, uri: &Uri) -> Self {
        Self::of_request(StepKind::Fetch, method, uri.host().unwrap_or_default())
    }

    /// A request to the cluster's HTTP interface; `None` if it only manages the call itself.
    pub fn of_binding(method: &Method, path: &str) -> Option<Self> {
        let mut segments = path.strip_prefix("/v1").unwrap_or(path).split('/').skip(1);
        let (kind, has_name) = match segments.next()? {
            "keys" => (StepKind::Keys, true),
            "objects" => (StepKind::Objects, true),
            "sql" => (StepKind::Sql, true),
            "functions" => (StepKind::Function, true),
            "channels" => (StepKind::Channel, true),
            "workflows" => (StepKind::Workflow, true),
            "runs" => (StepKind::Workflow, false),
            "calls" => (StepKind::Queue, false),
            "pictures" => (StepKind::Pictures, false),
            "cache" => (StepKind::Cache, false),
            "assets" => (StepKind::Files, false),
            _ => return None,
        };
        Some(Self::of_request(kind, method, segments.next().filter(|_| has_name).unwrap_or_default()))
    }

    fn of_request(kind: StepKind, method: &Method, target: &str) -> Self {
        Self {
            kind,
            method: Some(method.clone()),
            target: target[..target.floor_char_boundary(MAX_TARGET_BYTES)].into(),
        }
    }

    fn detail(&self) -> String {
        format!("{} {}", self.method.as_ref().map_or("", Method::as_str), self.target).trim().to_owned()
    }
}

/// How a step has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepEnd {
    /// With a response of this status.
    Status(u16),
    /// With an error of the cluster.
    Error(Code),
    /// With a result that has no status.
    Done,
    /// Without an answer.
    Failed,
    /// The function has given up.
    Cancelled,
}

impl StepEnd {
    /// The cluster's errors have their code among the extensions.
    pub fn of_response<B>(response: &Response<B>) -> Self {
        response.extensions().get().map_or(Self::Status(response.status().as_u16()), |code| Self::Error(*code))
    }

    fn name(self) -> String {
        match self {
            Self::Status(status) => status.to_string(),
            Self::Error(code) => code.name().to_owned(),
            Self::Done => "ok".to_owned(),
            Self::Failed => "failed".to_owned(),
            Self::Cancelled => "cancelled".to_owned(),
        }
    }
}

/// The steps of one call. It allocates nothing before the first one.
#[derive(Debug, Default)]
pub struct StepList(Mutex<RecordedSteps>);

#[derive(Debug, Default)]
struct RecordedSteps {
    listed: Vec<RecordedStep>,
    further: u64,
    further_time: Duration,
}

#[derive(Debug)]
struct RecordedStep {
    name: StepName,
    started: Instant,
    ended: Option<(Instant, StepEnd)>,
    /// How long the call has waited for the response's body, and since when it waits now.
    body_time: Duration,
    awaited_since: Option<Instant>,
}

impl RecordedStep {
    fn duration(&self, now: Instant) -> Duration {
        let until_head = self.ended.map_or(now, |(at, _)| at) - self.started;
        until_head + self.body_time + self.awaited_since.map_or(Duration::ZERO, |since| now - since)
    }
}

impl StepList {
    fn lock(&self) -> MutexGuard<'_, RecordedSteps> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The steps until now, of a call that reached its worker at `call_start`.
    pub fn describe(&self, call_start: Instant) -> CallSteps {
        let now = Instant::now();
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let steps = self.lock();
        let listed = steps.listed.iter().map(|step @ RecordedStep { name, started, ended, .. }| CallStep {
            kind: name.kind,
            detail: name.detail(),
            start_us: micros(*started - call_start),
            duration_us: micros(step.duration(now)),
            outcome: ended.map_or_else(|| "unfinished".to_owned(), |(_, end)| end.name()),
        });
        CallSteps { listed: listed.collect(), further: steps.further, further_us: micros(steps.further_time) }
    }
}

/// A step that has begun. It counts as cancelled if it is dropped before [`Self::finish`].
pub struct RunningStep {
    name: StepName,
    started: Instant,
    /// With the step's position, if it is listed. `None` if the call is not known, as in a server with many.
    call: Option<(Arc<CallLife>, Option<usize>)>,
    end: StepEnd,
}

impl RunningStep {
    /// Begins a step of this call.
    pub fn start(life: Option<&Arc<CallLife>>, name: StepName) -> Self {
        let started = Instant::now();
        let call = life.map(|life| {
            let mut steps = life.steps.lock();
            let position = Some(steps.listed.len()).filter(|position| *position < MAX_LISTED_STEPS);
            steps.listed.extend(position.map(|_| RecordedStep {
                name: name.clone(),
                started,
                ended: None,
                body_time: Duration::ZERO,
                awaited_since: None,
            }));
            (Arc::clone(life), position)
        });
        Self { name, started, call, end: StepEnd::Cancelled }
    }

    /// The body of the step's response. The time for which its reader waits is added to the step.
    pub fn time_body<B>(&self, body: B) -> TimedBody<B> {
        let step = self.call.as_ref().and_then(|(life, position)| Some((Arc::clone(life), (*position)?)));
        TimedBody { body, timer: BodyTimer { step, is_awaited: false } }
    }

    /// Ends the step, and reports a refusal for lack of capacity to the function's log.
    pub fn finish(mut self, end: StepEnd, log: &dyn GuestLog, invocation: Option<InvocationId>) {
        self.end = end;
        let kind = self.name.kind;
        // A call that is refused counts for the function that it was meant for.
        if let StepEnd::Error(code) = end
            && code.is_lack_of_capacity()
            && !matches!(kind, StepKind::Function | StepKind::Queue)
        {
            log.count_refusal(RefusedRequest { invocation, kind, detail: &self.name.detail(), code });
        }
    }
}

impl Drop for RunningStep {
    fn drop(&mut self) {
        let Some((life, position)) = &self.call else { return };
        let steps = &mut *life.steps.lock();
        match position.and_then(|position| steps.listed.get_mut(position)) {
            Some(step) => step.ended = Some((Instant::now(), self.end)),
            None => {
                steps.further += 1;
                steps.further_time += self.started.elapsed();
            }
        }
    }
}

/// See [`RunningStep::time_body`].
pub struct TimedBody<B> {
    body: B,
    timer: BodyTimer,
}

struct BodyTimer {
    step: Option<(Arc<CallLife>, usize)>,
    is_awaited: bool,
}

impl BodyTimer {
    fn set_awaited(&mut self, is_awaited: bool) {
        if std::mem::replace(&mut self.is_awaited, is_awaited) != is_awaited
            && let Some((life, position)) = &self.step
            && let Some(step) = life.steps.lock().listed.get_mut(*position)
        {
            step.body_time += step.awaited_since.map_or(Duration::ZERO, |since| since.elapsed());
            step.awaited_since = is_awaited.then(Instant::now);
        }
    }
}

impl Drop for BodyTimer {
    fn drop(&mut self) {
        self.set_awaited(false);
    }
}

impl<B: HttpBody + Unpin> HttpBody for TimedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        self.timer.set_awaited(frame.is_pending());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use onrush_types::LogStream;

    use super::*;

    #[derive(Default)]
    struct Refusals(Mutex<Vec<String>>);

    impl GuestLog for Refusals {
        fn line(&self, _: Option<InvocationId>, _: LogStream, _: &str) {}

        fn count_refusal(&self, request: RefusedRequest<'_>) {
            self.0.lock().unwrap().push(request.detail.to_owned());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn steps_have_no_keys_and_refusals_are_counted_also_beyond_the_list() {
        let (life, log, call_start) = (CallLife::new(), Refusals::default(), Instant::now());
        let binding = |path| RunningStep::start(Some(&life), StepName::of_binding(&Method::PUT, path).unwrap());
        let url = Uri::from_static("https://ann:secret@api.example.com/users/ann?token=x");
        let _waiting = RunningStep::start(Some(&life), StepName::of_fetch(&Method::GET, &url));
        drop(binding("/v1/pictures/width=7"));
        binding("/v1/functions/other/ann").finish(StepEnd::Error(Code::Overloaded), &log, None);
        for _ in 0..40 {
            let step = binding("/v1/keys/votes/ann");
            tokio::time::advance(Duration::from_millis(1)).await;
            step.finish(StepEnd::Error(Code::Overloaded), &log, None);
        }

        let steps = life.steps.describe(call_start);
        let texts = steps.listed.iter().map(|step| format!("{} {} {}", step.detail, step.duration_us, step.outcome));
        assert_eq!(
            texts.take(4).collect::<Vec<_>>(),
            [
                "GET api.example.com 40000 unfinished",
                "PUT 0 cancelled",
                "PUT other 0 overloaded",
                "PUT votes 1000 overloaded"
            ]
        );
        assert_eq!((steps.listed.len(), steps.further, steps.further_us), (32, 11, 11_000));
        assert_eq!(*log.0.lock().unwrap(), ["PUT votes"; 40]);
    }
}
