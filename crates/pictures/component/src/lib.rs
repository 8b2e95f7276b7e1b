//! The built-in component that resizes pictures and renders SVG. A call has one source and any number of outputs.
//!
//! Request and reply are envelopes: the length of a JSON text (`u32`, big-endian), that text, and the files that it
//! announces. [`request::Request`] and [`call::Summary`] describe the two texts.
mod call; // answers one request
mod error;
mod geometry; // from options to sizes and windows
mod http;
mod master; // a decoded source, for later calls
mod render; // from a source to one output
mod request;
mod source;
mod svg;

use wasip2::{
    exports::http::incoming_handler::Guest,
    http::types::{IncomingRequest, ResponseOutparam},
};

struct Component;

impl Guest for Component {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        match call::answer(&mut http::Body::open(&request)) {
            Ok(answer) => http::reply(out, 200, "application/octet-stream", &answer.parts()),
            Err(error) => http::reply(out, error.status, "application/json", &[&http::to_json(&error)]),
        }
    }
}

wasip2::http::proxy::export!(Component);
