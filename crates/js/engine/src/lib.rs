//! QuickJS-ng as a component whose memory is snapshotted after it has loaded a program.
//!
//! Knows: QuickJS, WASI, and the parsers and ciphers that are too slow in JavaScript. `library/host-api.d.ts` describes
//! what it offers.
//! Does not know: Web APIs, the format of programs, and what a handler is; the library in JavaScript does.
mod allocator; // one heap for the snapshot, another for calls
mod ambient; // clocks, randomness, variables and output, none of which may enter a snapshot
mod async_context; // the value that follows `await`
mod call; // the request and the response of the current call
mod compression;
mod convert; // strings and bytes between JavaScript and Rust
mod crypto;
mod encoding;
mod event_loop; // timers and pending I/O
mod html; // the parser of `HTMLRewriter`
mod http; // outgoing requests, and bodies in both directions
mod initialize; // the exports that a node calls before the snapshot
mod interpreter; // the QuickJS runtime, and the library's entry points
mod intl; // time zones, plural rules and the tables of locales
mod modules; // resolving and compiling
mod url;

wit_bindgen::generate!({
    path: "wit",
    with: { "wasi:http/types@0.2.12": wasip2::http::types, "wasi:io/poll@0.2.12": wasip2::io::poll },
});

struct Component;

impl Guest for Component {
    fn serve(method: String, url: String) {
        ambient::start_call();
        call::start();
        interpreter::with_context(|ctx| {
            interpreter::call_hook(&ctx, "serve", (method, url));
            async_context::clear(&ctx);
            event_loop::run(&ctx);
        });
        // A body that is not finished is aborted.
        http::handles::clear();
    }
}

export!(Component);
