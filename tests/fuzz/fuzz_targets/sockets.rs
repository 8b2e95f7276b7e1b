//! See `tests/fuzz/src/targets.rs`.
#![no_main]
onrush_fuzz::target!("sockets");
