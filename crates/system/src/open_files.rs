//! Keeps connections from taking the last open files, which Raft needs.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, getrlimit};

/// The most files that are kept from incoming connections.
const MAX_RESERVE: u64 = 256;

/// The files that this process had open when it opened another one.
#[derive(Debug, Clone, Copy)]
pub struct OpenFiles {
    used: u64,
    limit: u64,
}

impl OpenFiles {
    /// A new file gets the lowest free descriptor, so its number is a lower bound of the open files. If high numbers
    /// are refused to a kind of file, that many files stay for other kinds, and nothing has to be counted.
    pub fn below(new_file: &impl AsRawFd) -> Self {
        let used = u64::try_from(new_file.as_raw_fd()).unwrap_or_default();
        Self { used, limit: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) }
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
            (1 << 20, u64::MAX, [true, true]),
        ] {
            let files = OpenFiles { used, limit };
            assert_eq!([files.allows_egress(), files.allows_ingress()], expected, "{used} of {limit}");
        }
    }
}
