//! Real guests on the real runtime.
#![allow(missing_docs, clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]
#[path = "wasm/bounds.rs"]
mod bounds;
#[path = "wasm/calls.rs"]
mod calls;
#[path = "wasm/cgi.rs"]
mod cgi;
#[path = "wasm/compiling.rs"]
mod compiling;
#[path = "wasm/compute_slots.rs"]
mod compute_slots;
#[allow(dead_code, reason = "shared with the isolation tests, which use other parts of it")]
#[path = "wasm/fixture.rs"]
mod fixture;
#[path = "wasm/hostile_guests.rs"]
mod hostile_guests;
#[path = "wasm/key_value_programs.rs"]
mod key_value_programs;
#[path = "wasm/misused_http.rs"]
mod misused_http;
#[path = "wasm/object_program.rs"]
mod object_program;
#[path = "wasm/outgoing.rs"]
mod outgoing;
#[path = "wasm/released_guests.rs"]
mod released_guests;
#[path = "wasm/reuse.rs"]
mod reuse;
#[path = "wasm/spin.rs"]
mod spin;
#[path = "wasm/state.rs"]
mod state;
#[path = "wasm/streams.rs"]
mod streams;
#[path = "wasm/tiering.rs"]
mod tiering;
