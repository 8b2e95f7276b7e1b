//! Holds a function's reply to its `content-length`, so that no client, cache or stored result takes a truncated reply
//! for complete.

use http::{Response, StatusCode, header::CONTENT_LENGTH};
use http_body::Body as _;
use onrush_invoke::{Body, InvokeError, announced_length};
use onrush_types::Code;

/// The same response, whose body fails unless it has the announced length.
pub(crate) fn check_reply_length(response: Response<Body>, is_head: bool) -> Result<Response<Body>, InvokeError> {
    let status = response.status();
    let has_no_body =
        is_head || status.is_informational() || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    let Some(length) = announced_length(response.headers()).filter(|_| !has_no_body) else { return Ok(response) };
    let (mut head, body) = response.into_parts();
    if length == 0 && body.whole_len().is_none() && !body.is_end_stream() {
        // The head alone would be a complete response, so a longer stream could not fail.
        head.headers.remove(CONTENT_LENGTH);
        return Ok(Response::from_parts(head, body));
    }
    let body = body.expect_length(length, Code::FunctionFailed);
    Ok(Response::from_parts(head, body.map_err(|error| InvokeError::function(error.code, error.message))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(status: u16, body: Body) -> Response<Body> {
        Response::builder().status(status).header("content-length", 9).body(body).unwrap()
    }

    #[tokio::test]
    async fn a_truncated_reply_is_a_failure_of_its_function() {
        assert_eq!(check_reply_length(reply(200, "half".into()), false).unwrap_err().code, Code::FunctionFailed);
        let streamed = check_reply_length(reply(200, Body::stream(Body::from("half"))), false).unwrap();
        assert_eq!(streamed.into_body().collect(9).await.unwrap_err().code, Code::FunctionFailed);
    }

    #[tokio::test]
    async fn a_stream_that_announces_no_bytes_is_sent_whole() {
        let response = Response::builder().header("content-length", 0).body(Body::stream(Body::from("page"))).unwrap();
        let (head, body) = check_reply_length(response, false).unwrap().into_parts();
        assert!(!head.headers.contains_key(CONTENT_LENGTH));
        assert_eq!(body.collect(9).await.unwrap(), "page");
    }

    #[test]
    fn a_reply_without_a_body_may_announce_a_length() {
        for (status, is_head) in [(200, true), (304, false), (204, false), (101, false)] {
            assert!(check_reply_length(reply(status, Body::empty()), is_head).is_ok(), "{status}");
        }
    }
}
