//! The endpoints of asynchronous calls and dead letters.

use super::{Endpoint, EndpointSpec, READ_ONE, RequestBody, ResponseBody, read, write};

const CALL: ResponseBody = ResponseBody::Json("AsyncCall");
const CALLS: ResponseBody = ResponseBody::Json("AsyncCallPage");

/// Errors of changes, none of which has a document.
const CHANGE_ERRORS: &[u16] = &[400, 404, 409, 502, 503];

/// The headers that set the options of a call.
const OPTIONS: &[(&str, &str)] = &[
    ("idempotency-key", "repeating the request with this key returns the first call"),
    ("x-callback-url", "a URL that gets the reply"),
    ("x-onrush-delay", "when the call begins, such as 10m"),
    ("x-onrush-order-key", "calls with the same key run one after the other"),
    ("x-onrush-key", "calls with the same key share the function's limits per key"),
];

impl Endpoint {
    pub(super) const fn call_spec(self) -> EndpointSpec {
        match self {
            Self::StartCall => EndpointSpec {
                query: &[("function", "string"), ("path", "string"), ("method", "string")],
                headers: OPTIONS,
                request: RequestBody::Bytes,
                response: ResponseBody::Accepted("AcceptedCall"),
                errors: &[400, 404, 409, 413, 429, 502, 503],
                ..write("POST", "/v1/calls", "Accepts a call that runs later, and returns its id")
            },
            Self::ListCalls => EndpointSpec {
                query: &[("namespace", "string"), ("after", "string"), ("limit", "integer")],
                errors: &[400, 503],
                ..read("/v1/calls", "Asynchronous calls that have not ended, the oldest first", CALLS)
            },
            Self::CancelCall => EndpointSpec {
                response: CALL,
                errors: CHANGE_ERRORS,
                ..write("DELETE", "/v1/calls/{id}", "Ends an asynchronous call that has not ended")
            },
            Self::CallResult => EndpointSpec {
                query: &[("wait", "string")],
                errors: READ_ONE,
                ..read(
                    "/v1/calls/{id}/result",
                    "The function's reply with its status; 202 while the call has not ended",
                    ResponseBody::Any,
                )
            },
            _ => EndpointSpec { errors: READ_ONE, ..read("/v1/calls/{id}", "The state of an asynchronous call", CALL) },
        }
    }

    pub(super) const fn dead_letter_spec(self) -> EndpointSpec {
        const CHANGED: ResponseBody = ResponseBody::Json("DeadLetters");
        match self {
            Self::RedriveDeadLetters => EndpointSpec {
                query: &[
                    ("namespace", "string"),
                    ("function", "string"),
                    ("id", "string"),
                    ("reason", "string"),
                    ("rate", "integer"),
                ],
                response: CHANGED,
                errors: CHANGE_ERRORS,
                ..write("POST", "/v1/dead-letters/redrive", "Sends dead letters again, `rate` of them per second")
            },
            Self::PurgeDeadLetters => EndpointSpec {
                query: &[("namespace", "string"), ("function", "string"), ("id", "string"), ("reason", "string")],
                response: CHANGED,
                errors: CHANGE_ERRORS,
                ..write("DELETE", "/v1/dead-letters", "Deletes dead letters")
            },
            _ => EndpointSpec {
                query: &[
                    ("namespace", "string"),
                    ("function", "string"),
                    ("id", "string"),
                    ("reason", "string"),
                    ("after", "string"),
                ],
                errors: &[400, 503],
                ..read("/v1/dead-letters", "Asynchronous calls that have failed for good", CALLS)
            },
        }
    }

    pub(super) const fn held_spec(self) -> EndpointSpec {
        const HELD: ResponseBody = ResponseBody::Json("HeldWork");
        match self {
            Self::ReleaseHeld => EndpointSpec {
                response: HELD,
                errors: &[502, 503],
                ..write("POST", "/v1/held/release", "Lets the calls, runs and triggers from a backup start")
            },
            _ => EndpointSpec {
                errors: &[503],
                ..read("/v1/held", "Counts what a restored cluster holds until it is released", HELD)
            },
        }
    }

    pub(super) const fn queue_spec(self) -> EndpointSpec {
        const PAUSE: &str = "/v1/namespaces/{namespace}/functions/{name}/pause";
        const PAUSED: ResponseBody = ResponseBody::Json("Paused");
        match self {
            Self::GetBacklog => EndpointSpec {
                errors: READ_ONE,
                ..read(
                    "/v1/namespaces/{namespace}/functions/{name}/backlog",
                    "Counts the asynchronous calls of the function that wait or run, in all and per key",
                    ResponseBody::Json("Backlog"),
                )
            },
            Self::GetPaused => EndpointSpec {
                errors: READ_ONE,
                ..read(PAUSE, "Whether the asynchronous calls of the function are paused", PAUSED)
            },
            Self::PauseCalls => EndpointSpec {
                response: PAUSED,
                errors: CHANGE_ERRORS,
                ..write("PUT", PAUSE, "Lets no asynchronous call of the function begin, and still accepts them")
            },
            Self::ResumeCalls => EndpointSpec {
                response: PAUSED,
                errors: CHANGE_ERRORS,
                ..write("DELETE", PAUSE, "Lets the asynchronous calls of the function begin again")
            },
            _ => EndpointSpec {
                errors: &[400],
                ..read(
                    "/v1/namespaces/{namespace}/callback-keys",
                    "The keys with which receivers check the signatures of callbacks",
                    ResponseBody::Json("CallbackKeys"),
                )
            },
        }
    }
}
