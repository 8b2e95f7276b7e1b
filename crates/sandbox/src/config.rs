//! Settings of sandboxes.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Serialize};

/// What programs in a sandbox see of their host, and how much each process of a function may use. The limit of its
/// memory is part of the function's spec.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// The executable of bubblewrap.
    pub bubblewrap: PathBuf,
    /// Files and directories of the host that programs may read; missing ones are skipped, and a name may end with `*`.
    /// Your list replaces the default: the system's programs and libraries, and their files in `/etc`.
    pub readable: Vec<PathBuf>,
    /// Files and directories of the host that programs may read, besides the system's (`readable`). Missing ones are
    /// skipped, and a name may end with `*`.
    pub also_readable: Vec<PathBuf>,
    /// Maximum size of one file, and of each of `/tmp`, `/dev/shm` and the changes to an image or a package; these are
    /// also at most the function's `memory`.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub tmp_bytes: u64,
    /// Maximum number of processes and threads of an instance.
    pub processes: u32,
    /// Maximum number of open files per process; at most the node's own hard limit.
    pub open_files: u64,
    /// Maximum processor time of an instance, in percent of a core.
    pub cpu_percent: u32,
    /// The first user id for programs, if the node runs as root.
    pub first_user: u32,
    /// Number of user ids for programs, from `first-user` on. Images have the id after them.
    pub users: u32,
    /// How long it may take to create the sandbox of a process.
    #[serde(with = "humantime_serde")]
    pub start_timeout: Duration,
}

/// The system's programs and libraries, and the files in `/etc` that they need. None of them is secret.
const READABLE: [&str; 26] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/etc/alternatives",
    "/etc/ca-certificates/extracted",
    "/etc/chromium*",
    "/etc/crypto-policies",
    "/etc/fonts",
    "/etc/ImageMagick-*",
    "/etc/java*",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/mime.types",
    "/etc/os-release",
    "/etc/php*",
    "/etc/pki/ca-trust/extracted",
    "/etc/pki/tls/certs",
    "/etc/protocols",
    "/etc/python3*",
    "/etc/services",
    "/etc/ssl/cert.pem",
    "/etc/ssl/certs",
    "/etc/ssl/openssl.cnf",
];

impl Config {
    /// `readable` and `also-readable`, with patterns replaced by the paths that exist now. Blocks.
    pub(crate) fn readable_paths(&self) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        for path in self.readable.iter().chain(&self.also_readable).flat_map(|path| expand_pattern(path)) {
            // Bubblewrap fails if it has to create a link twice.
            if !paths.contains(&path) {
                paths.push(path);
            }
        }
        paths
    }
}

fn expand_pattern(path: &Path) -> Vec<PathBuf> {
    let prefix = path.file_name().and_then(|name| name.to_str()?.strip_suffix('*'));
    let (Some(prefix), Some(folder)) = (prefix, path.parent()) else { return vec![path.to_owned()] };
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).map(|entry| entry.path()).collect()
}

impl Default for Config {
    fn default() -> Self {
        Self {
            bubblewrap: "/usr/bin/bwrap".into(),
            readable: READABLE.map(PathBuf::from).into(),
            also_readable: Vec::new(),
            tmp_bytes: 512 << 20,
            processes: 1_024,
            open_files: 65_536,
            cpu_percent: 100,
            // Unused by the conventions of Linux distributions.
            first_user: 1_900_000_000,
            users: 1 << 16,
            start_timeout: Duration::from_secs(10),
        }
    }
}
