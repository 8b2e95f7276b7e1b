//! QuickJS-ng as a `wasi:http` component whose memory is snapshotted after it has loaded a program.
//!
//! Knows: QuickJS, WASI, and the parsers and ciphers that are too slow in JavaScript. `library/host-api.d.ts` describes
//! what it offers.
//! Does not know: Web APIs, the format of programs, and what a handler is; the library in JavaScript does.
mod allocator; // one heap for the snapshot, another for calls
mod ambient; // clocks, randomness, variables and output, none of which may enter a snapshot
mod async_context; // the value that follows `await`
mod compression;
mod convert; // strings and bytes between JavaScript and Rust
mod crypto;
mod encoding;
mod event_loop; // timers and pending I/O
mod html; // the parser of `HTMLRewriter`
mod http; // requests and responses, in both directions
mod initialize; // the exports that a node calls before the snapshot
mod interpreter; // the QuickJS runtime, and the library's entry points
mod intl; // time zones, plural rules and the tables of locales
mod modules; // resolving and compiling
mod url;

use wasip2::{
    exports::http::incoming_handler::Guest,
    http::types::{IncomingRequest, ResponseOutparam},
};

struct Component;

impl Guest for Component {
    fn handle(request: IncomingRequest, response: ResponseOutparam) {
        ambient::start_call();
        let (method, url) = http::start_call(request, response);
        interpreter::with_context(|ctx| {
            interpreter::call_hook(&ctx, "serve", (method, url));
            async_context::clear(&ctx);
            event_loop::run(&ctx);
        });
        http::finish_call();
    }
}

wasip2::http::proxy::export!(Component);
