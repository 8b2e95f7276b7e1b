//! Fetches the source of a URL, for each request: its response decides whether the client gets a variant.
//!
//! The request has no conditions. A function may compare an `etag` before it checks the client, which is harmless only
//! as long as a 304 gives no access to content.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    HeaderMap, Request, Response, StatusCode, Uri,
    header::{ACCEPT, CACHE_CONTROL, LOCATION, USER_AGENT, VARY},
};
use http_body_util::BodyExt as _;
use onrush_cache::{CacheSubject, PurgeMark};
use onrush_egress::{host_and_port, root_cause};
use onrush_invoke::{Body, BodyError, announced_length};
use onrush_store_api::SignedObjects;
use onrush_types::{Code, EgressRule, FunctionName};
use tokio::time::Instant;
use url::Url;

use super::{
    PictureService, UrlRequest,
    caching::{directive, is_private, is_same_for_all, restrict, strong_tag},
};
use crate::{
    error::{PictureError, Refusal, internal},
    field_hash::hash_fields,
    picture_url::{check_source, local_target},
    source::SourceId,
};

const MAX_REDIRECTS: usize = 3;

/// How long a remote source is used without asking its host, if that does not say; and at most.
const DEFAULT_REMOTE_AGE: Duration = Duration::from_secs(300);
const MAX_REMOTE_AGE: Duration = Duration::from_secs(3_600);

/// What is remembered of a source.
pub(super) struct KnownSource {
    pub(super) id: SourceId,
    pub(super) subject: CacheSubject,
    mark: PurgeMark,
    /// Of a remote source: until when it is fresh, and the headers for its variants.
    remote: Option<(Instant, HeaderMap)>,
}

#[derive(Clone)]
pub(super) struct OpenSource {
    pub(super) known: Arc<KnownSource>,
    /// `None` if the source was recognised without it.
    pub(super) content: Option<Bytes>,
    /// Of the first response, which is the one for the URL that the client has named, with the strictest caching of
    /// all responses.
    pub(super) headers: HeaderMap,
}

pub(super) enum Opened {
    Source(OpenSource),
    /// What the client would get for the source.
    Refused(Response<Body>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    IfUnknown,
    Always,
}

impl PictureService {
    pub(super) async fn open(
        &self,
        request: UrlRequest<'_>,
        url: &Url,
        reading: Reading,
    ) -> Result<Opened, PictureError> {
        let mut url = url.clone();
        let mut chain = None;
        for _ in 0..=MAX_REDIRECTS {
            check_source(&url)?;
            let Some(target) = local_target(&url, request.authority) else {
                let source = self.open_remote(request, &url, reading).await?;
                return Ok(Opened::Source(OpenSource { headers: extend_chain(chain, source.headers), ..source }));
            };

            let mark = self.deps.purges.mark(&request.function.namespace);
            let mut response = request.site.get(target).await;
            if response.status().as_u16() >= 400 {
                if let Some(redirects) = &chain {
                    restrict(response.headers_mut(), redirects);
                }
                return Ok(Opened::Refused(response));
            }
            let (head, body) = response.into_parts();
            if head.status == StatusCode::OK {
                let source = self.open_local(request, &url, &head.headers, body, mark, reading).await?;
                return Ok(Opened::Source(OpenSource { headers: extend_chain(chain, head.headers), ..source }));
            }
            url = follow(&url, head.status, &head.headers)?;
            chain = Some(extend_chain(chain, head.headers));
        }
        Err(too_many_redirects().into())
    }

    /// Drops the body of a source that is known, and lets one of concurrent requests read an unknown one.
    async fn open_local(
        &self,
        request: UrlRequest<'_>,
        url: &Url,
        headers: &HeaderMap,
        body: Body,
        mark: PurgeMark,
        reading: Reading,
    ) -> Result<OpenSource, PictureError> {
        let read = async {
            let content = self.deps.reader.read(&request.function.namespace, body, announced_length(headers)).await?;
            let subject = CacheSubject::new(&request.function.name).with_url(url.as_str()).with_tags(headers);
            let known = Arc::new(KnownSource { id: SourceId::of(&content).await?, subject, mark, remote: None });
            Ok(OpenSource { known, content: Some(content), headers: HeaderMap::new() })
        };
        let Some(tag) = reliable_tag(url, headers) else { return read.await };
        let key = source_key(request, url, tag);
        if let Some(source) = self.recall(key, reading) {
            return Ok(source);
        }
        // A failure is not shared, since each request has a response of its own.
        let remember = async {
            let source: OpenSource = read.await?;
            self.sources.insert(key, Arc::clone(&source.known));
            Ok::<_, PictureError>(Ok(source))
        };
        self.reads.join_or_run(key.into(), remember).await?
    }

    async fn open_remote(
        &self,
        request: UrlRequest<'_>,
        url: &Url,
        reading: Reading,
    ) -> Result<OpenSource, PictureError> {
        check_listed(request, url)?;
        let key = source_key(request, url, b"");
        if let Some(source) = self.recall(key, reading) {
            return Ok(source);
        }
        let remember = async {
            let source = self.download(request, url.clone()).await;
            if let Ok(source) = &source {
                self.sources.insert(key, Arc::clone(&source.known));
            }
            Ok::<_, PictureError>(source)
        };
        let source = self.reads.join_or_run(key.into(), Box::pin(remember)).await??;
        if source.known.mark.is_purged(&source.known.subject) {
            // This request may have joined a download from before the purge.
            return Box::pin(self.download(request, url.clone())).await;
        }
        Ok(source)
    }

    fn recall(&self, key: blake3::Hash, reading: Reading) -> Option<OpenSource> {
        let known = self.sources.get(&key).filter(|_| reading == Reading::IfUnknown)?;
        let headers = match &known.remote {
            _ if known.mark.is_purged(&known.subject) => return None,
            Some((fresh_until, _)) if *fresh_until <= Instant::now() => return None,
            Some((_, headers)) => headers.clone(),
            None => HeaderMap::new(),
        };
        Some(OpenSource { known, content: None, headers })
    }

    /// Sends nothing of the client's request, so all clients may share the result.
    async fn download(&self, request: UrlRequest<'_>, mut url: Url) -> Result<OpenSource, PictureError> {
        let namespace = &request.function.namespace;
        let mark = self.deps.purges.mark(namespace);
        let subject = CacheSubject::new(&request.function.name).with_url(url.as_str());
        let _permit = self.deps.reader.admit_download(namespace).await;
        let mut chain = None;
        let mut age = MAX_REMOTE_AGE;
        for _ in 0..=MAX_REDIRECTS {
            check_source(&url)?;
            let get = Request::get(check_listed(request, &url)?).header(ACCEPT, "image/*");
            let get = get.header(USER_AGENT, "onrush-pictures").body(String::new()).map_err(internal)?;
            let response = self.deps.http.request(get).await;
            let (head, body) = response.map_err(|error| unreachable_source(&url, &root_cause(&error)))?.into_parts();
            let caching = head.headers.iter().filter(|(name, _)| *name == CACHE_CONTROL || *name == VARY);
            let caching = caching.map(|(name, value)| (name.clone(), value.clone())).collect();
            age = age.min(remote_age(&caching));
            let headers = extend_chain(chain.take(), caching);
            match head.status {
                StatusCode::OK => {}
                StatusCode::NOT_FOUND | StatusCode::GONE => {
                    return Err(Refusal::of_code(Code::NotFound, "the source does not exist on its host").into());
                }
                status if status.is_redirection() => {
                    url = follow(&url, status, &head.headers)?;
                    chain = Some(headers);
                    continue;
                }
                status => return Err(unreachable_source(&url, &status).into()),
            }

            let body = Body::stream(body.map_err(|error| BodyError::new(Code::Unavailable, error.to_string())));
            let content = self.deps.reader.read(namespace, body, announced_length(&head.headers)).await?;
            let remote = Some((Instant::now() + age, headers.clone()));
            let known = Arc::new(KnownSource { id: SourceId::of(&content).await?, subject, mark, remote });
            return Ok(OpenSource { known, content: Some(content), headers });
        }
        Err(too_many_redirects().into())
    }
}

fn source_key(request: UrlRequest<'_>, url: &Url, tag: &[u8]) -> blake3::Hash {
    let FunctionName { namespace, name } = request.function;
    hash_fields(&[namespace.as_str().as_bytes(), name.as_str().as_bytes(), url.as_str().as_bytes(), tag])
}

/// An `etag` that stands for the same content for all clients. A function may derive its own from anything, such as the
/// time of each client's row, or send the hash of an object with a copy that it has altered for this client.
fn reliable_tag<'h>(url: &Url, headers: &'h HeaderMap) -> Option<&'h [u8]> {
    // The gateway answers these itself, with the object's hash.
    let is_signed = url.as_str().parse().is_ok_and(|uri| SignedObjects::is_signed(&uri));
    strong_tag(headers).filter(|_| is_signed || is_same_for_all(headers))
}

/// The headers of the chain's first response, restricted by the next one.
fn extend_chain(chain: Option<HeaderMap>, next: HeaderMap) -> HeaderMap {
    let Some(mut headers) = chain else { return next };
    restrict(&mut headers, &next);
    headers
}

fn remote_age(headers: &HeaderMap) -> Duration {
    if is_private(headers) || directive(headers, "no-cache").is_some() {
        return Duration::ZERO;
    }
    let seconds = directive(headers, "s-maxage").or_else(|| directive(headers, "max-age"));
    let age = seconds.map(|seconds| Duration::from_secs(seconds.parse().unwrap_or(0)));
    age.unwrap_or(DEFAULT_REMOTE_AGE)
}

/// The URL for the client, if `remote` lists its host.
fn check_listed(request: UrlRequest<'_>, url: &Url) -> Result<Uri, PictureError> {
    let mut rules = request.settings()?.remote.iter().filter_map(|entry| EgressRule::parse_http(entry).ok());
    let is_listed = |uri: &Uri| {
        let (_, port) = host_and_port(uri);
        rules.any(|rule| rule.allows(url.scheme() == "https", uri.host().unwrap_or_default(), port))
    };
    let is_plain = matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none();
    url.as_str().parse().ok().filter(|_| is_plain).filter(is_listed).ok_or_else(|| {
        let origin = url.origin().ascii_serialization();
        Refusal::of_code(Code::Forbidden, format!("{origin} is not in `pictures.remote` of the function")).into()
    })
}

fn follow(url: &Url, status: StatusCode, headers: &HeaderMap) -> Result<Url, Refusal> {
    let location = headers.get(LOCATION).filter(|_| status.is_redirection());
    let next = location.and_then(|location| url.join(location.to_str().ok()?).ok());
    next.ok_or_else(|| Refusal::not_a_picture(format!("the source has answered {status}")))
}

fn too_many_redirects() -> Refusal {
    Refusal::of_code(Code::BadRequest, format!("the source redirects more than {MAX_REDIRECTS} times"))
}

fn unreachable_source(url: &Url, why: &dyn std::fmt::Display) -> Refusal {
    let host = url.host_str().unwrap_or_default();
    Refusal::new(StatusCode::BAD_GATEWAY, "source_failed", format!("cannot get the source from {host}: {why}"))
}
