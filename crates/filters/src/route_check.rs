//! Validation of a route's filters.

use onrush_types::{RouteFilter, RouteSpec};

use crate::{
    FilterProblem, GatewayCount,
    combination_rules::{RouteContext, check_combination, check_redirect, unknown_path_parameters},
    stack::build_stack,
};

/// All validation errors of a list of filters; empty if it is valid.
pub(crate) fn check_filters(filters: &[RouteFilter], route: RouteContext<'_>) -> Vec<FilterProblem> {
    let (stack, mut problems) = build_stack(filters, &GatewayCount::default());
    problems.extend(check_combination(filters, &stack, route));
    problems
}

/// All validation errors of a route's filters; empty if they are valid.
pub fn check_route(route: &RouteSpec, idempotent: bool) -> Vec<FilterProblem> {
    let mut problems = check_filters(&route.filters, RouteContext { idempotent, methods: &route.methods });
    problems.extend(unknown_path_parameters(&route.filters, &route.path));
    problems.extend(check_redirect(route));
    problems
}
