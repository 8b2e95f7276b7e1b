//! The endpoints of stores. `onrush-store-api` answers their requests, also those of functions.

use super::{Endpoint, EndpointSpec, READ_ONE, RequestBody, ResponseBody, read, write};

const ONE_KEY: &str = "/v1/keys/{store}/{*key}";
const ONE_OBJECT: &str = "/v1/objects/{store}/{*key}";

/// A condition that does not hold is 412.
const READ_CONDITIONAL: &[u16] = &[400, 404, 412, 503];
const WRITE_ONE: &[u16] = &[400, 412, 413, 502, 503];

const CONSISTENCY: (&str, &str) = ("consistency", "string");
const TTL: (&str, &str) = ("ttl", "string");
const IF_MATCH: (&str, &str) = ("if-match", "etags of earlier responses, or *: 412 unless one is current");
const IF_NONE_MATCH: (&str, &str) =
    ("if-none-match", "etags, or * for any: if one is current, 304 for reads, else 412");
const IF_UNMODIFIED_SINCE: (&str, &str) = ("if-unmodified-since", "412 if the object was stored after this date");
const IF_MODIFIED_SINCE: (&str, &str) = ("if-modified-since", "304 unless the object was stored after this date");
const RANGE: (&str, &str) = ("range", "one range, such as bytes=0-1023: 206, or 416 behind the end");
const IF_RANGE: (&str, &str) = ("if-range", "an etag: the range applies only if it is current");
const CONTENT_DIGEST: (&str, &str) = ("content-digest", "such as sha-256=:BASE64:; 400 unless the body matches");

const UPLOAD_HEADERS: &[(&str, &str)] = &[
    IF_MATCH,
    IF_NONE_MATCH,
    IF_UNMODIFIED_SINCE,
    CONTENT_DIGEST,
    ("content-disposition", "stored for downloads"),
    ("content-encoding", "stored for downloads; the bytes stay as they are"),
    ("cache-control", "stored for downloads"),
];

const SIGN_QUERY: &[(&str, &str)] =
    &[("sign", "string"), ("for", "string"), ("filename", "string"), ("max", "string"), ("type", "string"), TTL];

impl Endpoint {
    pub(super) const fn store_read_spec(self) -> EndpointSpec {
        match self {
            Self::ListKeys => EndpointSpec {
                query: &[("prefix", "string"), ("after", "string"), ("limit", "integer"), CONSISTENCY],
                errors: READ_ONE,
                ..read("/v1/keys/{store}", "Keys of a store in order, without values", ResponseBody::Json("KeyPage"))
            },
            Self::GetKey => EndpointSpec {
                query: &[CONSISTENCY],
                headers: &[IF_MATCH, IF_NONE_MATCH, RANGE, IF_RANGE],
                has_etag: true,
                errors: READ_CONDITIONAL,
                ..read(ONE_KEY, "The value of a key", ResponseBody::Any)
            },
            _ => EndpointSpec {
                errors: &[503],
                ..read("/v1/stores", "Key-value stores of all namespaces, by name", ResponseBody::Array("Store"))
            },
        }
    }

    pub(super) const fn store_write_spec(self) -> EndpointSpec {
        let delete = EndpointSpec {
            headers: &[IF_MATCH, IF_NONE_MATCH],
            response: ResponseBody::Empty,
            has_etag: true,
            errors: WRITE_ONE,
            ..write("DELETE", ONE_KEY, "Deletes a key, if it exists")
        };
        match self {
            Self::SetKey => EndpointSpec {
                method: "PUT",
                summary: "Stores a value",
                query: &[TTL],
                headers: &[IF_MATCH, IF_NONE_MATCH, CONTENT_DIGEST],
                request: RequestBody::Bytes,
                ..delete
            },
            Self::AddToKey => EndpointSpec {
                method: "POST",
                summary: "Adds to a counter, which begins at 0, and returns its new value",
                query: &[("add", "integer"), TTL],
                response: ResponseBody::Text,
                ..delete
            },
            _ => delete,
        }
    }

    pub(super) const fn object_spec(self) -> EndpointSpec {
        match self {
            Self::ListObjects => EndpointSpec {
                query: &[("prefix", "string"), ("after", "string"), ("limit", "integer"), CONSISTENCY],
                errors: READ_ONE,
                ..read(
                    "/v1/objects/{store}",
                    "Objects of a store in order of their keys",
                    ResponseBody::Json("ObjectPage"),
                )
            },
            Self::GetObject => EndpointSpec {
                query: &[CONSISTENCY],
                headers: &[IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE, IF_MODIFIED_SINCE, RANGE, IF_RANGE],
                has_etag: true,
                errors: READ_CONDITIONAL,
                ..read(ONE_OBJECT, "The bytes of an object", ResponseBody::Any)
            },
            Self::PutObject => EndpointSpec {
                query: &[TTL],
                headers: UPLOAD_HEADERS,
                request: RequestBody::Bytes,
                response: ResponseBody::Empty,
                has_etag: true,
                errors: WRITE_ONE,
                ..write("PUT", ONE_OBJECT, "Stores an object")
            },
            Self::SignObject => EndpointSpec {
                query: SIGN_QUERY,
                response: ResponseBody::Json("SignedUrl"),
                errors: &[400, 503],
                ..write("POST", ONE_OBJECT, "Returns a URL that permits a GET or PUT of the object without a token")
            },
            _ => EndpointSpec {
                response: ResponseBody::Empty,
                headers: &[IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE],
                errors: &[400, 404, 412, 502, 503],
                ..write("DELETE", ONE_OBJECT, "Deletes an object")
            },
        }
    }
}
