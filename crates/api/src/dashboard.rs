//! The files of the dashboard, under `/ui/`. They contain no data, so they need no token: the page gets everything
//! from the REST API, with the token of its user.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::{
    Router,
    response::{IntoResponse as _, Redirect, Response},
    routing,
};
use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use http::{HeaderMap, StatusCode, header};
use onrush_assets::{accepts_encoding, compress_brotli};
use onrush_invoke::entity_tags::is_known_to_client;
use tower_http::compression::CompressionLayer;

/// Only the page's own files and API. Trusted Types make the browser refuse any string as HTML.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src 'self' blob:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

/// A file of the crate's folder `dashboard`.
struct StaticFile {
    name: &'static str,
    text: &'static str,
}

/// A file's content with brotli. Its encoder needs megabytes of memory and clients need no token, so it runs once, for
/// the first request, even if that is cancelled.
type BrotliContent = Shared<BoxFuture<'static, Option<Bytes>>>;

macro_rules! static_files {
    ($($name:literal,)*) => {
        &[$(StaticFile { name: $name, text: include_str!(concat!("../dashboard/", $name)) }),*]
    };
}

const FILES: &[StaticFile] = static_files![
    "index.html",
    "style.css",
    "icon.svg",
    "actions.js",
    "api.js",
    "app.js",
    "chart.js",
    "dom.js",
    "failures.js",
    "format.js",
    "health.js",
    "live.js",
    "period.js",
    "reply.js",
    "sha256.js",
    "stream.js",
    "theme.js",
    "usage.js",
    "versions.js",
    "widgets.js",
    "pages/apps.js",
    "pages/call.js",
    "pages/deploy.js",
    "pages/function.js",
    "pages/functions.js",
    "pages/log-lines.js",
    "pages/logs.js",
    "pages/nodes.js",
    "pages/overview.js",
    "pages/queues.js",
    "pages/requests.js",
    "pages/routes.js",
    "pages/samples.js",
    "pages/sign-in.js",
    "pages/stores.js",
    "pages/triggers.js",
    "pages/try.js",
    "pages/usage.js",
    "pages/workflows.js",
];

/// The routes of all files.
pub(crate) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    // Relative, so that it keeps the prefix of a proxy.
    let mut router = Router::<S>::new().route("/ui", routing::get(|| async { Redirect::temporary("ui/") }));
    for file in FILES {
        let brotli = file.compress().boxed().shared();
        let handler = move |headers: HeaderMap| file.respond(headers, brotli);
        router = router.route(&format!("/ui/{}", file.relative_url()), routing::get(handler));
    }
    // Browsers accept brotli only over HTTPS and from localhost. Elsewhere they get gzip, which is cheap per response.
    router.route_layer(CompressionLayer::new().no_br().no_zstd())
}

/// Whether a path is one of the routes.
pub(crate) fn owns_path(path: &str) -> bool {
    let is_file = |url: &str| FILES.iter().any(|file| file.relative_url() == url);
    path == "/ui" || path.strip_prefix("/ui/").is_some_and(is_file)
}

impl StaticFile {
    fn relative_url(&self) -> &'static str {
        if self.name == "index.html" { "" } else { self.name }
    }

    fn content_type(&self) -> &'static str {
        match self.name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/javascript; charset=utf-8",
        }
    }

    /// The entity tag with its quotes.
    fn tag(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.text.hash(&mut hasher);
        format!("\"{:016x}\"", hasher.finish())
    }

    /// The text without its JSDoc comments, which only the type checker needs. Line numbers stay the same.
    fn content(&self) -> String {
        let mut content = String::with_capacity(self.text.len());
        let mut rest = self.text;
        while let Some((code, after)) = rest.split_once("/**")
            && let Some((comment, after)) = after.split_once("*/")
        {
            content.push_str(code);
            content.extend(comment.matches('\n'));
            rest = after;
        }
        content + rest
    }

    async fn compress(&'static self) -> Option<Bytes> {
        let compressed = tokio::task::spawn_blocking(move || compress_brotli(self.content().as_bytes())).await;
        Some(compressed.ok()?.ok()?.into())
    }

    async fn respond(&self, request: HeaderMap, brotli: BrotliContent) -> Response {
        let tag = self.tag();
        let is_unchanged = is_known_to_client(&request, Some(&tag));
        // Weak, because the compressed forms have the same tag.
        let etag = format!("W/{tag}");
        let headers = [
            (header::CONTENT_TYPE, self.content_type()),
            (header::ETAG, etag.as_str()),
            // Browsers revalidate, so that they do not mix the modules of two builds after an upgrade.
            (header::CACHE_CONTROL, "no-cache"),
            (header::VARY, "accept-encoding"),
            (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // With `no-referrer`, some browsers send `Origin: null`, and the API would refuse changes.
            (header::REFERRER_POLICY, "same-origin"),
        ];
        if is_unchanged {
            return (StatusCode::NOT_MODIFIED, headers, ()).into_response();
        }
        if accepts_encoding(&request, "br")
            && let Some(content) = brotli.await
        {
            return (headers, [(header::CONTENT_ENCODING, "br")], content).into_response();
        }
        (headers, self.content()).into_response()
    }
}

#[cfg(test)]
mod tests;
