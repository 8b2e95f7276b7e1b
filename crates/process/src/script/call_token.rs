//! What a call passes on to the work that it starts, as a header that the engine returns with each of its requests. The
//! node keeps nothing, because that work may outlast the response.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_invoke::{CallStart, Deadline, ParentCall, headers::depth::DEPTH};
use onrush_types::InvocationId;
use tokio::time::Instant;

/// `ID DEPTH START DEADLINE [TRACE]`. The engine reads only the id.
const CALL: HeaderName = HeaderName::from_static("x-onrush-call");

const TRACE: HeaderName = HeaderName::from_static("traceparent");

/// Writes and reads the tokens of a version.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CallTokens {
    /// Times are nanoseconds since then.
    epoch: Instant,
}

impl CallTokens {
    pub(super) fn new() -> Self {
        Self { epoch: Instant::now() }
    }

    /// Adds the token to the headers of a call that starts now.
    pub(crate) fn issue(self, id: InvocationId, deadline: Deadline, headers: &mut HeaderMap) {
        let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        let depth = text(DEPTH).and_then(|depth| depth.parse::<u32>().ok()).unwrap_or_default();
        let trace = text(TRACE).unwrap_or_default();
        let [start, end] = [Instant::now(), deadline.instant()].map(|time| (time - self.epoch).as_nanos());
        if let Ok(token) = HeaderValue::try_from(format!("{id} {depth} {start} {end} {trace}").trim_end()) {
            headers.insert(CALL, token);
        }
    }

    /// Removes the token from a request of the engine. The top level of a script has none.
    pub(crate) fn redeem(self, headers: &mut HeaderMap) -> ParentCall {
        headers.remove(CALL).and_then(|token| self.parse(token.to_str().ok()?)).unwrap_or_default()
    }

    fn parse(self, token: &str) -> Option<ParentCall> {
        let mut parts = token.splitn(5, ' ').skip(1);
        let depth = parts.next()?.parse().ok()?;
        let mut next_time = || self.epoch.checked_add(Duration::from_nanos(parts.next()?.parse().ok()?));
        let (start, end) = (next_time()?, next_time()?);
        let trace = parts.next().and_then(|trace| HeaderValue::from_str(trace).ok());
        Some(ParentCall {
            depth,
            deadline: Some(Deadline::at(end)),
            trace,
            started: Some(CallStart::Exact(start)),
            is_in_attempt: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_token_gives_the_call_that_got_it() {
        let tokens = CallTokens::new();
        tokio::time::advance(Duration::from_secs(3)).await;
        let deadline = Deadline::after(Duration::from_secs(5));
        let traced = [(DEPTH, HeaderValue::from(7)), (TRACE, HeaderValue::from_static("00-a b"))];
        for mut headers in [HeaderMap::new(), HeaderMap::from_iter(traced)] {
            let expected = ParentCall::new(&headers, deadline);
            tokens.issue(InvocationId::new(), deadline, &mut headers);
            assert_eq!(tokens.redeem(&mut headers), expected);
            assert!(!headers.contains_key(CALL));
        }
        let mut invalid = HeaderMap::from_iter([(CALL, HeaderValue::from_static("a 1 x"))]);
        assert_eq!(tokens.redeem(&mut invalid), ParentCall::default());
    }
}
