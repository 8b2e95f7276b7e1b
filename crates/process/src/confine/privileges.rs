//! How the init process gives up its user and its capabilities.

use std::{io, os::fd::AsFd as _};

use rustix::{
    process::{Gid, Uid},
    thread::{
        CapabilitySet, CapabilitySets, capability_is_in_bounding_set, remove_capability_from_bounding_set,
        set_capabilities, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
    },
};

/// Becomes an ordinary user of the host.
pub(super) fn switch_user(user: u32) -> io::Result<()> {
    let uid = Uid::from_raw(user);
    let gid = Gid::from_raw(user);
    // Programs open their output by name (`/dev/stdout`), which needs its ownership.
    for output in [io::stdout().as_fd(), io::stderr().as_fd()] {
        rustix::fs::fchown(output, Some(uid), Some(gid))?;
    }
    set_thread_groups(&[])?;
    set_thread_res_gid(gid, gid, gid)?;
    Ok(set_thread_res_uid(uid, uid, uid)?)
}

/// Removes all capabilities from the bounding set, which limits what programs can gain.
pub(super) fn clear_bounding_set() -> io::Result<()> {
    for number in 0..u64::BITS {
        let capability = CapabilitySet::from_bits_retain(1 << number);
        match capability_is_in_bounding_set(capability) {
            Ok(true) => remove_capability_from_bounding_set(capability)?,
            Ok(false) => {}
            // The kernel has no capabilities from this number on.
            Err(_) => break,
        }
    }
    Ok(())
}

pub(super) fn drop_capabilities() -> io::Result<()> {
    let none = CapabilitySet::empty();
    Ok(set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?)
}
