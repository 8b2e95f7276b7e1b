//! Landlock: which files a program may open, independently of the mounts.

use std::path::PathBuf;

use landlock::{
    ABI, Access as _, AccessFs, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _,
    RulesetError, RulesetStatus, Scope, path_beneath_rules,
};

/// The minimum, from Linux 5.19.
const REQUIRED_ABI: ABI = ABI::V2;
/// Newer kernels also deny what this version adds.
const NEWEST_ABI: ABI = ABI::V6;

/// Restricts this thread and the program that it becomes: they can open `readable` paths, `/proc` and `/dev`, and
/// write only to `writable` paths and to devices. With `scopes_signals`, they can signal only their descendants.
pub(crate) fn restrict(readable: &[PathBuf], writable: &[&str], scopes_signals: bool) -> Result<(), String> {
    let status = enforce(readable, writable, scopes_signals).map_err(|error| error.to_string())?;
    match status {
        RulesetStatus::FullyEnforced | RulesetStatus::PartiallyEnforced => Ok(()),
        RulesetStatus::NotEnforced => Err("the kernel does not enforce it".to_owned()),
    }
}

fn enforce(readable: &[PathBuf], writable: &[&str], scopes_signals: bool) -> Result<RulesetStatus, RulesetError> {
    let mut scopes = Scope::from_all(NEWEST_ABI);
    if !scopes_signals {
        scopes.remove(Scope::Signal);
    }
    let device_access = AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::ReadDir | AccessFs::IoctlDev;
    let rules = Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(REQUIRED_ABI))?
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(NEWEST_ABI))?
        .scope(scopes)?
        .create()?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(NEWEST_ABI)))?
        .add_rules(path_beneath_rules(["/proc"], AccessFs::from_read(NEWEST_ABI)))?
        .add_rules(path_beneath_rules(["/dev"], device_access))?
        .add_rules(path_beneath_rules(writable, AccessFs::from_all(NEWEST_ABI)))?;
    Ok(rules.restrict_self()?.ruleset)
}
