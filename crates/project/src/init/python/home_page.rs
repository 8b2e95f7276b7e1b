//! Finds out whether an application has a public page at `/`. Such a page tells whether it works.

use super::modules::{Application, PythonModule};

pub(super) fn exists(application: &Application<'_>, modules: &[PythonModule]) -> bool {
    if application.kind == "Django" {
        let (package, _) = application.module.name.rsplit_once('.').unwrap_or_default();
        return has_empty_pattern(&format!("{package}.urls"), modules);
    }

    if has_plain_page(application.module, &application.object) {
        return true;
    }
    if !mounts_routers_at_root(modules) {
        return false;
    }
    modules.iter().any(|module| module.text.lines().filter_map(find_plain_router).any(|it| has_plain_page(module, it)))
}

fn has_plain_page(module: &PythonModule, object: &str) -> bool {
    let lines: Vec<_> = module.text.lines().collect();
    lines.windows(2).any(|pair| is_plain_route(pair[0], object) && is_plain_handler(pair[1]))
}

/// Whether the project adds blueprints or routers, and all of them without an option such as a prefix.
fn mounts_routers_at_root(modules: &[PythonModule]) -> bool {
    let mut has_router = false;
    for line in modules.iter().flat_map(|module| module.text.lines()) {
        if line.contains(".register_blueprint(") || line.contains(".include_router(") {
            if line.contains(',') || !line.contains(')') {
                return false;
            }
            has_router = true;
        }
    }
    has_router
}

/// The variable to which the line assigns a blueprint or a router without options.
fn find_plain_router(line: &str) -> Option<&str> {
    let (name, value) = line.trim_end().split_once(" = ")?;
    (value == "APIRouter()" || (value.starts_with("Blueprint(") && value.ends_with(", __name__)"))).then_some(name)
}

/// Whether the line is a decorator for `GET /`, without options that may ask for a login.
fn is_plain_route(line: &str, object: &str) -> bool {
    let line = line.trim_end().replace('"', "'");
    let Some(call) = line.strip_prefix(&format!("@{object}.")) else { return false };
    matches!(call, "route('/')" | "get('/')" | "get('/', response_class=HTMLResponse)")
}

/// Whether the line starts a function that needs nothing but the request.
fn is_plain_handler(line: &str) -> bool {
    let Some(signature) = line.trim_start_matches("async ").strip_prefix("def ") else { return false };
    ["()", "(request)", "(request: Request)"].iter().any(|parameters| signature.contains(parameters))
}

/// Whether a module with Django's URLs has a view for the empty path, itself or in a module that it includes there.
fn has_empty_pattern(name: &str, modules: &[PythonModule]) -> bool {
    let Some(view) = find_empty_pattern(name, modules) else { return false };
    let Some(included) = view.strip_prefix("include(") else { return true };
    let name = included.split(['"', '\'']).nth(1).unwrap_or_default();
    find_empty_pattern(name, modules).is_some_and(|view| !view.starts_with("include("))
}

/// The rest of the first line such as `path("", views.index),`.
fn find_empty_pattern<'m>(name: &str, modules: &'m [PythonModule]) -> Option<&'m str> {
    let module = modules.iter().find(|module| module.name == name)?;
    for line in module.text.lines().map(str::trim) {
        if let Some(view) = line.strip_prefix("path('',").or(line.strip_prefix("path(\"\",")) {
            return Some(view.trim_start());
        }
    }
    None
}
