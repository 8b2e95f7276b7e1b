//! Finds out whether an application has a public page at `/`. Such a page tells whether it works.

use super::{
    application::Application,
    expression::{Call, Expression},
    modules::PythonModule,
    outline::Outline,
};

pub(super) fn exists(application: &Application<'_>, modules: &[PythonModule]) -> bool {
    if application.kind == "Django" {
        let (package, _) = application.module.name.rsplit_once('.').unwrap_or_default();
        return has_empty_pattern(&format!("{package}.urls"), modules);
    }
    has_plain_page(&application.module.outline, &application.object)
        || (mounts_routers_at_root(modules) && modules.iter().any(|module| has_router_with_page(&module.outline)))
}

/// Whether a function for `GET /` needs nothing but the request. A decorator below the route may ask for a login.
fn has_plain_page(outline: &Outline, object: &str) -> bool {
    let is_route = |call: &&Call| matches!(call.function.strip_prefix(object), Some(".route" | ".get"));
    let is_plain = |route: &Call| route.keywords.iter().all(|(keyword, _)| keyword == "response_class");
    outline.functions().filter(|function| function.parameters.iter().all(|name| name == "request")).any(|function| {
        let mut routes = function.decorators.iter().rev().map_while(Expression::as_call).take_while(is_route);
        routes.any(|route| route.text_at(0) == Some("/") && route.arguments.len() == 1 && is_plain(route))
    })
}

/// Whether the project adds blueprints or routers, and all of them without an option such as a prefix.
fn mounts_routers_at_root(modules: &[PythonModule]) -> bool {
    let mut mounts = Vec::new();
    for PythonModule { outline, .. } in modules {
        mounts.extend(outline.find_calls("register_blueprint"));
        mounts.extend(outline.find_calls("include_router"));
    }
    !mounts.is_empty() && mounts.iter().all(|call| call.has_only(1))
}

/// Whether a blueprint or a router without options has the page.
fn has_router_with_page(outline: &Outline) -> bool {
    let is_plain_router = |call: &Call| {
        (outline.is_call_of(call, "APIRouter") && call.has_only(0))
            || (outline.is_call_of(call, "Blueprint") && call.has_only(2))
    };
    outline.variables().any(|it| it.value.as_call().is_some_and(is_plain_router) && has_plain_page(outline, &it.target))
}

/// Whether a module with Django's URLs has a view for the empty path, itself or in a module that it includes there.
fn has_empty_pattern(name: &str, modules: &[PythonModule]) -> bool {
    let Some(view) = find_empty_pattern(name, modules) else { return false };
    let Some(include) = as_include(view) else { return true };
    let included = include.arguments.first().and_then(|argument| argument.strings().first().copied());
    included.and_then(|name| find_empty_pattern(name, modules)).is_some_and(|view| as_include(view).is_none())
}

fn as_include(view: &Expression) -> Option<&Call> {
    view.as_call().filter(|call| call.function == "include")
}

/// The view in the first call such as `path("", views.index)`.
fn find_empty_pattern<'m>(name: &str, modules: &'m [PythonModule]) -> Option<&'m Expression> {
    let module = modules.iter().find(|module| module.name == name)?;
    module.outline.find_calls("path").into_iter().find(|call| call.text_at(0) == Some(""))?.arguments.get(1)
}
