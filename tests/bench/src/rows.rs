//! The rows of the table of benchmarks: what each measures, the threshold that it must meet, and its target.
//!
//! There is one file per row, or per pair of rows with the same method. Rows do not use each other: what they share is
//! in `methods`.

pub(crate) mod accepted;
mod backlog;
mod burst_links;
mod cached;
mod cold;
mod counter;
mod density;
mod deploys;
mod fairness;
mod forwarded;
mod hello;
mod identical;
mod image;
mod impatient;
pub(crate) mod keys;
pub(crate) mod objects;
mod outage;
mod overload;
mod private;
mod program;
mod simulated;
mod site;
mod slow_node;
mod subscribers;
mod warm;
mod writes;

use std::{pin::Pin, time::Duration};

use anyhow::Context as _;

use crate::{context::BenchContext, results::RowResult};

/// A measurement that is running.
pub(crate) type Measurement<'a> = Pin<Box<dyn Future<Output = anyhow::Result<RowResult>> + 'a>>;

/// One row of the table.
#[derive(Clone, Copy)]
pub(crate) struct BenchRow {
    /// Its name on the command line, and as a heading.
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// What must be met, as text. The row's claims have the numbers.
    pub(crate) threshold: &'static str,
    pub(crate) target: &'static str,
    pub(crate) measure: for<'a> fn(&'a BenchContext) -> Measurement<'a>,
}

impl BenchRow {
    /// The longest that a measurement may take.
    pub(crate) const fn time_limit(quick: bool) -> Duration {
        Duration::from_secs(if quick { 480 } else { 1_200 })
    }
}

/// All rows, in the order of the page.
pub(crate) const ALL_ROWS: &[BenchRow] = &[
    BenchRow {
        name: "fresh",
        title: "Wasm hello, a fresh instance per call, the whole gateway on, beside `wasmtime serve`",
        threshold: "2.2 times its rate",
        target: "3.5 times",
        measure: |context| Box::pin(hello::run_fresh(context)),
    },
    BenchRow {
        name: "reuse",
        title: "Wasm hello, instances reused, beside `wasmtime serve --max-instance-reuse-count 1000`",
        threshold: "1.1 times its rate",
        target: "1.5 times",
        measure: |context| Box::pin(hello::run_reuse(context)),
    },
    BenchRow {
        name: "forwarded",
        title: "What a call costs more when another node runs it, on both nodes, beside nginx's hop to the same kind \
                of origin",
        threshold: "3 times nginx's hop",
        target: "1.5 times",
        measure: |context| Box::pin(forwarded::run(context)),
    },
    BenchRow {
        name: "cached",
        title: "A reply from the cache, beside nginx `proxy_cache`",
        threshold: "0.7 times its rate",
        target: "1.0 times",
        measure: |context| Box::pin(cached::run_cached(context)),
    },
    BenchRow {
        name: "coalesced",
        title: "A reply shared with others in flight, beside a hit of nginx `proxy_cache`, by processor time",
        threshold: "0.7 times nginx",
        target: "1.0 times",
        measure: |context| Box::pin(cached::run_coalesced(context)),
    },
    BenchRow {
        name: "files",
        title: "Static files, beside nginx",
        threshold: "1.0 times its processor time; 1.5 for 1 MiB without TLS",
        target: "the same",
        measure: |context| Box::pin(site::run_files(context)),
    },
    BenchRow {
        name: "visitors",
        title: "A TLS handshake, a page of 1 KiB and three files of 20 KiB, beside nginx",
        threshold: "0.7 times its processor time, all sessions resumed",
        target: "the same",
        measure: |context| Box::pin(site::run_visitors(context)),
    },
    BenchRow {
        name: "subscribers",
        title: "Server-sent events for 12,000 subscribers on one node, beside Nchan",
        threshold: "1.0 times its processor time and memory",
        target: "the same",
        measure: |context| Box::pin(subscribers::run(context)),
    },
    BenchRow {
        name: "counter",
        title: "A script that adds to one key, beside one that does nothing; 3 nodes, 256 connections",
        threshold: "2.0 times its processor time",
        target: "the same",
        measure: |context| Box::pin(counter::run(context)),
    },
    BenchRow {
        name: "cold",
        title: "The first call on a node that never ran the function; its artifact is local and compiled",
        threshold: "p99 10 ms",
        target: "p99 2 ms",
        measure: |context| Box::pin(cold::run(context)),
    },
    BenchRow {
        name: "warm",
        title: "What the platform adds to a warm call's own time, at 70 % load, open loop",
        threshold: "p50 0.3 ms, p99 2 ms",
        target: "p50 0.1 ms, p99 1 ms",
        measure: |context| Box::pin(warm::run(context)),
    },
    BenchRow {
        name: "program",
        title: "What the platform adds to a call of a warm program (an HTTP server), beside a call of the program \
                itself",
        threshold: "p50 0.15 ms",
        target: "p50 0.1 ms",
        measure: |context| Box::pin(program::run(context)),
    },
    BenchRow {
        name: "private",
        title: "Certificates, tokens and sealed gossip: what a call costs more than with `--insecure`",
        threshold: "20 µs of processor",
        target: "10 µs",
        measure: |context| Box::pin(private::run(context)),
    },
    BenchRow {
        name: "writes",
        title: "Catalog writes, 3 nodes, 64 writers, beside etcd 3.4",
        threshold: "1.0 times its rate",
        target: "1.5 times",
        measure: |context| Box::pin(writes::run(context)),
    },
    BenchRow {
        name: "keys",
        title: "Writes to a key-value store, 3 nodes, 64 and 256 clients, beside etcd 3.4",
        threshold: "1.0 times its rate",
        target: "1.5 times",
        measure: |context| Box::pin(keys::run(context)),
    },
    BenchRow {
        name: "accepted",
        title: "Accepted asynchronous calls, 3 nodes, 64 and 256 clients, beside a work queue of NATS JetStream",
        threshold: "0.8 times its rate",
        target: "1.4 times",
        measure: |context| Box::pin(accepted::run(context)),
    },
    BenchRow {
        name: "backlog",
        title: "Many asynchronous calls that wait: memory, and the p99 of other calls and of catalog writes",
        threshold: "p99 1.1 times that without them",
        target: "1.05 times",
        measure: |context| Box::pin(backlog::run(context)),
    },
    BenchRow {
        name: "objects",
        title: "Uploads and downloads of objects, 3 nodes, beside SeaweedFS",
        threshold: "1.0 times its throughput",
        target: "1.5 times",
        measure: |context| Box::pin(objects::run(context)),
    },
    BenchRow {
        name: "outage",
        title: "Writes after `kill -9` of the leader, and calls meanwhile",
        threshold: "p99 5 s",
        target: "p99 2 s, no failed call",
        measure: |context| Box::pin(outage::run(context)),
    },
    BenchRow {
        name: "deploys",
        title: "Deploys in a row on three nodes, with calls through every gateway",
        threshold: "no failed call, 250 ms more than without a deploy",
        target: "100 ms",
        measure: |context| Box::pin(deploys::run(context)),
    },
    BenchRow {
        name: "overload",
        title: "Ten times the capacity offered, open loop",
        threshold: "goodput 80 % of peak",
        target: "90 %, recovered within 1 s",
        measure: |context| Box::pin(overload::run(context)),
    },
    BenchRow {
        name: "impatient",
        title: "2,000 connections that ignore `Retry-After` and repeat as soon as they are refused, closed loop",
        threshold: "goodput 85 % of peak, an answer within 30 s",
        target: "90 %",
        measure: |context| Box::pin(impatient::run(context)),
    },
    BenchRow {
        name: "fairness",
        title: "Two tenants, one floods: the other's p99 beside its own without the flood",
        threshold: "2.0 times",
        target: "1.5 times",
        measure: |context| Box::pin(fairness::run(context)),
    },
    BenchRow {
        name: "slow-node",
        title: "One of three nodes slowed threefold under load: time until its share has fallen by 80 %",
        threshold: "1 s",
        target: "0.2 s",
        measure: |context| Box::pin(slow_node::run(context)),
    },
    BenchRow {
        name: "image",
        title: "Thumbnails through a cluster of three, beside the same component in bare `wasmtime serve`",
        threshold: "5 % more processor time",
        target: "0 %",
        measure: |context| Box::pin(image::run(context)),
    },
    BenchRow {
        name: "density",
        title: "Thousands of functions registered on one node",
        threshold: "it works",
        target: "under 1 GiB, first call within the cold threshold",
        measure: |context| Box::pin(density::run(context)),
    },
    BenchRow {
        name: "identical",
        title: "Thousands of identical requests at once: one gateway, three, three with scope = \"cluster\"",
        threshold: "1, 3 and 1 executions, all answered",
        target: "the same",
        measure: |context| Box::pin(identical::run(context)),
    },
    BenchRow {
        name: "burst-links",
        title: "10,000 clients ask the image service for one new picture and open its link, three nodes, beside nginx",
        threshold: "1 execution, all answered; the link alone: 3 times nginx's p99 and CPU time",
        target: "1.5 times",
        measure: |context| Box::pin(burst_links::run(context)),
    },
    BenchRow {
        name: "simulated",
        title: "p99 beside an omniscient shortest queue, 1,000 simulated nodes at 70/90/95 % load",
        threshold: "1.2/1.5/2.0 times",
        target: "1.05/1.15/1.3 times",
        measure: |context| Box::pin(simulated::run(context)),
    },
];

/// Finds a row by its name.
pub(crate) fn find(name: &str) -> anyhow::Result<&'static BenchRow> {
    ALL_ROWS.iter().find(|row| row.name == name).with_context(|| {
        let names: Vec<_> = ALL_ROWS.iter().map(|row| row.name).collect();
        format!("unknown row {name:?}: expected one of {}", names.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_an_unknown_name_is_refused_with_the_list() {
        let names: std::collections::BTreeSet<_> = ALL_ROWS.iter().map(|row| row.name).collect();
        assert_eq!(names.len(), ALL_ROWS.len());
        let Err(error) = find("nonsense") else { panic!("found") };
        assert!(error.to_string().contains("overload"), "{error}");
    }
}
