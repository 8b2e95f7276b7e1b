//! The process's limit of open files. Each connection takes one.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Files that a small limit leaves for other purposes than connections.
const SMALL_RESERVE: usize = 1_024;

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

/// Number of connections for a limit of open files. A quarter of the files stays for other listeners, peers and the
/// disk; of a small limit up to half.
pub fn max_connections_for(files: usize) -> usize {
    files - (files / 4).max((files / 2).min(SMALL_RESERVE))
}

/// A limit of open files that allows this many connections.
pub fn open_files_for(connections: usize) -> usize {
    connections.saturating_add(connections.div_ceil(3).max(connections.min(SMALL_RESERVE)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_other_purposes() {
        let table = [(256, 128), (1_024, 512), (2_048, 1_024), (4_096, 3_072), (20_000, 15_000), (1 << 20, 786_432)];
        for (files, connections) in table {
            assert_eq!(max_connections_for(files), connections);
        }
    }

    #[test]
    fn the_suggested_limit_allows_the_configured_connections() {
        for connections in 1..20_000 {
            let allowed = max_connections_for(open_files_for(connections));
            assert!((connections..=connections + 1).contains(&allowed), "{connections}: {allowed}");
        }
    }
}
