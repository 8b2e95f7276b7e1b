# shellcheck shell=bash

# Incremental state makes a first build of our crates a fifth slower. CARGO_INCREMENTAL=1 overrides this.
export CARGO_PROFILE_DEV_INCREMENTAL=false

# build_binaries NAME...: builds programs of the workspace with the features that the gate's build has, so that
# dependencies are compiled once for both. Cargo counts the features of test dependencies only if it builds a test or
# an example.
build_binaries() { cargo build --locked --workspace --example tour "${@/#/--bin=}"; }

lint_rust() { cargo clippy --workspace --all-targets --locked -- -D warnings; }

# Reuses what lint_rust has checked. With an example, dependencies have the same features, and the two variables of
# clippy are what `cargo clippy` sets for our own crates. The other binaries have the names of their libraries.
document() {
  RUSTC_WORKSPACE_WRAPPER=$(rustc --print sysroot)/bin/clippy-driver \
    CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__ RUSTDOCFLAGS="-D warnings" \
    cargo doc --workspace --no-deps --locked --lib --example tour \
    --bin={onrush,onrush-bench,onrush-chaos,onrush-confine}
}
