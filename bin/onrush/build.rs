//! Makes all relocated data read-only (full RELRO), although `.cargo/config.toml` tells the compiler otherwise.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rustc-link-arg-bins=-Wl,-z,now");
}
