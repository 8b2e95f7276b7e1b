//! A tree of path patterns that yields all matches of a path, the most specific first. Routers such as matchit yield
//! only the best one, which is not enough if its route lacks the request's method.

use std::{collections::BTreeMap, ops::ControlFlow};

use onrush_types::PathSegment;

/// Values by pattern. The names of parameters are ignored.
pub(super) struct SegmentTree<T> {
    literals: BTreeMap<String, Self>,
    parameter: Option<Box<Self>>,
    /// The values of the pattern that continues with `{*name}`.
    rest: Vec<T>,
    /// The values of the pattern that ends here.
    end: Vec<T>,
}

/// The values of a pattern that matches.
pub(super) struct TreeMatch<'t, T> {
    pub(super) values: &'t [T],
    /// Whether the pattern ends with `{*name}`, and the path has nothing left for it.
    pub(super) has_empty_rest: bool,
}

impl<T> Default for SegmentTree<T> {
    fn default() -> Self {
        Self { literals: BTreeMap::new(), parameter: None, rest: Vec::new(), end: Vec::new() }
    }
}

impl<T> SegmentTree<T> {
    /// The values of a pattern, which is added if it is new.
    pub(super) fn values_mut<'p>(&mut self, pattern: impl Iterator<Item = PathSegment<'p>>) -> &mut Vec<T> {
        let mut node = self;
        for segment in pattern {
            node = match segment {
                PathSegment::Literal(text) => node.literals.entry(text.to_owned()).or_default(),
                PathSegment::Parameter(_) => node.parameter.get_or_insert_default(),
                PathSegment::Rest(_) => return &mut node.rest,
            };
        }
        &mut node.end
    }

    /// Visits the patterns that match these segments until `visit` breaks: at each position a literal first, then
    /// `{name}`, then `{*name}`. A path with a final slash ends with an empty segment.
    pub(super) fn visit<'t, 'p>(
        &'t self,
        mut segments: impl Iterator<Item = &'p str> + Clone,
        visit: &mut impl FnMut(TreeMatch<'t, T>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let Some(segment) = segments.next() else {
            if self.end.is_empty() {
                return ControlFlow::Continue(());
            }
            return visit(TreeMatch { values: &self.end, has_empty_rest: false });
        };
        if let Some(child) = self.literals.get(segment) {
            child.visit(segments.clone(), visit)?;
        }
        if let Some(child) = self.parameter.as_ref().filter(|_| !segment.is_empty()) {
            child.visit(segments.clone(), visit)?;
        }
        if self.rest.is_empty() {
            return ControlFlow::Continue(());
        }
        visit(TreeMatch { values: &self.rest, has_empty_rest: segment.is_empty() && segments.next().is_none() })
    }
}
