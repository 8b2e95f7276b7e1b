//! Makes an image the root of a sandbox. Runs in the init process, which has started on the host's libraries: those of
//! the image must not run while the process has capabilities.

use std::{
    ffi::CString,
    fs, io,
    os::unix::fs::{PermissionsExt as _, chown},
    path::Path,
};

use nix::sched::{CloneFlags, unshare};
use rustix::{
    mount::{MountFlags, UnmountFlags, mount, mount_bind_recursive, unmount},
    process::{DumpableBehavior, getegid, geteuid, pivot_root, set_dumpable_behavior},
    thread::{CapabilitySets, capabilities, set_capabilities, set_keep_capabilities},
};

use super::{
    bubblewrap::{IMAGE_PATH, SCRATCH_PATH},
    privileges::switch_user,
    protocol::ImageRequest,
};

/// Mounts the image with a writable layer in memory, enters it, and becomes its user. The process then has all
/// capabilities of a new user namespace, and must drop them. `host_user` owns the files on a node that runs as root.
pub(super) fn enter(image: &ImageRequest, host_user: Option<u32>) -> Result<(), String> {
    // Applies to the sandbox's own network. If it fails, only servers on low ports do not start.
    fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0").ok();
    mount_root(image, host_user).map_err(|error| {
        format!("cannot mount its image: {error} (images need overlayfs, and Linux 5.11 if the node is not root)")
    })?;
    become_account(image, host_user).map_err(|error| format!("cannot run as user {}: {error}", image.user))
}

fn mount_root(image: &ImageRequest, host_user: Option<u32>) -> io::Result<()> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    let size = CString::new(format!("size={}", image.writable_bytes))?;
    mount("tmpfs", SCRATCH_PATH, "tmpfs", flags, &*size)?;
    std::env::set_current_dir(SCRATCH_PATH)?;
    for folder in ["upper", "work", "root"] {
        fs::create_dir(folder)?;
        fs::set_permissions(folder, fs::Permissions::from_mode(0o755))?;
    }
    chown("upper", host_user, host_user)?;

    // In a user namespace, overlayfs may not use the trusted extended attributes.
    let attributes = if host_user.is_some() { "" } else { ",userxattr" };
    let options = CString::new(format!("lowerdir={IMAGE_PATH},upperdir=upper,workdir=work{attributes}"))?;
    mount("overlay", "root", "overlay", flags, &*options)?;
    for path in &image.mounts {
        mount_bind_recursive(path.as_str(), Path::new("root").join(path.trim_start_matches('/')))?;
    }

    std::env::set_current_dir("root")?;
    pivot_root(".", ".")?;
    unmount(".", UnmountFlags::DETACH)?;
    std::env::set_current_dir("/")
}

/// A user namespace shows the owner of the files under the id that the image expects.
fn become_account(image: &ImageRequest, host_user: Option<u32>) -> io::Result<()> {
    if let Some(user) = host_user {
        // Some hosts let only processes with capabilities create user namespaces.
        set_keep_capabilities(true)?;
        switch_user(user)?;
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
