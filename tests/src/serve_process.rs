//! One component behind HTTP, without a cluster: `onrush serve`, or `wasmtime serve` for comparison.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
};

use crate::skip;

/// Includes compiling a large component on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// Finds `wasmtime` in the `PATH`. If there is none, records that the comparison is skipped: there is no package of it.
#[must_use]
pub fn find_wasmtime() -> Option<PathBuf> {
    let found = skip::find_program("wasmtime");
    if found.is_none() {
        skip::unsupported("the comparison needs wasmtime: run `cargo install wasmtime-cli --version 48.0.8`");
    }
    found
}

/// A running server; killed on drop.
#[derive(Debug)]
pub struct ServeProcess {
    /// `http://ADDR`, without a `/` at the end.
    pub url: String,
    _child: Child,
    /// Its temporary files, which a killed process does not delete.
    _scratch: TempDir,
}

impl ServeProcess {
    /// Runs `PROGRAM serve ARGUMENTS --addr 127.0.0.1:0` and waits until it serves.
    ///
    /// # Panics
    /// If it exits first or takes too long; with its output.
    pub async fn start(program: &Path, arguments: &[&str]) -> Self {
        let scratch = tempfile::tempdir().expect("a temporary folder");
        let mut child = Command::new(program)
            .env("TMPDIR", scratch.path())
            .env("XDG_CACHE_HOME", scratch.path())
            .arg("serve")
            .args(["--addr", "127.0.0.1:0"])
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap_or_else(|error| panic!("{}: {error}", program.display()));
        let mut lines = BufReader::new(child.stderr.take().expect("stderr is piped")).lines();
        let mut output = String::new();
        let url = loop {
            let line = tokio::time::timeout(START_TIMEOUT, lines.next_line()).await;
            let line = line.unwrap_or_else(|_| panic!("{arguments:?} was not served in time: {output}"));
            let line = line.ok().flatten().unwrap_or_else(|| panic!("{arguments:?} was not served: {output}"));
            if let Some(url) = line.strip_prefix("Serving HTTP on ") {
                break url.trim_end_matches('/').to_owned();
            }
            output.push_str(&line);
        };
        // With a full pipe, the server would block.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        Self { url, _child: child, _scratch: scratch }
    }
}
