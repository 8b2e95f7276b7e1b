//! Runs JavaScript functions on QuickJS-ng, as components.
//!
//! Knows: the engine (`engine`, built into `prebuilt`), the Web APIs and the handler's contract (`library`), and which
//! settings a program sees.
//! Does not know: TypeScript and packages, which `js-bundle` resolves; snapshots, limits and calls, which belong to
//! `wasm`.
mod runtime; // implements `Runtime`
mod settings; // the part of a function's settings that is in its snapshot

pub use self::runtime::{JsRuntime, engine_source};
