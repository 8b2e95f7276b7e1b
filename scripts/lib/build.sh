# shellcheck shell=bash

# build_binaries NAME...: builds programs of the workspace with the features that the gate's build has, so that
# dependencies are compiled once for both. Cargo counts the features of test dependencies only if it builds a test or
# an example.
build_binaries() { cargo build --locked --workspace --example tour "${@/#/--bin=}"; }
