//! The steps of a request for `/cdn-cgi/image/OPTIONS/SOURCE`.

use async_trait::async_trait;
use bytes::Bytes;
use http::{Response, Uri, request::Parts, uri::Authority};
use onrush_invoke::{Body, InvokeError};
use onrush_types::{Code, FunctionName, FunctionSpec, Pictures};
use url::Url;

use super::{
    FunctionJob, PictureService, new_job,
    open_source::{OpenSource, Opened, Reading},
    response::{redirect_to_source, variant_response},
};
use crate::{
    error::{PictureError, internal},
    options::{Format, Options, Output, SVG_TYPE, accepts},
    picture_url::PictureUrl,
};

/// The host of a request, as its client reaches it.
#[async_trait]
pub trait Site: Send + Sync {
    /// Sends `GET` for a path with the client's address and credentials, through the routes and their filters.
    async fn get(&self, target: Uri) -> Response<Body>;
}

/// A request whose URL is a [`PictureUrl`].
#[derive(Clone, Copy)]
pub struct UrlRequest<'r> {
    /// The function with `pictures`.
    pub function: &'r FunctionName,
    /// The spec of its version.
    pub spec: &'r FunctionSpec,
    /// The head, as the client has sent it.
    pub parts: &'r Parts,
    /// Its host.
    pub authority: &'r Authority,
    /// What the paths of the function begin with, for a call by its name.
    pub prefix: &'r str,
    /// Has the sources that are not remote.
    pub site: &'r dyn Site,
}

impl UrlRequest<'_> {
    pub(super) fn settings(&self) -> Result<&Pictures, InvokeError> {
        self.spec.pictures.as_ref().ok_or_else(|| internal("the function has no `pictures`"))
    }
}

impl PictureService {
    /// Answers with a variant, or with the response that refuses its source.
    ///
    /// # Errors
    /// The cluster has failed. Refusals of the source or the options are responses.
    pub async fn answer_url(&self, request: UrlRequest<'_>) -> Result<Response<Body>, InvokeError> {
        let outcome = self.serve_variant(request).await;
        self.metrics.count(&outcome);
        outcome.or_else(PictureError::into_response)
    }

    async fn serve_variant(&self, request: UrlRequest<'_>) -> Result<Response<Body>, PictureError> {
        let url = PictureUrl::find(&request.parts.uri).ok_or_else(|| internal("not the URL of a picture"))?;
        let Options { mut output, redirects_on_error } = Options::parse_url(url.options)?;
        output.restrict(request.settings()?);

        let source_url = url.source(request.authority, request.prefix)?;
        let mark = self.deps.purges.mark(&request.function.namespace);
        let OpenSource { known, content, headers } = match self.open(request, &source_url, Reading::IfUnknown).await? {
            Opened::Source(source) => source,
            Opened::Refused(response) => return Ok(response),
        };
        // Every client shows the other formats that may be kept, or has asked for no other.
        let rare_type = [(known.id.is_svg, SVG_TYPE), (known.id.is_avif, "image/avif")].into_iter().find(|it| it.0);
        let varies_by_accept = (output.allows_original() && rare_type.is_some()) || output.format == Some(Format::Auto);
        output.keeps_original =
            output.allows_original() && rare_type.is_none_or(|(_, name)| accepts(&request.parts.headers, name));
        if output.format == Some(Format::Auto) && accepts(&request.parts.headers, "image/webp") {
            output.format = Some(Format::Webp);
        }
        let own_url = format!("http://{}{}", request.authority, request.parts.uri.path());
        let subject = known.subject.clone().with_url(source_url.as_str()).with_url(&own_url).with_tags(&headers);
        let find = |output| {
            let job = new_job(request.spec, known.id, Some(output), subject.clone());
            let job = FunctionJob { function: request.function, job, mark: mark.clone(), content: content.clone() };
            self.find(job, Box::pin(self.read_again(request, &source_url, known.id.digest)))
        };
        let mut found = find(output.clone()).await;
        // The client has fonts of its own.
        if matches!(&found, Err(PictureError::Refused(refusal)) if refusal.code == "missing_font")
            && output.allows_original()
            && ["*/*", "image/*"].iter().any(|range| accepts(&request.parts.headers, range))
        {
            found = Box::pin(find(Output { keeps_original: true, ..output })).await;
        }

        match found {
            Ok(picture) => Ok(variant_response(request.parts, picture, headers, varies_by_accept)?),
            Err(PictureError::Refused(refusal)) if redirects_on_error && matches!(refusal.status, 413 | 415 | 422) => {
                redirect_to_source(&source_url, request.authority, &headers).ok_or_else(|| refusal.into())
            }
            Err(error) => Err(error),
        }
    }

    /// The content of a source that was recognised without it.
    async fn read_again(&self, request: UrlRequest<'_>, url: &Url, digest: [u8; 32]) -> Result<Bytes, PictureError> {
        match self.open(request, url, Reading::Always).await? {
            Opened::Source(OpenSource { known, content: Some(content), .. }) if known.id.digest == digest => {
                Ok(content)
            }
            Opened::Source(_) | Opened::Refused(_) => {
                Err(InvokeError::refused(Code::Unavailable, "the source has changed during the request; retry").into())
            }
        }
    }
}
