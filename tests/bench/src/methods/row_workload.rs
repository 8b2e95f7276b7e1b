//! The rows on which builds can be compared: what is deployed and called, and which other system does the same.

use anyhow::Context as _;

/// The workload of a row that measures rates.
pub(crate) struct RowWorkload {
    pub(crate) row: &'static str,
    /// The roles of each node. The last node is called.
    pub(crate) roles: &'static [&'static str],
    /// With certificates and tokens.
    pub(crate) is_private: bool,
    pub(crate) deployment: Deployment,
    pub(crate) path: &'static str,
    pub(crate) query: &'static str,
    pub(crate) connections: usize,
    pub(crate) peer: RowPeer,
}

/// What is deployed.
pub(crate) enum Deployment {
    Guest {
        name: &'static str,
        options: &'static [&'static str],
    },
    /// A route with this filter.
    Route(&'static str),
}

/// The system that takes turns with both builds.
#[derive(Clone, Copy)]
pub(crate) enum RowPeer {
    Wasmtime {
        guest: &'static str,
        flags: &'static [&'static str],
    },
    NginxCache,
    NginxProxy,
    /// The measured build with `--insecure`.
    InsecureCluster,
}

const FRESH: RowWorkload = RowWorkload {
    row: "fresh",
    roles: &[""],
    is_private: false,
    deployment: Deployment::Guest { name: "hello", options: &[] },
    path: "/function/hello",
    query: "",
    connections: 64,
    peer: RowPeer::Wasmtime { guest: "hello", flags: &[] },
};

const REUSE: RowWorkload = RowWorkload {
    row: "reuse",
    deployment: Deployment::Guest { name: "hello", options: &["--reuse", "1000"] },
    peer: RowPeer::Wasmtime { guest: "hello", flags: &["--max-instance-reuse-count", "1000"] },
    ..FRESH
};

const FORWARDED: RowWorkload =
    RowWorkload { row: "forwarded", roles: &["worker,control", "gateway"], peer: RowPeer::NginxProxy, ..REUSE };

const CACHED: RowWorkload = RowWorkload {
    row: "cached",
    deployment: Deployment::Route("{ use = \"cache\", ttl = \"1h\" }"),
    path: "/shared",
    peer: RowPeer::NginxCache,
    ..FRESH
};

pub(crate) const WORKLOADS: &[RowWorkload] = &[
    FRESH,
    REUSE,
    FORWARDED,
    CACHED,
    RowWorkload {
        row: "coalesced",
        deployment: Deployment::Route("{ use = \"coalesce\" }"),
        query: "?sleep=10",
        connections: 512,
        ..CACHED
    },
    RowWorkload {
        row: "warm",
        deployment: Deployment::Guest { name: "work", options: &[] },
        path: "/function/work",
        query: "?us=100",
        connections: 8,
        peer: RowPeer::Wasmtime { guest: "work", flags: &[] },
        ..FRESH
    },
    RowWorkload { row: "private", is_private: true, peer: RowPeer::InsecureCluster, ..FORWARDED },
    RowWorkload {
        row: "image",
        deployment: Deployment::Guest { name: "image", options: &[] },
        path: "/function/image",
        query: "?w=160&h=160&fit=cover",
        connections: 8,
        peer: RowPeer::Wasmtime { guest: "image", flags: &[] },
        ..FRESH
    },
];

impl RowWorkload {
    pub(crate) fn find(row: &str) -> anyhow::Result<&'static Self> {
        WORKLOADS.iter().find(|workload| workload.row == row).with_context(|| {
            let rows: Vec<_> = WORKLOADS.iter().map(|workload| workload.row).collect();
            let rows = rows.join(", ");
            format!("the row {row} cannot compare two builds; these can: {rows}, overload, keys, accepted, objects")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_belongs_to_a_row() {
        for workload in WORKLOADS {
            assert!(crate::rows::find(workload.row).is_ok(), "{}", workload.row);
        }
    }
}
