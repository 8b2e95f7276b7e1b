//! Runs JavaScript functions: on QuickJS-ng as components, or on V8 in processes of Deno.
//!
//! Knows: the snapshot engine (`engine`, built into `prebuilt`), the Web APIs, bindings and the handler's contract
//! (`library`), which settings a script sees, and how Deno is obtained and started.
//! Does not know: TypeScript and packages, which `js-bundle` resolves; snapshots, which belong to `wasm`; pools and
//! sandboxes, which belong to `process`.
mod deno; // the executable of the engine `v8`, and its download
mod request_log; // the request of a stack trace
mod runtime; // implements `Runtime`
mod settings; // the part of a function's settings that its script sees
mod v8; // a version as files and arguments for Deno

pub use self::{
    deno::{DenoRelease, DenoSource},
    runtime::{JsRuntime, engine_source},
};
