//! Finds and serves the files of all functions on a node.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    HeaderValue, Method, Response, StatusCode,
    header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, LOCATION, UPGRADE},
    request::Parts,
};
use onrush_catalog::{ArtifactError, ArtifactStore, Catalog};
use onrush_invoke::{Body, InvokeError};
use onrush_seams::WallClock;
use onrush_server::SendfileCache;
use onrush_types::{ArtifactRef, Code, FunctionName};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::{
    MAX_FILES, Requester,
    archive_cache::{ArchiveCache, BLOCK_BYTES, CONTENT_CACHE_BYTES},
    file_response::{FileHead, file_head, request_host},
    hashed_name::has_hashed_name,
    lookup::{Lookup, may_be_page},
    metrics::AssetMetrics,
    other_versions,
    path_pattern::{decode_path, encode_path},
    redirect_rules::Redirect,
    site::{Site, SiteFile},
};

/// How long a request waits for the indexes of other versions.
const OTHER_VERSIONS_TIMEOUT: Duration = Duration::from_secs(2);

/// What [`Assets`] uses.
pub struct AssetsDependencies {
    /// Has the archives.
    pub artifacts: Arc<dyn ArtifactStore>,
    /// The local catalog, for the other versions of a function.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Decides how long ago a version was replaced.
    pub clock: Arc<dyn WallClock>,
    /// The name of this node, for replies.
    pub node: Arc<str>,
}

/// The static files of all functions.
pub struct Assets {
    pub(crate) cache: Arc<ArchiveCache>,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    clock: Arc<dyn WallClock>,
    node: Arc<str>,
    metrics: AssetMetrics,
}

/// A request to a version that has files.
#[derive(Debug, Clone, Copy)]
pub struct FileRequest<'r> {
    /// The function.
    pub function: &'r FunctionName,
    /// The version's `assets`.
    pub archive: ArtifactRef,
    /// The sender.
    pub requester: Requester,
    /// The method, the host, the headers, and the query for redirects. Its path is not used.
    pub parts: &'r Parts,
    /// The encoded path within the site.
    pub path: &'r str,
    /// What precedes the site's paths in the client's addresses. `None` if the path was rewritten in another way; then
    /// a file is served under all its names, because its address is unknown.
    pub prefix: Option<&'r str>,
}

/// The encoded paths that also stand for the file that answers a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileNames {
    /// The file's own path and its address.
    pub paths: [String; 2],
    /// Whether the file is served with status 200 in place of a missing one, by a rule or as the single page.
    pub is_substitute: bool,
}

impl Assets {
    /// Its metrics go to the recorder that is installed now.
    pub fn new(deps: AssetsDependencies) -> Arc<Self> {
        let AssetsDependencies { artifacts, catalog, clock, node } = deps;
        let metrics = AssetMetrics::new();
        let cache = ArchiveCache::new(artifacts, CONTENT_CACHE_BYTES, metrics.read_bytes.clone());
        Arc::new(Self { cache, catalog, clock, node, metrics })
    }

    /// The name of the node that serves the files.
    pub const fn node(&self) -> &Arc<str> {
        &self.node
    }

    /// Lets a listener send the content of hot files without a copy.
    pub fn sendfile_cache(&self) -> Arc<SendfileCache> {
        Arc::clone(&self.cache.sendfile)
    }

    /// The parts that an archive lists. They are not read, so that the caller can first check who owns them.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub async fn list_parts(&self, archive: ArtifactRef) -> Result<Vec<ArtifactRef>, ArtifactError> {
        self.cache.list_parts(archive).await
    }

    /// Checks an archive and its parts for a deploy.
    ///
    /// # Errors
    /// The artifact is not a valid archive, or no node has it.
    pub async fn check(&self, archive: ArtifactRef) -> Result<(), ArtifactError> {
        self.cache.site(archive).await.map(drop)
    }

    /// The response to a request; `None` if it is for the function's code.
    ///
    /// # Errors
    /// The archive cannot be read from this node or from another.
    pub async fn respond(&self, request: FileRequest<'_>) -> Result<Option<Response<Body>>, InvokeError> {
        let has_code = request.requester == Requester::ClientOfCode;
        let is_read = matches!(request.parts.method, Method::GET | Method::HEAD);
        let response = if has_code && request.parts.headers.contains_key(UPGRADE) {
            None
        } else if is_read {
            let found = self.find_response(request).await.map_err(unreadable)?;
            found.or_else(|| (!has_code).then(|| plain_response(StatusCode::NOT_FOUND)))
        } else {
            self.redirect_write(request).await.or_else(|| (!has_code).then(method_not_allowed))
        };
        Ok(response.inspect(|response| self.metrics.count_response(response.status())))
    }

    /// The content of the file with exactly this path, also of a private one.
    ///
    /// # Errors
    /// The archive cannot be read.
    pub async fn open_file(&self, archive: ArtifactRef, path: &str) -> Result<Option<Body>, InvokeError> {
        let site = self.cache.site(archive).await.map_err(unreadable)?;
        let Some(file) = site.file(path) else { return Ok(None) };
        let content = file.plain.extent;
        self.cache.body(file.archive, content, 0..content.size).await.map(Some).map_err(unreadable)
    }

    /// The response of [`Self::respond`] to a `GET`, if that is a file at its own address, in one block that is in
    /// memory.
    pub fn respond_from_memory(&self, request: FileRequest<'_>) -> Option<Response<Bytes>> {
        let site = self.cache.loaded_site(request.archive)?;
        let path = decode_path(request.path)?;
        if request.requester == Requester::ClientOfCode && site.is_function_first(&path) {
            return None;
        }
        let Lookup::File(file) = site.look_up(&path) else { return None };
        let FileHead { response, archive, content, range } =
            file_head(&site, file, StatusCode::OK, &path, request.parts);
        let body = self.cache.loaded_range(archive, content, range)?;
        self.metrics.count_response(response.status());
        Some(response.map(|()| body))
    }

    /// The redirect for a method other than `GET` and `HEAD`. With code, only a rule that keeps the method applies.
    async fn redirect_write(&self, request: FileRequest<'_>) -> Option<Response<Body>> {
        let site = self.cache.site(request.archive).await.ok()?;
        let path = decode_path(request.path)?;
        let rule = site.redirects.find(&path).filter(|rule| rule.status != StatusCode::OK)?;
        let keeps_method = matches!(rule.status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
        let applies = request.requester != Requester::ClientOfCode || (keeps_method && !site.is_function_first(&path));
        applies.then(|| redirect(&site, &rule, &path, request))
    }

    async fn find_response(&self, request: FileRequest<'_>) -> Result<Option<Response<Body>>, ArtifactError> {
        let site = self.cache.site(request.archive).await?;
        let Some(path) = decode_path(request.path) else { return Ok(None) };
        if request.requester == Requester::ClientOfCode && site.is_function_first(&path) {
            return Ok(None);
        }

        let (file, status) = match site.look_up(&path) {
            Lookup::Redirect(rule) => return Ok(Some(redirect(&site, &rule, &path, request))),
            Lookup::Moved(file, address) if !serves_any_name(request, file, &path) => {
                let rule = Redirect { url: address.into(), status: StatusCode::TEMPORARY_REDIRECT };
                return Ok(Some(redirect(&site, &rule, &path, request)));
            }
            Lookup::File(file) | Lookup::Moved(file, _) => (file, StatusCode::OK),
            found => {
                if has_hashed_name(&path)
                    && !site.ignored.ignores(&path)
                    && let Some(response) = Box::pin(self.search_other_versions(request, &site, &path)).await?
                {
                    return Ok(Some(response));
                }
                let Some(substitute) = find_substitute(&site, &found, &path, request) else { return Ok(None) };
                substitute
            }
        };
        self.complete(file_head(&site, file, status, &path, request.parts)).await.map(Some)
    }

    async fn complete(&self, head: FileHead) -> Result<Response<Body>, ArtifactError> {
        let body = self.cache.body(head.archive, head.content, head.range).await?;
        Ok(head.response.map(|()| body))
    }

    /// A page that another version has served may ask for a file that only that version has.
    async fn search_other_versions(
        &self,
        request: FileRequest<'_>,
        own_site: &Site,
        path: &str,
    ) -> Result<Option<Response<Body>>, ArtifactError> {
        let catalog = Arc::clone(&self.catalog.borrow());
        let archives =
            other_versions::list_archives(&catalog, request.function, request.archive, path, self.clock.now_ms());
        let is_checked_by_code = request.requester == Requester::Function && own_site.is_function_first(path);

        let deadline = Instant::now() + OTHER_VERSIONS_TIMEOUT;
        let mut searched_files = 0;
        for archive in archives {
            // An archive that is lost, or not downloaded yet, does not fail the requests of the current one.
            let Ok(Ok(site)) = timeout_at(deadline, self.cache.site(archive)).await else { continue };
            let is_protected = site.is_function_first(path) && !is_checked_by_code;
            if let Some(file) = site.file(path).filter(|_| !is_protected) {
                self.metrics.files_of_other_versions.increment(1);
                let head = file_head(&site, file, StatusCode::OK, path, request.parts);
                return self.complete(head).await.map(Some);
            }
            // More indexes would evict each other from the cache, and be read again for each request.
            searched_files += site.file_count();
            if searched_files >= MAX_FILES {
                break;
            }
        }
        Ok(None)
    }

    /// The other names of the file that answers a request, so that their guards can apply.
    ///
    /// # Errors
    /// As [`Self::respond`].
    pub async fn file_names(&self, request: FileRequest<'_>) -> Result<Option<FileNames>, InvokeError> {
        let site = self.cache.site(request.archive).await.map_err(unreadable)?;
        let Some(path) = decode_path(request.path) else { return Ok(None) };
        let is_read = matches!(request.parts.method, Method::GET | Method::HEAD);
        let (file, is_substitute) = match site.look_up(&path) {
            // Also for `function-first`, because the function may pass the request on to its files.
            Lookup::File(file) | Lookup::Moved(file, _) if is_read => (file, false),
            Lookup::Redirect(_) => return Ok(None),
            _ if !is_read || site.is_function_first(&path) => return Ok(None),
            found => match find_substitute(&site, &found, &path, request) {
                Some((file, status)) => (file, status == StatusCode::OK),
                None => return Ok(None),
            },
        };
        let paths = [encode_path(&file.path).into_owned(), encode_path(&site.address_of(file)).into_owned()];
        Ok(Some(FileNames { paths, is_substitute }))
    }

    /// The content of the first of these pages that a site has. Pages of more than 1 MiB do not count.
    pub async fn read_page(&self, archive: ArtifactRef, paths: &[&str]) -> Option<Bytes> {
        let site = self.cache.site(archive).await.ok()?;
        let file = paths.iter().find_map(|path| site.find_file(path))?;
        let extent = file.plain.extent;
        if !(1..=BLOCK_BYTES).contains(&extent.size) {
            return None;
        }
        self.cache.body(file.archive, extent, 0..extent.size).await.ok()?.collect(usize::MAX).await.ok()
    }
}

/// The file that stands in for a missing one, with its status.
fn find_substitute<'s>(
    site: &'s Site,
    found: &Lookup<'s>,
    path: &str,
    request: FileRequest<'_>,
) -> Option<(&'s SiteFile, StatusCode)> {
    let headers = &request.parts.headers;
    match found {
        Lookup::Rewritten(file) if !file.path.ends_with(".html") || may_be_page(path, headers) => {
            Some((file, StatusCode::OK))
        }
        _ => site.find_fallback(path, request.requester, headers),
    }
}

/// Whether a file is served under a name that is not its address, instead of a redirect.
fn serves_any_name(request: FileRequest<'_>, file: &SiteFile, path: &str) -> bool {
    request.prefix.is_none() || (request.requester == Requester::Function && file.path == path)
}

/// Keeps the request's query, unless the destination has its own.
fn redirect(site: &Site, rule: &Redirect<'_>, path: &str, request: FileRequest<'_>) -> Response<Body> {
    let prefix = request.prefix.filter(|_| rule.url.starts_with('/')).unwrap_or_default();
    let (address, fragment) = rule.url.split_at(rule.url.find('#').unwrap_or(rule.url.len()));
    let location = match request.parts.uri.query() {
        Some(query) if !address.contains('?') => format!("{prefix}{address}?{query}{fragment}"),
        _ => format!("{prefix}{address}{fragment}"),
    };

    let Ok(location) = HeaderValue::from_bytes(location.as_bytes()) else {
        return plain_response(StatusCode::BAD_REQUEST);
    };
    let mut response = Response::new(Body::empty());
    *response.status_mut() = rule.status;
    site.headers.apply(request_host(request.parts), path, path, response.headers_mut());
    // The lifetime that a rule gives to files would keep a redirect in browsers after its rule is gone.
    response.headers_mut().remove(CACHE_CONTROL);
    response.headers_mut().insert(LOCATION, location);
    response
}

fn method_not_allowed() -> Response<Body> {
    let mut response = plain_response(StatusCode::METHOD_NOT_ALLOWED);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
    response
}

fn plain_response(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(Body::from(status.canonical_reason().unwrap_or_default()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

fn unreadable(error: ArtifactError) -> InvokeError {
    let is_missing = matches!(error, ArtifactError::Missing(_));
    let remedy = if is_missing { "; if no node is down, deploy the same files again" } else { "" };
    InvokeError::refused(Code::Unavailable, format!("this node cannot read the function's files: {error}{remedy}"))
}
