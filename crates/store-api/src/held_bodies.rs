//! Large bodies that stay on the node until a script reads them. Scripts mostly return a file or an object unread, and
//! its bytes then never pass through their engine. The other side is `runtime/env/download.js` in `crates/js/library`.
//!
//! | message | |
//! |---|---|
//! | a request with `x-onrush-hold` | its response has `x-onrush-held: ID LENGTH` in place of a large body |
//! | | or `x-onrush-held: none`, if the body was dropped; the request must be repeated without the header |
//! | `GET bodies/ID`, `DELETE bodies/ID` | reads the body, or drops it |
//! | a call's reply with `x-onrush-held: ID` | gets the body |

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, header::CONTENT_LENGTH};
use http_body::Body as _;
use onrush_invoke::{Body, Deadline, announced_length};
use onrush_kv::StoreError;
use onrush_types::Code;
use ring::rand::{SystemRandom, generate};

use crate::error::error_response;

const HOLD: HeaderName = HeaderName::from_static("x-onrush-hold");
const HELD: HeaderName = HeaderName::from_static("x-onrush-held");
const PATH: &str = "/v1/bodies/";

/// Up to here, copying a body costs less than a second request for it.
const MAX_SENT_BYTES: u64 = 32 << 10;

/// Each may have an open file or connection.
const MAX_BODIES: usize = 256;

/// The bodies of one call, or of one process. Ids are random, because a script may pass on a stranger's headers.
#[derive(Default)]
pub struct HeldBodies(Mutex<HashMap<u128, HeldBody>>);

struct HeldBody {
    body: Body,
    length: u64,
    expiry: Option<Deadline>,
}

impl HeldBodies {
    /// Removes the header with which a request asks for [`Self::hold`].
    pub fn is_wanted(headers: &mut HeaderMap) -> bool {
        headers.remove(HOLD).is_some()
    }

    /// Takes the body of a response, unless it is small. After `expiry`, the next body replaces it.
    pub fn hold(&self, response: &mut Response<Body>, expiry: Option<Deadline>) {
        let length = response.body().size_hint().exact().or_else(|| announced_length(response.headers()));
        if length.is_some_and(|length| length <= MAX_SENT_BYTES) {
            return;
        }
        let body = std::mem::take(response.body_mut());
        let ticket = length.and_then(|length| self.insert(HeldBody { body, length, expiry }));
        response.headers_mut().remove(CONTENT_LENGTH);
        response.headers_mut().insert(HELD, ticket.unwrap_or(HeaderValue::from_static("none")));
    }

    /// `None` if the request is not for a held body.
    pub fn answer<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        let id = request.uri().path().strip_prefix(PATH)?;
        Some(match self.remove(id) {
            Ok(held) if request.method() == Method::GET => Response::new(held.body),
            Ok(_) => Response::new(Body::empty()),
            Err(error) => error_response(&error),
        })
    }

    /// The body that the head of a reply names, if it names one. The head gets its length.
    ///
    /// # Errors
    /// There is no such body.
    pub fn take_for_reply(&self, headers: &mut HeaderMap) -> Result<Option<Body>, StoreError> {
        let Some(id) = headers.remove(HELD) else { return Ok(None) };
        let held = self.remove(id.to_str().unwrap_or_default())?;
        headers.insert(CONTENT_LENGTH, held.length.into());
        Ok(Some(held.body))
    }

    fn insert(&self, held: HeldBody) -> Option<HeaderValue> {
        let id = u128::from_ne_bytes(generate(&SystemRandom::new()).ok()?.expose());
        let ticket = HeaderValue::try_from(format!("{id:x} {}", held.length)).ok()?;
        let mut bodies = self.lock();
        bodies.retain(|_, other| !other.expiry.is_some_and(Deadline::has_passed));
        if bodies.len() >= MAX_BODIES {
            return None;
        }
        bodies.insert(id, held);
        Some(ticket)
    }

    fn remove(&self, id: &str) -> Result<HeldBody, StoreError> {
        let held = u128::from_str_radix(id, 16).ok().and_then(|id| self.lock().remove(&id));
        held.ok_or_else(|| StoreError::new(Code::NotFound, "the body was already used, or its call has ended"))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u128, HeldBody>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::StatusCode;

    use super::*;

    const LARGE: usize = MAX_SENT_BYTES as usize + 1;

    /// The first word of the ticket.
    fn hold(bodies: &HeldBodies, bytes: usize, expiry: Option<Deadline>) -> Option<String> {
        let mut response = Response::new(Body::whole(vec![7; bytes]));
        bodies.hold(&mut response, expiry);
        let ticket = response.headers().get(HELD).map(|ticket| ticket.to_str().unwrap());
        assert_eq!(response.body().whole_len(), Some(if ticket.is_some() { 0 } else { bytes }));
        ticket.map(|ticket| ticket.split(' ').next().unwrap().to_owned())
    }

    fn request(bodies: &HeldBodies, method: Method, id: &str) -> Response<Body> {
        bodies.answer(&Request::builder().method(method).uri(format!("{PATH}{id}")).body(()).unwrap()).unwrap()
    }

    #[test]
    fn a_large_body_is_read_dropped_or_passed_on_once() {
        let bodies = HeldBodies::default();
        assert_eq!(hold(&bodies, LARGE - 1, None), None);
        let [read, dropped, passed] = [(); 3].map(|()| hold(&bodies, LARGE, None).unwrap());
        let reply = |id: &str| HeaderMap::from_iter([(HELD, id.parse().unwrap()), (CONTENT_LENGTH, 0.into())]);

        assert_eq!(request(&bodies, Method::GET, &read).body().whole_len(), Some(LARGE));
        assert_eq!(request(&bodies, Method::DELETE, &dropped).body().whole_len(), Some(0));
        assert!(HeldBodies::default().take_for_reply(&mut reply(&passed)).is_err());
        let mut headers = reply(&passed);
        assert_eq!(bodies.take_for_reply(&mut headers).unwrap().unwrap().whole_len(), Some(LARGE));
        assert_eq!(headers, HeaderMap::from_iter([(CONTENT_LENGTH, LARGE.into())]));

        for id in [read, dropped, passed] {
            assert_eq!(request(&bodies, Method::GET, &id).status(), StatusCode::NOT_FOUND);
            assert!(bodies.take_for_reply(&mut reply(&id)).is_err());
        }
    }

    #[test]
    fn only_bodies_that_have_not_expired_count_towards_the_limit() {
        let bodies = HeldBodies::default();
        for expiry in [Some(Deadline::after(Duration::ZERO)), None] {
            for _ in 0..MAX_BODIES {
                assert_ne!(hold(&bodies, LARGE, expiry).unwrap(), "none");
            }
        }
        assert_eq!(hold(&bodies, LARGE, None).unwrap(), "none");
    }
}
