//! Compiles the protos with protox, so that a build needs no protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = "../../proto";
    let file = "onrush/internal/v1/raft.proto";
    println!("cargo:rerun-if-changed={root}/{file}");
    let files = protox::compile([file], [root])?;
    tonic_prost_build::configure().bytes(".").compile_fds(files)?;
    Ok(())
}
