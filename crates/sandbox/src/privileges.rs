//! How the init process gives up its user and its capabilities.

use std::{io, os::fd::AsFd as _};

use rustix::{
    process::{Gid, Uid},
    thread::{
        CapabilitySet, CapabilitySets, capability_is_in_bounding_set, remove_capability_from_bounding_set,
        set_capabilities, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
    },
};

/// Becomes an ordinary user of the host, with a supplementary group if there is one.
pub(crate) fn switch_user(user: u32, group: Option<u32>) -> io::Result<()> {
    let uid = Uid::from_raw(user);
    let gid = Gid::from_raw(user);
    // Programs open their output by name (`/dev/stdout`), which needs its ownership.
    for output in [io::stdout().as_fd(), io::stderr().as_fd()] {
        rustix::fs::fchown(output, Some(uid), Some(gid))?;
    }
    set_thread_groups(group.map(Gid::from_raw).as_slice())?;
    set_thread_res_gid(gid, gid, gid)?;
    Ok(set_thread_res_uid(uid, uid, uid)?)
}

/// Removes all other capabilities from the bounding set, which limits what programs can gain.
pub(crate) fn limit_bounding_set(kept: CapabilitySet) -> io::Result<()> {
    for number in 0..u64::BITS {
        let capability = CapabilitySet::from_bits_retain(1 << number);
        match capability_is_in_bounding_set(capability) {
            Ok(true) if !kept.contains(capability) => remove_capability_from_bounding_set(capability)?,
            Ok(_) => {}
            // The kernel has no capabilities from this number on.
            Err(_) => break,
        }
    }
    Ok(())
}

pub(crate) fn limit_capabilities(kept: CapabilitySet) -> io::Result<()> {
    let inheritable = CapabilitySet::empty();
    Ok(set_capabilities(None, CapabilitySets { effective: kept, permitted: kept, inheritable })?)
}
