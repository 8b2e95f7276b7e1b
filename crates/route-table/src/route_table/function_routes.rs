//! The routes of one function, by the paths that the function sees.

use std::{ops::ControlFlow, sync::Arc};

use super::{HostPriority, RouteEntry, function_pattern::FunctionPattern, segment_tree::SegmentTree};

/// The routes of one function on one host.
#[derive(Default)]
pub(super) struct FunctionTree {
    /// Each route with an index in its `function_patterns`.
    patterns: SegmentTree<(Arc<RouteEntry>, usize)>,
    guarded_routes: usize,
    restricted_routes: usize,
}

/// The routes of one function that match a request's host.
pub(crate) struct FunctionRoutes<'t> {
    trees: [(HostPriority, Option<&'t FunctionTree>); 3],
    /// Whether a route other than the request's own is guarded.
    pub(crate) has_other_guards: bool,
}

/// A pattern of a route that matches a folded path.
pub(crate) struct PatternMatch<'t> {
    pub(crate) entry: &'t Arc<RouteEntry>,
    pub(crate) pattern: &'t FunctionPattern,
    pub(crate) host_priority: HostPriority,
}

impl FunctionTree {
    pub(super) fn insert(&mut self, entry: &Arc<RouteEntry>) {
        for (index, pattern) in entry.function_patterns.iter().enumerate() {
            self.patterns.values_mut(pattern.keys()).push((Arc::clone(entry), index));
        }
        self.guarded_routes += usize::from(entry.is_guarded);
        self.restricted_routes += usize::from(entry.is_restricted);
    }
}

impl<'t> FunctionRoutes<'t> {
    /// `None` if no route but `own` has restrictions.
    pub(super) fn new(trees: [(HostPriority, Option<&'t FunctionTree>); 3], own: &RouteEntry) -> Option<Self> {
        let present = || trees.iter().filter_map(|(_, tree)| *tree);
        let restricted: usize = present().map(|tree| tree.restricted_routes).sum();
        let guarded: usize = present().map(|tree| tree.guarded_routes).sum();
        let has_other_guards = guarded > usize::from(own.is_guarded);
        (restricted > usize::from(own.is_restricted)).then_some(Self { trees, has_other_guards })
    }

    pub(crate) fn has_several_hosts(&self) -> bool {
        self.trees.iter().filter(|(_, tree)| tree.is_some()).count() > 1
    }

    /// Visits all patterns that match a folded path, with or without a final slash.
    pub(crate) fn visit(&self, folded: &str, mut visit: impl FnMut(PatternMatch<'t>)) {
        let path = folded.trim_end_matches('/');
        for (host_priority, tree) in self.trees {
            let Some(tree) = tree else { continue };
            let _visited_all = tree.patterns.visit(path.split('/').skip(1).chain([""]), &mut |matched| {
                for (entry, index) in matched.values {
                    let pattern = &entry.function_patterns[*index];
                    // The tree does not know the text around parameters.
                    if pattern.matches_folded(path) {
                        visit(PatternMatch { entry, pattern, host_priority });
                    }
                }
                ControlFlow::Continue(())
            });
        }
    }
}
