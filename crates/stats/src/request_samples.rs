//! A sample of the requests on routes, from their responses until the next second's evaluation.
//!
//! The first requests of a second are all taken, and later ones ever more rarely, each with the inverse of its
//! probability as its weight (Horvitz-Thompson). So quiet routes have exact numbers, and the work grows only with the
//! logarithm of the load. The lock is taken for a few thousand requests per second at most.

use std::{
    net::IpAddr,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

use crate::{
    RouteCounter, TopKind,
    redaction::{examined_part, limit_text, push_printable, redact_path, referrer_host},
};

/// Requests per second of one route and status class that are all offered.
const EXACT_PER_ROUTE: u32 = 128;

/// Offers per second of all routes that are all taken.
const EXACT_IN_TOTAL: u32 = 1_024;

/// Reached only if the samples are not evaluated.
const MAX_SAMPLES: usize = 16_384;

const MAX_METHOD_BYTES: usize = 16;
const MAX_EXCEPTION_BYTES: usize = 80;

/// A request on a route, when the head of its response is ready or its client has left.
#[derive(Debug, Clone, Copy)]
pub struct RouteRequest<'a> {
    /// The client's address, as far as trusted proxies report it.
    pub client: IpAddr,
    /// As the client has sent it.
    pub method: &'a str,
    /// As the client has sent it. It is redacted before it is kept.
    pub path: &'a str,
    /// The header `Referer`, or empty.
    pub referrer: &'a [u8],
    /// `None` if the client has left.
    pub status: Option<u16>,
    /// The error code, unless the function has chosen the response.
    pub code: Option<&'static str>,
    /// The class and the place of an uncaught exception, or empty.
    pub exception: &'a str,
    /// A random number, which decides whether the request is sampled.
    pub chance: u64,
}

#[derive(Default)]
pub(crate) struct RequestSampler {
    offers: AtomicU32,
    batch: Mutex<SampleBatch>,
}

/// The texts of all samples share one buffer, so that a request allocates nothing.
#[derive(Default)]
pub(crate) struct SampleBatch {
    pub(crate) samples: Vec<RequestSample>,
    text: String,
}

pub(crate) struct RequestSample {
    pub(crate) counter: Arc<RouteCounter>,
    /// The number of requests that it stands for.
    pub(crate) weight: u64,
    client: IpAddr,
    status: Option<u16>,
    code: Option<&'static str>,
    method: Range<usize>,
    path: Range<usize>,
    referrer: Range<usize>,
    exception: Range<usize>,
}

impl RequestSampler {
    /// `position` is the number of earlier requests in this second with the same route and status class.
    pub(crate) fn offer(&self, counter: &Arc<RouteCounter>, position: u32, request: &RouteRequest<'_>) {
        let route_stride = position / EXACT_PER_ROUTE + 1;
        if !(request.chance as u32).is_multiple_of(route_stride) {
            return;
        }
        let total_stride = self.offers.fetch_add(1, Relaxed) / EXACT_IN_TOTAL + 1;
        if !((request.chance >> 32) as u32).is_multiple_of(total_stride) {
            return;
        }

        let RouteRequest { client, method, status, code, exception, .. } = *request;
        let path = examined_part(request.path);
        let referrer = referrer_host(request.referrer).unwrap_or_default();
        let mut batch = self.batch.lock();
        if batch.samples.len() < MAX_SAMPLES {
            let sample = RequestSample {
                counter: Arc::clone(counter),
                weight: u64::from(route_stride) * u64::from(total_stride),
                client,
                status,
                code,
                method: batch.store(&method[..method.floor_char_boundary(MAX_METHOD_BYTES)]),
                path: batch.store(path),
                referrer: batch.store(referrer),
                exception: batch.store(&exception[..exception.floor_char_boundary(MAX_EXCEPTION_BYTES)]),
            };
            batch.samples.push(sample);
        }
    }

    /// The samples since the last call. Leaves buffers for twice as many.
    pub(crate) fn take(&self) -> SampleBatch {
        let mut batch = self.batch.lock();
        self.offers.store(0, Relaxed);
        let samples = Vec::with_capacity(2 * batch.samples.len());
        let text = String::with_capacity(2 * batch.text.len());
        std::mem::replace(&mut *batch, SampleBatch { samples, text })
    }
}

impl SampleBatch {
    /// The redacted values that a sample adds to the lists of its route.
    pub(crate) fn values(&self, sample: &RequestSample) -> Vec<(TopKind, String)> {
        let text = |range: &Range<usize>| &self.text[range.clone()];
        let path = redact_path(text(&sample.path), sample.counter.public_segments);
        let mut values = vec![(TopKind::Clients, sample.client.to_string())];
        if !sample.referrer.is_empty() {
            values.push((TopKind::Referrers, text(&sample.referrer).to_ascii_lowercase()));
        }

        if let Some(status) = sample.status.filter(|status| *status >= 400) {
            let mut error = status.to_string();
            for detail in [sample.code.unwrap_or_default(), text(&sample.exception)] {
                if !detail.is_empty() {
                    error.push(' ');
                    push_printable(&mut error, detail);
                }
            }
            values.push((TopKind::Errors, limit_text(error)));
            values.push((TopKind::FailedPaths, limit_text(format!("{status} {} {path}", text(&sample.method)))));
        }
        values.push((TopKind::Paths, path));
        values
    }

    fn store(&mut self, text: &str) -> Range<usize> {
        let start = self.text.len();
        self.text.push_str(text);
        start..self.text.len()
    }
}
