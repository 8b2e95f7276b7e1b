//! What the service asks of the owner of a source, as a call that the router delivers.
//!
//! A job is a call of version 0 of the function. No client can cause one, because versions start at 1. Its body is the
//! source, or empty until the owner has asked for it with status 409.

use bytes::Bytes;
use http::{
    HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG},
};
use onrush_cache::CacheSubject;
use onrush_invoke::{Body, CallTarget, Deadline, Invocation, InvokeError, SharingKey, SharingOptions, SharingScope};
use onrush_types::{FunctionName, InvocationId, Revision, VersionNumber};
use serde::{Deserialize, Serialize};

use crate::{
    error::{PictureError, Refusal, internal},
    fonts::FontList,
    options::Output,
    source::SourceId,
};

const JOB: HeaderName = HeaderName::from_static("x-onrush-picture");

/// The version of jobs, and of the component.
pub(crate) const BUILT_IN: VersionNumber = VersionNumber(0);

/// More than an uncompressed result of the largest size.
pub(crate) const MAX_RESULT_BYTES: usize = 128 << 20;

/// One result of one source.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) source: SourceId,
    /// `None` asks for the format and size of the source.
    pub(crate) output: Option<Output>,
    /// Only for SVG.
    pub(crate) fonts: Option<FontList>,
    /// What purges are compared with.
    pub(crate) subject: CacheSubject,
    /// A running call waits for it.
    pub(crate) is_nested: bool,
}

/// A result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Picture {
    pub(crate) media_type: String,
    /// Changes with the content.
    pub(crate) tag: String,
    pub(crate) content: Bytes,
}

impl Job {
    pub(crate) fn to_call(
        &self,
        function: &FunctionName,
        source: Bytes,
        deadline: Deadline,
    ) -> Result<Invocation, InvokeError> {
        let job = serde_json::to_vec(self).map_err(internal)?;
        let request = Request::builder().method(Method::POST).uri("http://pictures.onrush.internal/");
        let request = request.header(JOB, job).header(CONTENT_LENGTH, source.len());
        // Only the key is used: the router sends the call to its owner.
        let sharing = SharingOptions {
            key: SharingKey(self.source.digest),
            scope: SharingScope::Cluster,
            coalesce: None,
            cache: None,
            largest: 0,
            timeout: None,
            client_path: None,
            is_for_any_host: false,
            compression: None,
        };
        let request = request.body(Body::whole(source)).map_err(internal)?;
        Ok(Invocation { sharing: Some(Box::new(sharing)), ..built_in_call(function.clone(), request, deadline) })
    }

    pub(crate) fn of_request(request: &http::request::Parts) -> Result<Self, InvokeError> {
        serde_json::from_slice(request.headers.get(JOB).map_or(&[][..], HeaderValue::as_bytes)).map_err(internal)
    }
}

pub(crate) fn built_in_call(function: FunctionName, request: Request<Body>, deadline: Deadline) -> Invocation {
    let target = CallTarget::new(function, BUILT_IN, Revision(0));
    Invocation { id: InvocationId::new(), target, deadline, attempt: 1, sharing: None, event: None, request }
}

/// The answer of a source's owner to a job.
#[derive(Debug, Clone)]
pub(crate) enum JobOutcome {
    Made(Picture),
    /// The job must be sent again with its source.
    NeedsSource,
}

/// The owner's response.
pub(crate) fn write_outcome(outcome: JobOutcome) -> Result<Response<Body>, InvokeError> {
    let response = match outcome {
        JobOutcome::Made(Picture { media_type, tag, content }) => {
            Response::builder().header(CONTENT_TYPE, media_type).header(ETAG, tag).body(Body::whole(content))
        }
        JobOutcome::NeedsSource => Response::builder().status(StatusCode::CONFLICT).body(Body::empty()),
    };
    response.map_err(internal)
}

/// Reads the response of [`write_outcome`], or a refusal.
pub(crate) async fn read_outcome(response: Response<Body>) -> Result<JobOutcome, PictureError> {
    let (head, body) = response.into_parts();
    let content = body.collect(MAX_RESULT_BYTES).await.map_err(InvokeError::from)?;
    let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    match head.status {
        StatusCode::OK => Ok(JobOutcome::Made(Picture { media_type: text(CONTENT_TYPE), tag: text(ETAG), content })),
        StatusCode::CONFLICT => Ok(JobOutcome::NeedsSource),
        status => Err(Refusal::read(status, &content)?.into()),
    }
}
