//! The response with a file: its encoding, conditions and range. Pure.

use std::ops::Range;

use http::{
    HeaderMap, HeaderValue, Method, Response, StatusCode,
    header::{
        ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, HOST,
        IF_MATCH, IF_NONE_MATCH, RANGE, VARY, X_CONTENT_TYPE_OPTIONS,
    },
    request::Parts,
};
use onrush_store_api::{Selection, Validators};
use onrush_types::ArtifactRef;

use crate::{
    archive::Extent,
    site::{Representation, Site, SiteFile},
};

/// Browsers keep a file, and ask whether it has changed before they use it. So a deploy or a rollback reaches them.
const REVALIDATE: HeaderValue = HeaderValue::from_static("public, max-age=0, must-revalidate");

/// Capacity for the headers of a file and those that the gateway adds.
const USUAL_HEADERS: usize = 12;

/// A response whose body is still to be read.
#[derive(Debug)]
pub(crate) struct FileHead {
    pub(crate) response: Response<()>,
    /// Has `content`.
    pub(crate) archive: ArtifactRef,
    pub(crate) content: Extent,
    /// The part of `content` that is sent; empty for none.
    pub(crate) range: Range<u64>,
}

/// `path` is the decoded path of the request. Only responses with status 200 have conditions and ranges.
pub(crate) fn file_head(site: &Site, file: &SiteFile, status: StatusCode, path: &str, request: &Parts) -> FileHead {
    let mut headers = HeaderMap::with_capacity(USUAL_HEADERS);
    headers.insert(CONTENT_TYPE, file.content_type.clone());
    headers.insert(CACHE_CONTROL, REVALIDATE);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if !site.headers.is_empty() {
        site.headers.apply(request_host(request), path, &file.path, &mut headers);
    }

    let has_range = request.headers.contains_key(RANGE);
    let Representation { extent, etag } = choose_encoding(file, &request.headers, has_range, &mut headers);
    let mut selection = Selection::Whole;
    if status == StatusCode::OK {
        selection = select(request, etag, extent.size, has_range);
        headers.insert(ETAG, etag.clone());
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    }

    selection.set_content_range(&mut headers, extent.size);
    let (status, range) = match &selection {
        Selection::Whole => (status, 0..extent.size),
        Selection::Part(part) => (selection.status(), part.clone()),
        Selection::NotModified | Selection::Failed | Selection::Unsatisfiable => (selection.status(), 0..0),
    };
    if range.is_empty() {
        headers.remove(CONTENT_ENCODING);
    }
    if status != StatusCode::NOT_MODIFIED {
        headers.insert(CONTENT_LENGTH, (range.end - range.start).into());
    }
    if status.is_client_error() {
        // `_headers` may allow caches to keep a path's file for a year, but not its absence.
        headers.insert(CACHE_CONTROL, REVALIDATE);
    }

    let mut response = Response::new(());
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    let range = if request.method == Method::HEAD { 0..0 } else { range };
    FileHead { response, archive: file.archive, content: *extent, range }
}

fn select(request: &Parts, etag: &HeaderValue, size: u64, has_range: bool) -> Selection {
    if !has_range && !request.headers.contains_key(IF_MATCH) {
        match request.headers.get(IF_NONE_MATCH) {
            None => return Selection::Whole,
            Some(known) if known == etag => return Selection::NotModified,
            Some(_) => {}
        }
    }
    let validators = Validators::new(etag.to_str().unwrap_or_default().trim_matches('"'), None);
    Selection::new(request, &validators, size).unwrap_or(Selection::Failed)
}

/// The smallest form of a file that the client accepts. Ranges refer to the plain file.
fn choose_encoding<'f>(
    file: &'f SiteFile,
    request: &HeaderMap,
    has_range: bool,
    response: &mut HeaderMap,
) -> &'f Representation {
    if (file.brotli.is_none() && file.gzip.is_none()) || response.contains_key(CONTENT_ENCODING) {
        return &file.plain;
    }
    response.append(VARY, HeaderValue::from_static("accept-encoding"));
    for (name, representation) in [("br", &file.brotli), ("gzip", &file.gzip)] {
        if let Some(representation) = representation
            && !has_range
            && accepts_encoding(request, name)
        {
            response.insert(CONTENT_ENCODING, HeaderValue::from_static(name));
            return representation;
        }
    }
    &file.plain
}

/// RFC 9110, section 12.5.3. A client's preferences among the encodings that it accepts are not compared.
pub fn accepts_encoding(request: &HeaderMap, wanted: &str) -> bool {
    let mut accepts_any = false;
    let values = request.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    for entry in values.flat_map(|value| value.split(',')) {
        let (name, weight) = entry.split_once(';').unwrap_or((entry, ""));
        let weight = weight.split_once('=').and_then(|(_, number)| number.trim().parse::<f32>().ok());
        let is_accepted = weight.is_none_or(|weight| weight > 0.0);
        if name.trim().eq_ignore_ascii_case(wanted) {
            return is_accepted;
        }
        accepts_any |= name.trim() == "*" && is_accepted;
    }
    accepts_any
}

/// Without its port.
pub(crate) fn request_host(request: &Parts) -> &str {
    let header = || request.headers.get(HOST)?.to_str().ok()?.split(':').next();
    request.uri.host().or_else(header).unwrap_or_default()
}
