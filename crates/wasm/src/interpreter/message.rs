//! Headers and bodies, as an interpreter's interface passes them.

use bytes::Bytes;
use http::HeaderMap;
use http_body_util::{BodyExt as _, Full};
use wasmtime_wasi_http::{FieldMap, FieldMapError, WasiBody, WasiHttpView as _};

use crate::host::Host;

pub(super) type HeaderList = Vec<(String, Vec<u8>)>;

/// Each name and each value ends with a line feed. With a list, the guest's allocator would be called for each of them.
pub(super) fn encode_headers(headers: &HeaderMap) -> Vec<u8> {
    let mut lines = Vec::with_capacity(1 << 10);
    for (name, value) in headers {
        if !Host::is_hidden_header(name) {
            for part in [name.as_str().as_bytes(), b"\n", value.as_bytes(), b"\n"] {
                lines.extend_from_slice(part);
            }
        }
    }
    lines
}

/// `None` if HTTP does not allow a header. A list that is too large traps, as in WASI.
pub(super) fn parse_headers(
    host: &mut Host,
    list: HeaderList,
    max_bytes: usize,
) -> wasmtime::Result<Option<HeaderMap>> {
    let mut fields = FieldMap::new_mutable(max_bytes);
    for (name, value) in list {
        match fields.append(host.http().hooks, name, value) {
            Ok(_) => {}
            Err(error @ (FieldMapError::TooManyFields | FieldMapError::TotalSizeTooBig)) => return Err(error.into()),
            Err(_) => return Ok(None),
        }
    }
    Ok(Some(fields.into()))
}

pub(super) fn whole_body(content: Vec<u8>) -> WasiBody {
    Full::new(Bytes::from(content)).map_err(|never| match never {}).boxed_unsync()
}
