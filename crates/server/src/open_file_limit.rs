//! How many connections a limit of open files allows. Each connection takes one.

/// Files that a small limit leaves for other purposes than connections.
const SMALL_RESERVE: usize = 1_024;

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
