//! The other routes of a function that cover a request: those whose handler the function may run for it.
//!
//! Routes are compared by the paths that the function sees, so after `rewrite`. For each reading of the request, the
//! most specific route that matches exactly stands for the handler of a strict server. Lenient servers may run the
//! handler of any more specific route that matches in another case or with another final slash. Of equally specific
//! routes the request's own prevails, because the operator has written both.
//!
//! A route of a better host has priority. But the function may have one handler for all hosts, so a guard also holds
//! against a less specific path of a better host.

pub(super) mod routed_file; // the same for the other names of a static file

use std::{borrow::Cow, ptr, sync::Arc};

use http::{Method, request::Parts};
use onrush_filters::Inheritance;
use onrush_invoke::InvokeError;
use onrush_types::RouteSpec;

use super::{CoveringRoute, ambiguous_path, overrides::Overrides};
use crate::{
    path_readings::{PathReading, climbs_above, find_readings, fold_path, has_dot_segments, has_pair, is_unambiguous},
    route_table::{FunctionRoutes, HostPriority, PatternMatch, RouteEntry, Specificity},
};

/// A request on its way to the function of its route.
#[derive(Clone, Copy)]
pub(super) struct RoutedRequest<'r> {
    pub(super) parts: &'r Parts,
    pub(super) route: &'r RouteEntry,
    pub(super) host_priority: HostPriority,
    /// The path that the function gets.
    pub(super) function_path: &'r str,
    /// Whether routes are ranked by their paths alone. Hosts say nothing about a path that has been rewritten.
    pub(super) ignores_hosts: bool,
}

/// The priority of a route for a path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank<'t> {
    host: HostPriority,
    path: &'t [Specificity],
}

impl RoutedRequest<'_> {
    /// Adds the routes that cover the request. `routes` are those of its function, if any other has restrictions.
    ///
    /// # Errors
    /// `bad_request` if the path leaves its route by `..`, or if its readings cannot all be checked.
    pub(super) fn find_covering_routes(
        &self,
        routes: Option<&FunctionRoutes<'_>>,
        found: &mut Vec<CoveringRoute>,
    ) -> Result<(), InvokeError> {
        let path = self.function_path;
        let Some(routes) = routes else {
            let may_climb = has_pair(&RouteSpec::normal_path(path), *b"..") && !is_unambiguous(path);
            return if may_climb { self.check_readings(path, false).map(drop) } else { Ok(()) };
        };

        let too_many = || ambiguous_path("the request has too many x-original-url and x-rewrite-url headers");
        let overrides = Overrides::of(self.parts).ok_or_else(too_many)?;
        let mut cover = |reading: &PathReading<'_>| {
            let folded = fold_path(&reading.path);
            for method in overrides.methods.iter().chain([&self.parts.method]) {
                self.cover_reading(routes, reading, &folded, method, |entry, inheritance| {
                    CoveringRoute::add(found, Arc::clone(entry), inheritance);
                });
                if routes.has_other_guards && routes.has_several_hosts() && !self.ignores_hosts {
                    Self { ignores_hosts: true, ..*self }.cover_reading(
                        routes,
                        reading,
                        &folded,
                        method,
                        |entry, _| {
                            if entry.is_guarded {
                                CoveringRoute::add(found, Arc::clone(entry), Inheritance::Guards);
                            }
                        },
                    );
                }
            }
        };
        for path in overrides.paths.iter().map(String::as_str).chain([path]) {
            if is_unambiguous(path) {
                cover(&PathReading { path: Cow::Borrowed(path), is_alias: false });
            } else {
                self.check_readings(path, routes.has_other_guards)?.iter().for_each(&mut cover);
            }
        }
        Ok(())
    }

    /// The readings of a path, unless their dot segments are dangerous. Servers resolve dots at different points and
    /// some do it twice, so no dots are accepted if a guard depends on the result.
    fn check_readings<'p>(&self, path: &'p str, has_other_guards: bool) -> Result<Vec<PathReading<'p>>, InvokeError> {
        let readings = find_readings(path).map_err(|_| ambiguous_path("it mixes too many kinds of separators"))?;
        let patterns = self.route.function_patterns.iter();
        let normal = RouteSpec::normal_path(self.function_path);
        let depth =
            patterns.filter(|pattern| pattern.matches_exactly(&normal)).map(|pattern| pattern.fixed_depth()).max();
        let is_dangerous = |reading: &PathReading<'_>| {
            climbs_above(&reading.path, depth.unwrap_or(0)) || (has_other_guards && has_dot_segments(&reading.path))
        };
        if readings.iter().any(is_dangerous) {
            return Err(ambiguous_path("some servers find . or .. segments in it, which can lead out of its route"));
        }
        Ok(readings)
    }

    fn cover_reading(
        &self,
        routes: &FunctionRoutes<'_>,
        reading: &PathReading<'_>,
        folded: &str,
        method: &Method,
        mut cover: impl FnMut(&Arc<RouteEntry>, Inheritance),
    ) {
        let mut own = None;
        let mut strict = None;
        let mut has_candidates = false;
        routes.visit(folded, |matched| {
            let is_own = ptr::eq(&**matched.entry, self.route);
            has_candidates |= !is_own && matched.entry.is_restricted;
            if matched.entry.accepts(method)
                && ((is_own && reading.is_alias) || matched.pattern.matches_exactly(&reading.path))
            {
                let best = if is_own { &mut own } else { &mut strict };
                *best = (*best).max(Some(self.rank(&matched)));
            }
        });
        if !has_candidates {
            return;
        }
        let own = own.or_else(|| self.assumed_rank(reading, method));
        let strict = strict.max(own);

        routes.visit(folded, |matched| {
            let rank = Some(self.rank(&matched));
            let competes = rank > strict || (rank == strict && own != strict);
            if competes
                && !ptr::eq(&**matched.entry, self.route)
                && let Some(inheritance) = self.inheritance(&matched, method, strict)
            {
                cover(matched.entry, inheritance);
            }
        });
    }

    fn rank<'t>(&self, matched: &PatternMatch<'t>) -> Rank<'t> {
        let ignores_host = self.ignores_hosts || matched.pattern.is_rewritten;
        Rank {
            host: if ignores_host { self.host_priority } else { matched.host_priority },
            path: &matched.pattern.rank,
        }
    }

    /// The rank of the request's own route for a reading that none of its patterns matches.
    fn assumed_rank(&self, reading: &PathReading<'_>, method: &Method) -> Option<Rank<'_>> {
        let normal = RouteSpec::normal_path(self.function_path);
        let patterns = self.route.function_patterns.iter().filter(|pattern| pattern.matches_exactly(&normal));
        let path = match patterns.map(|pattern| pattern.rank.as_slice()).max() {
            Some(rank) => reading.is_alias.then_some(rank)?,
            // The results of a regular expression are not known in advance.
            None => &[Specificity::Rest],
        };
        self.route.accepts(method).then_some(Rank { host: self.host_priority, path })
    }

    /// Which filters of a competing route apply.
    fn inheritance(
        &self,
        matched: &PatternMatch<'_>,
        method: &Method,
        strict: Option<Rank<'_>>,
    ) -> Option<Inheritance> {
        let other = matched.entry;
        if other.accepts(method) {
            // The headers of a route such as `/de`, rewritten to `/`, belong to its own path and not to the handler.
            let is_same_path = !matched.pattern.is_rewritten || other.has_rewrite_of(self.route);
            return other.is_restricted.then_some(if is_same_path {
                Inheritance::Headers
            } else {
                Inheritance::Limits
            });
        }
        // Many handlers ignore the method. So a guard also holds for other methods, except that one which is only for
        // writes leaves reads open.
        let is_read = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        let covers_method = !is_read || other.accepts(&Method::GET);
        let is_as_specific = strict.is_none_or(|strict| matched.pattern.rank.as_slice() >= strict.path);
        let outranks = Some(self.rank(matched)) > strict;
        (other.is_guarded && covers_method && is_as_specific && outranks).then_some(Inheritance::Guards)
    }
}
