//! Finds compiled functions: the committed ones, which `./x test` compares with their sources.

use std::path::{Path, PathBuf};

/// The beginning of a function in bash: a client of the Lambda Runtime API. `ask METHOD PATH BODY` sends a request,
/// and stores the invocation's id in `id`.
pub const BASH: &str = r#"#!/bin/bash
api=$AWS_LAMBDA_RUNTIME_API
ask() {
  exec 3<>"/dev/tcp/${api%:*}/${api#*:}" || exit 9
  printf '%s /2018-06-01/runtime/invocation/%s HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: %d\r\n\r\n%s' "$1" "$2" "${#3}" "$3" >&3
  while IFS= read -r line <&3; do
    line=${line%$'\r'}
    [[ ${line,,} == lambda-runtime-aws-request-id:* ]] && id=${line#*: }
  done
  exec 3>&-
}
"#;

/// The path of a compiled component.
///
/// # Panics
/// If it does not exist.
pub fn component(name: &str) -> PathBuf {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let committed = crate_dir.join(if matches!(name, "hostile" | "work" | "caller-p3" | "echo-c" | "spin-app") {
        "guests/prebuilt"
    } else {
        "../examples/prebuilt"
    });
    let path = committed.join(format!("{name}.wasm"));
    assert!(path.is_file(), "{} does not exist: run `./x guests`", path.display());
    path
}
