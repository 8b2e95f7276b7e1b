//! The files of `/etc` that each sandbox has for itself.

use std::{fs, io, os::unix::fs::PermissionsExt as _, path::Path};

use tempfile::TempDir;

use crate::{bubblewrap::SandboxUser, egress_addresses::EgressAddresses};

pub(crate) const HOST_NAME: &str = "function";

/// The files that [`write_etc`] writes.
pub(crate) const ETC_FILES: [&str; 6] = ["passwd", "group", "nsswitch.conf", "hosts", "hostname", "resolv.conf"];

/// The files about the network for a function with this `egress`, by their paths.
///
/// # Errors
/// An entry is of no use in a sandbox.
pub fn network_files(egress: &[String]) -> Result<Vec<(String, String)>, String> {
    let texts = network_texts(&EgressAddresses::new(egress)?);
    Ok(ETC_FILES[3..].iter().map(|name| format!("/etc/{name}")).zip(texts).collect())
}

fn network_texts(egress: &EgressAddresses) -> [String; 3] {
    [
        format!("127.0.0.1 localhost\n::1 localhost\n127.0.0.1 {HOST_NAME}\n{}", egress.hosts_file()),
        format!("{HOST_NAME}\n"),
        "nameserver 127.0.0.1\n".to_owned(),
    ]
}

/// Writes the files for a program without an image to a new folder in `folder`.
pub(crate) fn write_etc(
    folder: &Path,
    user: SandboxUser,
    package_group: Option<u32>,
    egress: &EgressAddresses,
) -> io::Result<TempDir> {
    let etc = tempfile::Builder::new().prefix("etc-").tempdir_in(folder)?;
    let id = user.id;
    let package_group = package_group.map(|group| format!("package:x:{group}:function\n")).unwrap_or_default();
    let texts = [
        format!("root:x:0:0::/:/bin/false\nfunction:x:{id}:{id}::/tmp:/bin/sh\n"),
        format!("root:x:0:\nfunction:x:{id}:\n{package_group}"),
        "passwd: files\ngroup: files\nhosts: files dns\n".to_owned(),
    ];
    for (name, text) in ETC_FILES.into_iter().zip(texts.into_iter().chain(network_texts(egress))) {
        let file = etc.path().join(name);
        fs::write(&file, text)?;
        fs::set_permissions(file, fs::Permissions::from_mode(0o444))?;
    }
    Ok(etc)
}
