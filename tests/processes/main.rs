//! Tests with real processes. They are a single program, so that the code they share is compiled and linked once.
#![allow(clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]

mod applications;
mod apps;
mod async_calls;
mod aws_clients;
mod backup;
mod bad_input;
mod burst;
mod clocks;
mod command_line;
mod compatibility;
mod deploys;
mod failing_workers;
mod failover;
mod gateway_tls;
mod image_service;
mod images;
mod invoke;
mod lag;
mod load;
mod machines;
mod membership;
mod monitoring;
mod objects;
mod pictures;
mod private_cluster;
mod process_isolation;
mod programs;
mod projects;
mod recovery;
mod released;
mod releases;
mod rolling_restart;
mod rust_client;
mod secrets;
mod stalls;
mod state;
mod templates;
mod tokens;
mod triggers;
mod upgrade;
mod v8_engine;
mod watch;
mod workers;
mod workflows;

const EXE: &str = env!("CARGO_BIN_EXE_onrush");
