//! Compiles the protos with protox, so that a build needs no protoc.

use prost::Message as _;

const PUBLIC: &[&str] = &[
    "onrush/v1/functions.proto",
    "onrush/v1/aliases.proto",
    "onrush/v1/routes.proto",
    "onrush/v1/invocations.proto",
    "onrush/v1/cluster.proto",
    "onrush/v1/tokens.proto",
    "onrush/v1/secrets.proto",
    "onrush/v1/stores.proto",
    "onrush/v1/calls.proto",
    "onrush/v1/triggers.proto",
    "onrush/v1/workflows.proto",
];
const INTERNAL: &[&str] = &[
    "onrush/internal/v1/catalog.proto",
    "onrush/internal/v1/raft.proto",
    "onrush/internal/v1/handshake.proto",
    "onrush/internal/v1/peer.proto",
    "onrush/internal/v1/group_snapshots.proto",
    "onrush/internal/v1/artifacts.proto",
    "onrush/internal/v1/worker.proto",
    "onrush/internal/v1/stores.proto",
];

/// Messages with secrets. `src/redacted.rs` implements `Debug` for them.
const REDACTED: &[&str] = &[
    "onrush.internal.v1.AdmitRequest",
    "onrush.internal.v1.IssuedIdentity",
    "onrush.internal.v1.KeysReply",
    "onrush.v1.SetSecretRequest",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = "../../proto";
    println!("cargo:rerun-if-changed={root}");
    let out = std::path::PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set; cargo sets it")?);
    let public = protox::compile(PUBLIC, [root])?;
    std::fs::write(out.join("public.bin"), public.encode_to_vec())?;
    let all = protox::compile(PUBLIC.iter().chain(INTERNAL), [root])?;
    std::fs::write(out.join("all.bin"), all.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").btree_map(".").skip_debug(REDACTED).compile_fds(all)?;
    Ok(())
}
