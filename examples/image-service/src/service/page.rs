//! The files of the page, which are compiled into the component.

use super::{PREFIX, reply::Reply};

/// The page loads nothing from other hosts, and runs no inline scripts.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'";

/// The reply to `GET` of a path below [`PREFIX`].
pub fn find(path: &str) -> Option<Reply> {
    let (media_type, text) = match path {
        // The page's relative URLs need the slash.
        "" => return Some(Reply::new(308, "text/plain", String::new()).with_header("location", &format!("{PREFIX}/"))),
        "/" => ("text/html", include_str!("../../page/index.html")),
        "/page/style.css" => ("text/css", include_str!("../../page/style.css")),
        "/page/app.js" => ("text/javascript", include_str!("../../page/app.js")),
        "/page/api.js" => ("text/javascript", include_str!("../../page/api.js")),
        "/page/icon.svg" => ("image/svg+xml", include_str!("../../page/icon.svg")),
        _ => return None,
    };
    let reply = Reply::new(200, &format!("{media_type}; charset=utf-8"), text.to_owned());
    Some(reply.with_header("content-security-policy", POLICY).with_header("cache-control", "public, max-age=60"))
}
