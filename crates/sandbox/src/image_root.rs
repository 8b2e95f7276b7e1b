//! Makes an image the root of a sandbox. Runs in the init process, which has started on the host's libraries: those of
//! the image must not run while the process has capabilities.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::symlink,
    path::Path,
};

use nix::sched::{CloneFlags, unshare};
use rustix::{
    mount::{UnmountFlags, mount_bind_recursive, unmount},
    process::{DumpableBehavior, getegid, geteuid, pivot_root, set_dumpable_behavior},
    thread::{CapabilitySets, capabilities, set_capabilities, set_keep_capabilities},
};

use crate::{
    bubblewrap::IMAGE_PATH,
    privileges::switch_user,
    protocol::ImageRequest,
    read_only_image,
    writable_layer::{LayerChanges, WritablePaths, create_folder, mount_layer, mount_overlay, mount_package},
};

/// Mounts the image with a writable layer in memory, and enters it. `host_user` owns the files on a node that runs as
/// root.
pub(crate) fn enter(
    image: &ImageRequest,
    package: Option<&WritablePaths>,
    host_user: Option<u32>,
) -> io::Result<LayerChanges> {
    mount_layer(image.writable_bytes)?;
    create_folder("root", None)?;
    mount_overlay(IMAGE_PATH, "image", "root", host_user)?;
    let mut changes = LayerChanges { image: Some(File::open("image")?), package: None };
    if let Some(writable) = package {
        changes.package = mount_package(writable, host_user)?;
    }
    if image.mounts.iter().any(|path| path == IMAGE_PATH) {
        mount_overlay(IMAGE_PATH, "scratch", IMAGE_PATH, host_user)?;
    }
    copy_devices(host_user)?;
    for path in &image.mounts {
        let relative = path.trim_start_matches('/');
        let source = if path == "/dev" { relative } else { path.as_str() };
        mount_bind_recursive(source, Path::new("root").join(relative))?;
    }

    std::env::set_current_dir("root")?;
    pivot_root(".", ".")?;
    unmount(".", UnmountFlags::DETACH)?;
    std::env::set_current_dir("/")?;
    if let Some(paths) = &image.writable {
        read_only_image::mount_paths(paths, host_user)?;
    }
    Ok(changes)
}

/// Repeats `/dev` in the writable layer, for sockets such as `/dev/log`. Bubblewrap's own has no size limit.
fn copy_devices(host_user: Option<u32>) -> io::Result<()> {
    create_folder("dev", host_user)?;
    for entry in fs::read_dir("/dev")? {
        let entry = entry?;
        let copy = Path::new("dev").join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_symlink() {
            symlink(fs::read_link(entry.path())?, copy)?;
            continue;
        }

        if kind.is_dir() {
            fs::create_dir(&copy)?;
        } else {
            fs::write(&copy, "")?;
        }
        mount_bind_recursive(entry.path(), copy)?;
    }
    Ok(())
}

/// Becomes the image's user, in a user namespace that shows the owner of the files under the id that the image expects.
/// The process then has all capabilities of that namespace, and must drop them.
pub(crate) fn become_account(image: &ImageRequest, host_user: Option<u32>) -> io::Result<()> {
    if let Some(user) = host_user {
        // Some hosts let only processes with capabilities create user namespaces.
        set_keep_capabilities(true)?;
        switch_user(user, None)?;
        let kept = capabilities(None)?;
        set_capabilities(None, CapabilitySets { effective: kept.permitted, ..kept })?;
        // Otherwise the files of `/proc/self` belong to root.
        set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    }

    let user_map = format!("{} {} 1", image.user, geteuid().as_raw());
    let group_map = format!("{} {} 1", image.group, getegid().as_raw());
    unshare(CloneFlags::CLONE_NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", user_map)?;
    fs::write("/proc/self/gid_map", group_map)
}
