//! Divides the open files among the listeners. Together they must leave files for Raft, and a full gateway must leave
//! connections for peers and for operators.

use std::num::NonZeroUsize;

use onrush_server::{max_connections_for, open_files_for};
use tracing::warn;

/// The maximum number of connections of each listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConnectionBudget {
    pub(crate) gateway: NonZeroUsize,
    pub(crate) api: NonZeroUsize,
    pub(crate) peer: NonZeroUsize,
    /// For ACME challenges and redirects; `None` without that listener.
    pub(crate) plain_http: Option<NonZeroUsize>,
}

impl ConnectionBudget {
    /// Lowers the limits if they need more than this many open files.
    pub(crate) fn fit_into(self, open_files: usize) -> Self {
        let available = max_connections_for(open_files);
        if self.total() <= available {
            return self;
        }

        let at_most = |wanted: NonZeroUsize, limit| wanted.min(NonZeroUsize::new(limit).unwrap_or(NonZeroUsize::MIN));
        let api = at_most(self.api, available / 16);
        let peer = at_most(self.peer, available / 8);
        let plain_http = self.plain_http.map(|wanted| at_most(wanted, available / 16));
        let others = api.get() + peer.get() + plain_http.map_or(0, NonZeroUsize::get);
        let gateway = at_most(self.gateway, available.saturating_sub(others));
        warn!(
            gateway,
            api,
            peer,
            "open-file limit too low for the configured connections: raise it to {} (`ulimit -n`, or LimitNOFILE= of \
             the service)",
            open_files_for(self.total())
        );
        Self { gateway, api, peer, plain_http }
    }

    /// Connections for which files are left after all listeners have theirs. The gateway uses them for subscribers.
    pub(crate) fn spare_connections(self, open_files: usize) -> usize {
        max_connections_for(open_files).saturating_sub(self.total())
    }

    fn total(self) -> usize {
        let limits = [self.gateway, self.api, self.peer].into_iter().chain(self.plain_http);
        limits.fold(0, |total, limit| total.saturating_add(limit.get()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_listeners_together_leave_a_quarter_of_the_files() {
        let budget = |limits: [usize; 4]| {
            let [gateway, api, peer, plain_http] = limits.map(NonZeroUsize::new);
            ConnectionBudget { gateway: gateway.unwrap(), api: api.unwrap(), peer: peer.unwrap(), plain_http }
        };
        let defaults = [16_384, 2_048, 4_096, 0];
        for (configured, files, expected) in [
            (defaults, 30_038, defaults),
            (defaults, 20_000, [12_188, 937, 1_875, 0]),
            (defaults, 1_024, [416, 32, 64, 0]),
            ([16_384, 2_048, 4_096, 16_384], 4_096, [2_304, 192, 384, 192]),
            ([100_000, 10, 10, 0], 4_096, [3_052, 10, 10, 0]),
        ] {
            assert_eq!(budget(configured).fit_into(files), budget(expected), "{files} files");
        }
    }
}
