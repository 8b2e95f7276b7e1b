//! Errors for browsers: a plain page, or the site's own, in place of JSON.

use std::time::Duration;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Response, StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE},
};
use onrush_invoke::{InvokeError, headers::is_navigation};
use onrush_route_table::RouteEntry;
use onrush_types::InvocationId;
use tokio::time::timeout;

use crate::{
    gateway::{ClusterContext, Gateway},
    reply_body::ReplyBody,
};

/// How long a response waits for a site's own page that is not in memory.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// How errors are shown to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorFormat {
    Json,
    /// For a developer who calls a function by its name.
    PageWithMessage,
    /// For the users of a route. It says nothing about the code or the cluster.
    Page,
}

impl ErrorFormat {
    pub(crate) fn of_request(headers: &HeaderMap) -> Self {
        if is_navigation(headers) { Self::PageWithMessage } else { Self::Json }
    }

    pub(crate) const fn for_route(self) -> Self {
        if matches!(self, Self::Json) { self } else { Self::Page }
    }

    /// Replaces the JSON of an error's response by a page, if the client is a browser.
    pub(crate) fn apply(self, response: &mut Response<ReplyBody>, error: &InvokeError, invocation: InvocationId) {
        let (title, advice) = describe_status(response.status());
        let text = match self {
            Self::Json => return,
            Self::PageWithMessage => escape_html(error.message()),
            Self::Page => advice.to_owned(),
        };
        let status = response.status().as_u16();
        let page = format!(
            include_str!("error_page.html"),
            title = title,
            text = text,
            status = status,
            invocation = invocation
        );
        *response.body_mut() = ReplyBody::complete(page.into());
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
}

/// Replaces the plain page by the file `STATUS.html` or `error.html` of the route's function, if it has one.
pub(crate) async fn use_own_error_page(
    gateway: &Gateway,
    cluster: &ClusterContext,
    route: &RouteEntry,
    response: &mut Response<ReplyBody>,
) {
    let of_status = format!("/{}.html", response.status().as_u16());
    if let Some(page) = read_own_page(gateway, cluster, route, &[&of_status, "/error.html"]).await {
        *response.body_mut() = ReplyBody::complete(page);
    }
}

/// The first of these files that the route's function has.
pub(crate) async fn read_own_page(
    gateway: &Gateway,
    cluster: &ClusterContext,
    route: &RouteEntry,
    paths: &[&str],
) -> Option<Bytes> {
    let reference = route.function_ref(None);
    let function = cluster.catalog.borrow().functions.get(&reference.function).cloned()?;
    let archive = function.resolve(&reference.qualifier, || 0)?.spec.assets?;
    timeout(PAGE_TIMEOUT, gateway.assets.as_ref()?.read_page(archive, paths)).await.ok()?
}

/// A title, and what the user can do.
const fn describe_status(status: StatusCode) -> (&'static str, &'static str) {
    match status.as_u16() {
        401 | 403 => ("No access", "You are not allowed to open this page."),
        404 => ("Page not found", "There is no page at this address."),
        413 => ("Too large", "What you sent is larger than this site accepts."),
        429 => ("Too many requests", "Please wait a moment, and try again."),
        503 => ("This site is very busy", "Please wait a moment, and try again."),
        400..500 => ("Invalid request", "This site cannot answer the request that your browser sent."),
        504 => ("This took too long", "If you sent a form, check whether it has arrived before you send it again."),
        _ => ("Something went wrong", "If you sent a form, check whether it has arrived before you send it again."),
    }
}

fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
