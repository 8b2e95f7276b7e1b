//! Compiles the protos with protox, so that a build needs no protoc.

use std::path::{Path, PathBuf};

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
    "onrush/v1/apps.proto",
];
const INTERNAL: &[&str] = &[
    "onrush/internal/v1/catalog.proto",
    "onrush/internal/v1/catalog_copies.proto",
    "onrush/internal/v1/raft.proto",
    "onrush/internal/v1/handshake.proto",
    "onrush/internal/v1/peer.proto",
    "onrush/internal/v1/group_snapshots.proto",
    "onrush/internal/v1/artifacts.proto",
    "onrush/internal/v1/worker.proto",
    "onrush/internal/v1/stores.proto",
    "onrush/internal/v1/waiting_rooms.proto",
    "onrush/internal/v1/channels.proto",
    "onrush/internal/v1/gossip.proto",
    "onrush/internal/v1/purges.proto",
    "onrush/internal/v1/sql.proto",
    "onrush/internal/v1/commands.proto",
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
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set; cargo sets it")?);
    let public = protox::compile(PUBLIC, [root])?;
    std::fs::write(out.join("public.bin"), public.encode_to_vec())?;
    let all = protox::compile(PUBLIC.iter().chain(INTERNAL), [root])?;
    std::fs::write(out.join("all.bin"), all.encode_to_vec())?;
    tonic_prost_build::configure().bytes(".").btree_map(".").skip_debug(REDACTED).compile_fds(all)?;
    compile_typed_peer(root, &out.join("released"))
}

/// The old messages have the package and the names of the current ones, so they get a module of their own. They share
/// the catalog's messages with the current ones.
fn compile_typed_peer(root: &str, out: &Path) -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=released");
    std::fs::create_dir_all(out)?;
    let files = protox::compile(["typed_peer.proto"], ["released", root])?;

    let mut builder = tonic_prost_build::configure().bytes(".").out_dir(out);
    let imports = files.file.iter().filter(|file| file.name() != "typed_peer.proto");
    for message in imports.flat_map(|file| &file.message_type) {
        let name = message.name();
        builder = builder.extern_path(format!(".onrush.internal.v1.{name}"), format!("crate::internal::{name}"));
    }
    Ok(builder.compile_fds(files)?)
}
