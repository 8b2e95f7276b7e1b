//! The response to a waiting client: a page for browsers, JSON for applications.

use http::{
    HeaderMap, HeaderValue, Response, StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE, REFRESH, RETRY_AFTER},
};
use onrush_invoke::headers::is_navigation;
use serde_json::json;

use crate::AnswerBody;

const PAGE: &[u8] = include_bytes!("page.html");

/// What a waiting client is told.
#[derive(Debug, Clone, Copy)]
pub(super) struct WaitStatus {
    /// `None` before the opening.
    pub(super) position: Option<u64>,
    /// Until the client's turn or, without a position, until the opening.
    pub(super) wait_s: u64,
    pub(super) refresh_s: u64,
    pub(super) jitter_ms: u64,
}

impl WaitStatus {
    /// For JSON. Headers have only whole seconds, but the load times of a page spread its requests.
    pub(super) const fn retry_after_ms(self) -> u64 {
        self.refresh_s * 1_000 - self.jitter_ms
    }

    /// 429 and not 503, which balancers and monitoring would take for a failure.
    pub(super) fn to_response(self, request: &HeaderMap, page: Option<&str>) -> Response<()> {
        let wants_page = is_navigation(request);

        let mut response = Response::new(());
        *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
        response.extensions_mut().insert(if wants_page { self.to_page(page) } else { self.to_json() });
        let headers = response.headers_mut();
        let content_type = if wants_page { "text/html; charset=utf-8" } else { "application/json" };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(RETRY_AFTER, self.refresh_s.into());
        if wants_page {
            headers.insert(REFRESH, self.refresh_s.into());
        }
        response
    }

    fn to_page(self, page: Option<&str>) -> AnswerBody {
        let wait = describe_wait(self.wait_s);
        let (title, status) = match self.position {
            Some(position) => ("You are in the queue", format!("You are number {position}. Expected wait: {wait}.")),
            None => ("Not open yet", format!("Opens in {wait}. Everyone who is here by then gets a random place.")),
        };
        let position = self.position.map_or_else(|| "–".to_owned(), |position| position.to_string());
        let placeholders = vec![
            ("{{title}}", title.to_owned()),
            ("{{status}}", status),
            ("{{position}}", position),
            ("{{wait}}", wait),
        ];
        // At an address with a fragment, the header `Refresh` only scrolls.
        let delay_ms = self.refresh_s * 1_000;
        let script = format!(
            "<script>setTimeout(() => location.href.includes('#') && location.reload(), {delay_ms})</script>\n"
        );
        let body = AnswerBody { page: page.map(str::to_owned), placeholders, script, ..AnswerBody::default() };
        AnswerBody { content: body.fill(PAGE), ..body }
    }

    fn to_json(self) -> AnswerBody {
        let document = json!({
            "code": "waiting",
            "message": "this request is in a waiting room: keep the cookie, and repeat it after retry_after_s",
            "open": self.position.is_some(),
            "position": self.position,
            "wait_s": self.wait_s,
            "retry_after_s": self.retry_after_ms() as f64 / 1_000.0,
        });
        AnswerBody { content: document.to_string().into(), ..AnswerBody::default() }
    }
}

fn describe_wait(seconds: u64) -> String {
    match seconds {
        0..60 => "less than a minute".to_owned(),
        60..90 => "about a minute".to_owned(),
        90..5_400 => format!("about {} minutes", (seconds + 30) / 60),
        5_400..172_800 => format!("about {} hours", (seconds + 1_800) / 3_600),
        _ => format!("about {} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_page_also_reloads_by_script() {
        let body = WaitStatus { position: Some(7), wait_s: 9, refresh_s: 3, jitter_ms: 0 }.to_page(None);
        for page in [body.content.clone(), body.fill(b"{{position}}"), body.fill(b"\xe4")] {
            assert!(page.ends_with(b"location.reload(), 3000)</script>\n"), "{page:?}");
        }
    }
}
