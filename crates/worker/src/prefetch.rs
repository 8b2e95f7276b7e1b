//! Which versions are prepared before their first call. Pure.

use std::sync::Arc;

use onrush_catalog::{Catalog, Function, FunctionVersion};

/// The functions whose latest versions are newest, newest first.
pub(crate) fn newest_functions(catalog: &Catalog, limit: usize) -> Vec<Arc<Function>> {
    let mut newest: Vec<_> = catalog.functions.values().collect();
    let newest_first = |function: &&Arc<Function>| std::cmp::Reverse(function.latest.revision);
    // Selects before it sorts: there may be ten thousand functions, of which a few hundred are wanted.
    if limit > 0 && limit < newest.len() {
        newest.select_nth_unstable_by_key(limit - 1, newest_first);
    }
    newest.truncate(limit);
    newest.sort_unstable_by_key(newest_first);
    newest.into_iter().cloned().collect()
}

/// A function's newest version, and the earlier ones with `warm` processes that an alias or a route names.
pub(crate) fn list_live_versions<'f>(catalog: &Catalog, function: &'f Function) -> Vec<&'f Arc<FunctionVersion>> {
    let earlier = function.versions.values().rev().skip(1);
    let named = earlier.filter(|it| it.spec.process.warm > 0 && catalog.names_version(&function.name, it.number));
    std::iter::once(&function.latest).chain(named).collect()
}
