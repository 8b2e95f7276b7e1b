# shellcheck shell=bash
# How a check says that it did not run. The gate counts and prints both kinds of line; tests/src/skip.rs is the same for
# tests in Rust.

# skip REASON: a tool is missing that the gate installs. Fails the gate in CI.
skip() { printf 'skipped: %s\n' "$*"; exit 0; }

# skip_unsupported REASON: the machine lacks something that no package provides, such as a feature of the kernel.
skip_unsupported() { printf 'skipped (unsupported): %s\n' "$*"; exit 0; }
