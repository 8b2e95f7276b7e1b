//! The trace that a call belongs to, in the header `traceparent` (W3C Trace Context).

use http::{HeaderMap, HeaderName, HeaderValue};

pub(crate) const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// The ids of a call's spans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace, which the caller may have begun.
    pub trace: u128,
    /// The caller's span; 0 if the trace begins with this call.
    pub parent: u64,
    /// The span of the whole call.
    pub call: u64,
    /// The span of the function, which is the parent of its own spans.
    pub instance: u64,
    /// Whether the trace is recorded in any case.
    pub is_sampled: bool,
}

impl TraceContext {
    /// Continues the caller's trace, or begins one, and tells the function about it. One in `one_in` new traces is
    /// sampled; 0 for none.
    pub fn start(headers: &mut HeaderMap, one_in: u32, mut random: impl FnMut() -> u64) -> Self {
        let caller = headers.get(TRACEPARENT).and_then(|value| parse(value.to_str().ok()?));
        let (trace, parent, is_sampled) = caller.unwrap_or_else(|| {
            headers.remove(TRACESTATE);
            let trace = u128::from(random()) << 64 | u128::from(random());
            (trace, 0, one_in > 0 && random().is_multiple_of(u64::from(one_in)))
        });
        let context = Self { trace, parent, call: random(), instance: random(), is_sampled };
        if let Ok(value) = HeaderValue::from_str(&context.to_traceparent()) {
            headers.insert(TRACEPARENT, value);
        }
        context
    }

    /// Whether this value of `traceparent` says that its trace is recorded in any case.
    pub fn is_sampled(traceparent: &HeaderValue) -> bool {
        traceparent.to_str().ok().and_then(parse).is_some_and(|(_, _, is_sampled)| is_sampled)
    }

    /// The header for the function.
    fn to_traceparent(self) -> String {
        format!("00-{:032x}-{:016x}-{:02x}", self.trace, self.instance, u8::from(self.is_sampled))
    }
}

/// The trace, the caller's span, and whether it is sampled. `None` if the header is invalid.
fn parse(text: &str) -> Option<(u128, u64, bool)> {
    let mut parts = text.split('-');
    let mut next = |length: usize| {
        let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        parts.next().filter(|part| part.len() == length && part.bytes().all(is_hex))
    };
    let version = next(2).filter(|version| *version != "ff")?;
    let trace = u128::from_str_radix(next(32)?, 16).ok().filter(|trace| *trace != 0)?;
    let parent = u64::from_str_radix(next(16)?, 16).ok().filter(|parent| *parent != 0)?;
    let flags = u8::from_str_radix(next(2)?, 16).ok()?;
    // Later versions may have further parts.
    (version != "00" || parts.next().is_none()).then_some((trace, parent, flags & 1 == 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALLER: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn start(traceparent: Option<&str>, one_in: u32) -> (TraceContext, HeaderMap) {
        let mut headers = HeaderMap::new();
        headers.insert(TRACESTATE, HeaderValue::from_static("vendor=1"));
        if let Some(value) = traceparent {
            headers.insert(TRACEPARENT, value.parse().unwrap());
        }
        let mut numbers = 1..;
        let context = TraceContext::start(&mut headers, one_in, || numbers.next().unwrap());
        (context, headers)
    }

    #[test]
    fn the_trace_of_a_caller_is_continued() {
        let (context, headers) = start(Some(CALLER), 0);
        let expected = TraceContext {
            trace: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c,
            parent: 0xb7ad_6b71_6920_3331,
            call: 1,
            instance: 2,
            is_sampled: true,
        };
        assert_eq!(context, expected);
        assert_eq!(headers[TRACEPARENT], "00-0af7651916cd43dd8448eb211c80319c-0000000000000002-01");
        assert_eq!(headers[TRACESTATE], "vendor=1");
    }

    #[test]
    fn a_trace_begins_with_the_call_if_the_caller_has_no_valid_one() {
        let zero = "00-00000000000000000000000000000000-b7ad6b7169203331-01";
        let upper = CALLER.to_uppercase();
        let long = format!("{CALLER}-more");
        for invalid in [None, Some(zero), Some("nonsense"), Some(upper.as_str()), Some(long.as_str())] {
            let (context, headers) = start(invalid, 0);
            assert_eq!((context.trace, context.parent), (1 << 64 | 2, 0), "{invalid:?}");
            assert!(!context.is_sampled && !headers.contains_key(TRACESTATE));
        }
        assert!(start(None, 1).0.is_sampled, "all traces");
        assert!(start(None, 3).0.is_sampled && !start(None, 2).0.is_sampled, "the third random number decides");
        assert_eq!(start(Some(&format!("01{}-more", &CALLER[2..])), 0).0.call, 1, "a later version");
    }
}
