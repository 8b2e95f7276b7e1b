//! Answers requests for pictures on the node where they arrive: from its memory, or with a job for the source's owner.

mod caching; // what the headers of a source say about caching
mod cards; // decides which pictures of a card are made beforehand
mod open_source; // fetches the source of a URL as its client would
mod response; // a variant as a response
mod url_request; // the steps of /cdn-cgi/image/

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    Method, Request, Response,
    header::{CONTENT_TYPE, ETAG},
};
use moka::{policy::EvictionPolicy, sync::Cache};
use onrush_cache::{CacheSubject, PurgeMark, Purges};
use onrush_catalog::Catalog;
use onrush_egress::HttpClient;
use onrush_invoke::{Body, Deadline, Invoke, InvokeError, announced_length};
use onrush_system::Flights;
use onrush_types::{Code, FunctionName, FunctionSpec};
use tokio::sync::watch;

use self::open_source::{KnownSource, OpenSource};
pub use self::url_request::{Site, UrlRequest};
use crate::{
    card::{TEMPLATE_TYPE, Template},
    component,
    error::{PictureError, Refusal, internal},
    field_hash::hash_fields,
    fonts::{FontLibrary, FontList},
    job::{Job, JobOutcome, Picture, read_outcome},
    metrics::RequestMetrics,
    options::{Options, Output, SVG_TYPE},
    qr_code,
    source::{SourceId, SourceReader},
};

/// For the results that this node has served recently.
const MEMORY_BYTES: u64 = 64 << 20;

/// Sources up to this size are sent with their first job, which saves a round trip.
const MAX_EAGER_BYTES: usize = 64 << 10;

/// The end of the path at which the binding's template asks for a picture to embed.
const EMBEDDED: &str = "embedded";

/// What a [`PictureService`] uses.
pub struct ServiceDependencies {
    /// Delivers jobs.
    pub router: Arc<dyn Invoke>,
    /// Downloads sources from the hosts in `remote`.
    pub http: HttpClient,
    /// Has the fonts for SVG.
    pub fonts: Arc<FontLibrary>,
    /// Reads sources.
    pub reader: Arc<SourceReader>,
    /// Tells what must be forgotten.
    pub purges: Arc<Purges>,
    /// Has the cluster's version.
    pub catalog: watch::Receiver<Arc<Catalog>>,
}

type RequestFlights<V> = Flights<[u8; blake3::OUT_LEN], Option<Result<V, PictureError>>>;

/// Answers `/cdn-cgi/image/` and the binding.
pub struct PictureService {
    deps: ServiceDependencies,
    /// Those that are the same for all clients, by their URL and `etag`, so that their content is not read again.
    sources: Cache<blake3::Hash, Arc<KnownSource>>,
    reads: RequestFlights<OpenSource>,
    /// By their source's content, so that none is found without it.
    results: Cache<blake3::Hash, (Picture, PurgeMark)>,
    jobs: RequestFlights<Picture>,
    /// The digests of the pictures that cards have embedded, or URLs have asked for.
    embedded: Cache<[u8; 32], ()>,
    metrics: RequestMetrics,
}

/// A job with the function that it is for.
struct FunctionJob<'j> {
    function: &'j FunctionName,
    job: Job,
    /// Taken before the source was read.
    mark: PurgeMark,
    /// The source, if this request has read it.
    content: Option<Bytes>,
}

/// The code that has sent a request.
struct Caller<'c> {
    function: &'c FunctionName,
    spec: &'c FunctionSpec,
    mark: PurgeMark,
}

impl Caller<'_> {
    fn new_job(&self, source: SourceId, output: Option<Output>, content: Option<Bytes>) -> FunctionJob<'_> {
        let job = Job { is_nested: true, ..new_job(self.spec, source, output, CacheSubject::new(&self.function.name)) };
        FunctionJob { function: self.function, job, mark: self.mark.clone(), content }
    }
}

impl PictureService {
    /// Its metrics go to the recorder that is installed now.
    pub fn new(deps: ServiceDependencies) -> Arc<Self> {
        // Owners expire what they are not asked for, so results do not stay here for long.
        let results = Cache::builder()
            .max_capacity(MEMORY_BYTES)
            .weigher(|_, (picture, _): &(Picture, PurgeMark)| picture.weight())
            .time_to_live(Duration::from_secs(600))
            .build();
        let sources = Cache::builder().max_capacity(10_000).time_to_idle(Duration::from_secs(3_600)).build();
        let embedded = Cache::builder().max_capacity(10_000).eviction_policy(EvictionPolicy::lru()).build();
        let metrics = RequestMetrics::new();
        Arc::new(Self {
            deps,
            sources,
            reads: Flights::default(),
            results,
            jobs: Flights::default(),
            embedded,
            metrics,
        })
    }

    /// Checks a version for its deploy.
    ///
    /// # Errors
    /// `bad_request` if a font is missing or unusable.
    pub async fn check(&self, spec: &FunctionSpec) -> Result<(), InvokeError> {
        self.deps.fonts.check(spec).await
    }

    /// Answers `POST pictures/OPTIONS` or `POST pictures/info` of a function, whose body is the source, and
    /// `POST pictures/qr`, whose body is a text. `path` is what follows `pictures/`.
    ///
    /// # Errors
    /// The cluster has failed. Refusals of the source or the options are responses.
    pub async fn answer_function(
        &self,
        function: &FunctionName,
        spec: &FunctionSpec,
        path: &str,
        request: Request<Body>,
    ) -> Result<Response<Body>, InvokeError> {
        let outcome = self.transform(function, spec, path, request).await;
        self.metrics.count(&outcome);
        outcome.or_else(PictureError::into_response)
    }

    async fn transform(
        &self,
        function: &FunctionName,
        spec: &FunctionSpec,
        path: &str,
        request: Request<Body>,
    ) -> Result<Response<Body>, PictureError> {
        if spec.pictures.is_none() {
            return Err(Refusal::of_code(Code::Forbidden, "the function may not use pictures: set `pictures`").into());
        }
        let (head, body) = request.into_parts();
        if head.method != Method::POST {
            return Err(Refusal::of_code(Code::BadRequest, "expected POST, with the picture as the body").into());
        }
        if path == "qr" {
            return answer_with_qr_code(body).await;
        }
        let embedded =
            path.strip_suffix(EMBEDDED).filter(|transforms| transforms.is_empty() || transforms.ends_with('/'));
        let stated = if path == "info" || embedded.is_some() { None } else { Some(Options::parse(path)?.output) };

        let mark = self.deps.purges.mark(&function.namespace);
        let content = self.deps.reader.read(&function.namespace, body, announced_length(&head.headers)).await?;
        let size = content.len();
        let source = SourceId::of(&content).await?;
        let output = embedded.map(|transforms| Output::embedded(transforms.trim_suffix('/'), source.is_svg));
        let output = output.transpose()?.or(stated);
        let caller = Caller { function, spec, mark };
        let picture = if head.headers.get(CONTENT_TYPE).is_some_and(|kind| kind == TEMPLATE_TYPE) {
            let card = Box::pin(self.write_card(&caller, Template::read(content)?));
            self.find(caller.new_job(SourceId { is_svg: true, is_avif: false, ..source }, output, None), card).await?
        } else {
            self.find_for_code(&caller, source, output, content).await?
        };

        let content = if path == "info" { describe(&picture, size)? } else { picture.content };
        let response = Response::builder().header(CONTENT_TYPE, picture.media_type);
        Ok(response.header(ETAG, format!("\"{}\"", picture.tag)).body(Body::whole(content)).map_err(internal)?)
    }

    async fn find_for_code(
        &self,
        caller: &Caller<'_>,
        source: SourceId,
        output: Option<Output>,
        content: Bytes,
    ) -> Result<Picture, PictureError> {
        self.find(caller.new_job(source, output, Some(content.clone())), std::future::ready(Ok(content))).await
    }

    /// The result of a job. `read_source` runs only if the owner needs the source, and the job lacks it.
    async fn find(
        &self,
        job: FunctionJob<'_>,
        read_source: impl Future<Output = Result<Bytes, PictureError>>,
    ) -> Result<Picture, PictureError> {
        let FunctionJob { function, job, mark, content } = job;
        let result = serde_json::to_vec(&(function, &job.output, &job.fonts)).map_err(internal)?;
        let key = hash_fields(&[&job.source.digest, &result]);
        if let Some((picture, _)) = self.results.get(&key).filter(|(_, mark)| !mark.is_purged(&job.subject)) {
            return Ok(picture);
        }

        // Only a failure to read the source is this request's own.
        let work = async {
            if !job.is_nested {
                self.embedded.insert(job.source.digest, ());
            }
            let eager = content.clone().filter(|content| content.len() <= MAX_EAGER_BYTES);
            let mut outcome = self.send(function, &job, eager.unwrap_or_default()).await;
            if matches!(outcome, Ok(JobOutcome::NeedsSource)) {
                let content = match content {
                    Some(content) => content,
                    None => read_source.await?,
                };
                outcome = self.send(function, &job, content).await;
            }
            let outcome = outcome.and_then(|outcome| match outcome {
                JobOutcome::Made(picture) => Ok(picture),
                JobOutcome::NeedsSource => Err(internal("the source was not taken").into()),
            });
            if let Ok(picture) = &outcome {
                self.results.insert(key, (picture.clone(), mark));
            }
            Ok::<_, PictureError>(outcome)
        };
        self.jobs.join_or_run(key.into(), Box::pin(work)).await?
    }

    /// Repeats a job whose owner was lost, which is harmless. It has a deadline of its own, because requests share it.
    async fn send(&self, function: &FunctionName, job: &Job, source: Bytes) -> Result<JobOutcome, PictureError> {
        let deadline = Deadline::after(component::TIMEOUT);
        let attempt = || async {
            let call = job.to_call(function, source.clone(), deadline)?;
            read_outcome(self.deps.router.invoke(call).await?.response).await
        };
        match attempt().await {
            Err(PictureError::Failed(error)) if error.code == Code::OutcomeUnknown => attempt().await,
            outcome => outcome,
        }
    }
}

async fn answer_with_qr_code(body: Body) -> Result<Response<Body>, PictureError> {
    let text = body.collect(qr_code::MAX_TEXT_BYTES).await.map_err(|_| qr_code::invalid_length())?;
    let code = tokio::task::spawn_blocking(move || qr_code::draw_qr_code(&text)).await.map_err(internal)??;
    Ok(Response::builder().header(CONTENT_TYPE, SVG_TYPE).body(Body::whole(Bytes::from(code))).map_err(internal)?)
}

fn new_job(spec: &FunctionSpec, source: SourceId, output: Option<Output>, subject: CacheSubject) -> Job {
    let fonts = if source.is_svg { FontList::of(spec) } else { None };
    Job { source, output, fonts, subject, is_nested: false }
}

/// Adds the size of the file, which a master does not know, to the component's description.
fn describe(info: &Picture, size: usize) -> Result<Bytes, InvokeError> {
    let mut fields: serde_json::Map<_, _> = serde_json::from_slice(&info.content).map_err(internal)?;
    fields.insert("fileSize".to_owned(), size.into());
    Ok(serde_json::Value::Object(fields).to_string().into())
}
