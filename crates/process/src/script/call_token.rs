//! Names a call, in a header that the engine returns with each of its requests.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_invoke::{CallStart, Deadline, ParentCall};
use onrush_runtime::CallStopped;
use onrush_types::InvocationId;
use tokio::time::Instant;

use crate::pool::{RequestOwner, RunningCalls};

/// `ID KEY START DEPTH`. The engine reads only the id.
pub(super) const CALL: HeaderName = HeaderName::from_static("x-onrush-call");

/// Writes and reads the tokens of a version.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CallTokens {
    /// Times are nanoseconds since then.
    epoch: Instant,
    /// The function's own.
    timeout: Duration,
}

impl CallTokens {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { epoch: Instant::now(), timeout }
    }

    /// The token of the call that has this key among the [`RunningCalls`] of its process.
    pub(super) fn issue(self, id: InvocationId, key: usize, started: Instant, depth: u32) -> HeaderValue {
        let start = (started - self.epoch).as_nanos();
        HeaderValue::try_from(format!("{id} {key} {start} {depth}")).expect("an id and numbers are ASCII")
    }

    /// Removes the token from a request of the engine, and finds its call. The top level of a script and intervals have
    /// no token. A timer that has outlived its call gets a new deadline.
    pub(crate) fn redeem(self, headers: &mut HeaderMap, calls: &RunningCalls) -> Result<RequestOwner, CallStopped> {
        let token = headers.remove(CALL).and_then(|token| self.parse(token.to_str().ok()?));
        let Some((key, started, depth)) = token else {
            return Ok(RequestOwner { parent: ParentCall::default(), life: None });
        };
        Ok(calls.find(key, started)?.unwrap_or_else(|| {
            let deadline = Some(Deadline::after(self.timeout));
            let started = Some(CallStart::Exact(started));
            RequestOwner { parent: ParentCall { depth, deadline, started, ..ParentCall::default() }, life: None }
        }))
    }

    fn parse(self, token: &str) -> Option<(usize, Instant, u32)> {
        let mut parts = token.split(' ').skip(1);
        let key = parts.next()?.parse().ok()?;
        let started = self.epoch.checked_add(Duration::from_nanos(parts.next()?.parse().ok()?))?;
        Some((key, started, parts.next()?.parse().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use onrush_runtime::CallLife;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn a_request_has_the_deadline_of_its_call_or_a_new_one_or_is_refused() {
        let tokens = CallTokens::new(TIMEOUT);
        let calls = RunningCalls::default();
        let started = Instant::now();
        let parent = ParentCall { depth: 7, ..ParentCall::new(&HeaderMap::new(), Deadline::after(TIMEOUT)) };
        let key = calls.insert(parent.clone(), Some(CallLife::new()));
        let token = tokens.issue(InvocationId::new(), key, started, parent.depth);
        let redeem = |token: &HeaderValue| {
            let mut headers = HeaderMap::from_iter([(CALL, token.clone())]);
            let owner = tokens.redeem(&mut headers, &calls);
            assert!(headers.is_empty());
            owner.map(|owner| owner.parent)
        };
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(redeem(&token), Ok(parent.clone()));

        calls.remove(key);
        assert_eq!(calls.insert(ParentCall::new(&HeaderMap::new(), Deadline::after(TIMEOUT)), None), key);
        assert_eq!(redeem(&token), Ok(ParentCall { deadline: Some(Deadline::after(TIMEOUT)), ..parent }));

        calls.remember_stopped(started);
        assert_eq!(redeem(&token), Err(CallStopped));
        assert_eq!(redeem(&HeaderValue::from_static("a 1 x")), Ok(ParentCall::default()));
    }
}
