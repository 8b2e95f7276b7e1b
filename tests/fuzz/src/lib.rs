//! Fuzz targets: untrusted input of every kind, and the guarantees that must hold for it.
//!
//! A target has a check, which panics if a guarantee is violated, and seed inputs that the fuzzer mutates. `./x fuzz`
//! runs the targets under libFuzzer. `tests/seeds.rs` tries a fixed set of mutations in every test run.
//!
//! Knows: what decoders guarantee. Does not know: how they work. A check that needs a crate's private parts is in
//! that crate's `fuzzing.rs`.
mod commands; // catalog commands
#[cfg(feature = "libfuzzer")]
mod harness; // the entry points for libFuzzer
mod lambda; // requests to the Lambda API
mod layers;
mod paths; // redaction
mod repeat; // short notation for repetitive input
mod stored; // catalogs and proposals in files, snapshots and backups
mod targets; // the list of targets
mod tokens; // credentials, and short texts with a syntax of their own

#[cfg(feature = "libfuzzer")]
pub use self::harness::{run_input, write_seeds};
pub use self::targets::{ALL_TARGETS, FuzzTarget, find_target};
