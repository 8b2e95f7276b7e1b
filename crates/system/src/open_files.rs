//! The process's limit of open files. Keeps connections from taking the last ones, which Raft needs.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The most files that are kept from incoming connections.
const MAX_RESERVE: usize = 256;

/// Maximum number of files that this process may have open.
pub fn open_file_limit() -> usize {
    getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// Raises the soft limit to the hard one, which needs no privileges: distributions start services with 1,024 of the
/// many files that they allow. Returns the limit that holds now.
pub fn raise_open_file_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If that fails, the limit stays as it was.
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).ok();
    open_file_limit()
}

/// The files that this process had open when it opened another one.
#[derive(Debug, Clone, Copy)]
pub struct OpenFiles {
    used: usize,
    limit: usize,
}

impl OpenFiles {
    /// A new file gets the lowest free descriptor, so its number is a lower bound of the open files. If high numbers
    /// are refused to a kind of file, that many files stay for other kinds, and nothing has to be counted.
    pub fn below(new_file: &impl AsRawFd) -> Self {
        let used = usize::try_from(new_file.as_raw_fd()).unwrap_or_default();
        Self { used, limit: open_file_limit() }
    }

    /// Whether the new file may be a connection of a function to another host.
    pub const fn allows_egress(self) -> bool {
        self.used < self.limit - self.limit / 4
    }

    /// Whether the new file may be an incoming connection.
    pub fn allows_ingress(self) -> bool {
        self.used < self.limit - (self.limit / 8).min(MAX_RESERVE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outgoing_connections_are_refused_before_incoming_ones() {
        for (used, limit, expected) in [
            (767, 1_024, [true, true]),
            (768, 1_024, [false, true]),
            (896, 1_024, [false, false]),
            (19_743, 20_000, [false, true]),
            (19_744, 20_000, [false, false]),
            (1 << 20, usize::MAX, [true, true]),
        ] {
            let files = OpenFiles { used, limit };
            assert_eq!([files.allows_egress(), files.allows_ingress()], expected, "{used} of {limit}");
        }
    }
}
