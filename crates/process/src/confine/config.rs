//! Settings of sandboxes.

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};

/// What programs in a sandbox see of their host, and how much each process of a function may use. The limit of its
/// memory is part of the function's spec.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// The executable of bubblewrap.
    pub bubblewrap: PathBuf,
    /// Files and directories of the host that programs may read; missing ones are skipped. Your list replaces the
    /// default.
    pub readable: Vec<PathBuf>,
    /// Maximum size of `/tmp`, which counts towards the function's `memory`, and of one file.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub tmp_bytes: u64,
    /// Maximum number of processes and threads of an instance.
    pub processes: u32,
    /// Maximum number of open files per process.
    pub open_files: u64,
    /// Maximum processor time of an instance, in percent of a core.
    pub cpu_percent: u32,
    /// The first user id for programs, if the node runs as root.
    pub first_user: u32,
    /// Number of user ids for programs, from `first-user` on.
    pub users: u32,
    /// How long it may take to create the sandbox of a process.
    #[serde(with = "humantime_serde")]
    pub start_timeout: Duration,
}

/// The system's programs and libraries, and the files in `/etc` that they need. None of them is secret.
const READABLE: [&str; 13] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/etc/alternatives",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/pki/ca-trust/extracted",
    "/etc/pki/tls/certs",
    "/etc/ssl/certs",
    "/etc/ssl/openssl.cnf",
];

impl Default for Config {
    fn default() -> Self {
        Self {
            bubblewrap: "/usr/bin/bwrap".into(),
            readable: READABLE.map(PathBuf::from).into(),
            tmp_bytes: 512 << 20,
            processes: 1_024,
            open_files: 1_024,
            cpu_percent: 100,
            // Unused by the conventions of Linux distributions.
            first_user: 1_900_000_000,
            users: 1 << 16,
            start_timeout: Duration::from_secs(10),
        }
    }
}
