//! `simulated`: load balancing in simulated clusters. `./x sim` measures it, and this row only refers to its page.

use anyhow::ensure;

use crate::{context::BenchContext, results::RowResult};

pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let page = context.paths.root.join("docs/internals/load-balancing.md");
    ensure!(page.is_file(), "docs/internals/load-balancing.md is missing");
    let note = "`./x sim` measures this row. The figures are in [load-balancing.md](load-balancing.md).";
    Ok(RowResult { notes: vec![note.to_owned()], ..RowResult::default() })
}
