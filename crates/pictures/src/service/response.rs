//! A variant as a response. It has the headers of its source, so that browsers and caches treat both alike.

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{
        ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, LOCATION, VARY,
        X_CONTENT_TYPE_OPTIONS,
    },
    request::Parts,
    uri::Authority,
};
use onrush_invoke::{Body, InvokeError};
use onrush_store_api::{Selection, Validators};
use url::Url;

use super::caching::is_private;
use crate::{error::internal, job::Picture, options::SVG_TYPE, picture_url::local_target};

/// An SVG that is opened as a page gets what it has in an `<img>`: no scripts, no requests, and not the site's origin.
const SVG_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; font-src data:; sandbox";

/// Applies the request's conditions and range.
pub(super) fn variant_response(
    request: &Parts,
    picture: Picture,
    source_headers: HeaderMap,
    varies_by_accept: bool,
) -> Result<Response<Body>, InvokeError> {
    let size = picture.content.len() as u64;
    let selection = Selection::new(request, &Validators::new(&picture.tag, None), size);
    let selection = selection.map_err(|error| InvokeError::refused(error.code(), error.to_string()))?;
    let content = match &selection {
        Selection::Whole => Some(picture.content),
        Selection::Part(range) => Some(picture.content.slice(range.start as usize..range.end as usize)),
        Selection::Failed | Selection::NotModified | Selection::Unsatisfiable => None,
    };

    let mut headers = source_headers;
    let of_content: Vec<_> = headers.keys().filter(|name| describes_content(name)).cloned().collect();
    for name in of_content {
        headers.remove(name);
    }
    if varies_by_accept {
        add_vary_accept(&mut headers)?;
    }
    headers.insert(ETAG, format!("\"{}\"", picture.tag).try_into().map_err(internal)?);
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if picture.media_type == SVG_TYPE {
        // Browsers apply the source's own policies too.
        headers.append(CONTENT_SECURITY_POLICY, HeaderValue::from_static(SVG_POLICY));
    }
    selection.set_content_range(&mut headers, size);
    if let Some(content) = &content {
        headers.insert(CONTENT_TYPE, picture.media_type.try_into().map_err(internal)?);
        headers.insert(CONTENT_LENGTH, content.len().into());
    }

    let mut response =
        Response::new(Body::whole(content.filter(|_| request.method != Method::HEAD).unwrap_or_default()));
    *response.status_mut() = selection.status();
    *response.headers_mut() = headers;
    Ok(response)
}

fn describes_content(name: &HeaderName) -> bool {
    let name = name.as_str();
    let is_policy = name.starts_with("content-security-policy");
    (name.starts_with("content-") && !is_policy)
        || name.starts_with("x-amz-")
        || matches!(name, "last-modified" | "location" | "digest" | "repr-digest" | "server-timing")
}

/// In one field, since some caches read only the first.
fn add_vary_accept(headers: &mut HeaderMap) -> Result<(), InvokeError> {
    let fields: Vec<_> = headers.get_all(VARY).iter().map(HeaderValue::as_bytes).chain([&b"Accept"[..]]).collect();
    let joined = HeaderValue::from_bytes(&fields.join(&b", "[..])).map_err(internal)?;
    headers.insert(VARY, joined);
    Ok(())
}

/// For `onerror=redirect`. `None` for a remote source, and for a private one, whose metadata is not meant to be seen.
pub(super) fn redirect_to_source(source: &Url, authority: &Authority, headers: &HeaderMap) -> Option<Response<Body>> {
    let is_private = is_private(headers);
    let target = local_target(source, authority).filter(|target| !is_private && !target.path().starts_with("//"))?;
    let response =
        Response::builder().status(StatusCode::TEMPORARY_REDIRECT).header(LOCATION, target.to_string().into_bytes());
    response.header(CACHE_CONTROL, "no-store").body(Body::empty()).ok()
}
