//! Finds the WSGI or ASGI application in a module.

use super::{
    expression::{Call, Expression, Scope},
    modules::PythonModule,
    outline::{Assignment, Function, Outline},
};

/// The names under which servers look for an application.
const USUAL_NAMES: [&str; 2] = ["app", "application"];

/// The calls that create an application, with the name of its kind.
const CONSTRUCTORS: [(&str, &str, Interface); 19] = [
    ("get_wsgi_application", "Django", Interface::Wsgi),
    ("get_asgi_application", "Django", Interface::Asgi),
    ("Flask", "Flask", Interface::Wsgi),
    ("APIFlask", "Flask", Interface::Wsgi),
    ("Bottle", "Bottle", Interface::Wsgi),
    ("default_app", "Bottle", Interface::Wsgi),
    ("falcon.App", "Falcon", Interface::Wsgi),
    ("falcon.API", "Falcon", Interface::Wsgi),
    ("make_wsgi_app", "Pyramid", Interface::Wsgi),
    ("Dash", "Dash", Interface::Wsgi),
    ("FastAPI", "FastAPI", Interface::Asgi),
    ("Starlette", "Starlette", Interface::Asgi),
    ("FastHTML", "FastHTML", Interface::Asgi),
    ("fast_app", "FastHTML", Interface::Asgi),
    ("Quart", "Quart", Interface::Asgi),
    ("Litestar", "Litestar", Interface::Asgi),
    ("Sanic", "Sanic", Interface::Asgi),
    ("asgi.App", "Falcon", Interface::Asgi),
    ("ASGIApp", "an ASGI application", Interface::Asgi),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Interface {
    Wsgi,
    Asgi,
}

/// The object that a server loads.
pub(super) struct Application<'a> {
    pub(super) kind: &'static str,
    pub(super) interface: Interface,
    pub(super) module: &'a PythonModule,
    pub(super) object: String,
    /// Whether `object` is a function that returns the application.
    pub(super) is_factory: bool,
}

impl<'a> Application<'a> {
    pub(super) fn find(module: &'a PythonModule) -> Option<Self> {
        let outline = &module.outline;
        // A list may have applications that are mounted in another.
        let mut objects = outline.variables().filter(|variable| variable.value.items().is_empty());
        let direct = objects.find_map(|it| Some((&it.target, find_kind(outline, &it.value.calls())?)));
        if let Some((name, (kind, interface))) = direct {
            let object = if kind == "Dash" { find_dash_server(outline, name) } else { name.clone() };
            return Some(Self { kind, interface, module, object, is_factory: false });
        }

        // An object that keeps the application in an attribute is not one itself.
        let attributes = outline.assignments().filter(|assignment| assignment.target.starts_with("self."));
        let kept: Vec<_> = attributes.flat_map(|assignment| assignment.value.calls()).collect();
        let creations = outline.calls.iter().filter(|call| find_kind(outline, &[call]).is_some());
        let creations: Vec<_> = creations.filter(|call| !kept.contains(call)).collect();
        match find_kind(outline, &creations) {
            Some((kind, interface)) => {
                let (object, is_factory) = find_created_object(outline)?;
                Some(Self { kind, interface, module, object: object.to_owned(), is_factory })
            }
            None => Self::find_without_framework(module),
        }
    }

    /// The object that a module creates with this factory. That module may pass settings, and add routes.
    pub(super) fn find_product(&self, module: &'a PythonModule) -> Option<Self> {
        let outline = &module.outline;
        let is_product = |variable: &&Assignment| {
            (USUAL_NAMES.contains(&&*variable.target) || matches!(module.last_name(), "wsgi" | "asgi"))
                && variable.value.calls().iter().any(|call| outline.is_call_of(call, &self.object))
        };
        // Workers and scripts create an application only to enter its context.
        let is_server = module.is_usual() || !outline.mentions("app_context");
        let product = outline.variables().find(is_product).filter(|_| self.is_factory && is_server)?;
        Some(Self { module, object: product.target.clone(), is_factory: false, ..*self })
    }

    /// The variable `app` or `application` of a usual module, whatever creates it.
    pub(super) fn find_unknown(module: &'a PythonModule, interface: Interface) -> Option<Self> {
        let object = find_usual_variable(&module.outline).filter(|_| module.is_usual())?;
        Some(Self::unknown(module, interface, object))
    }

    fn find_without_framework(module: &'a PythonModule) -> Option<Self> {
        let outline = &module.outline;
        for function in outline.functions().filter(|function| USUAL_NAMES.contains(&&*function.name)) {
            match &function.parameters[..] {
                [_environ, _start_response] => return Some(Self::unknown(module, Interface::Wsgi, &function.name)),
                [_scope, _receive, _send] => return Some(Self::unknown(module, Interface::Asgi, &function.name)),
                _ => {}
            }
        }

        // These files exist only for a server, whatever creates their object.
        let interface = match module.last_name() {
            "wsgi" => Interface::Wsgi,
            "asgi" => Interface::Asgi,
            _ => return None,
        };
        let members = outline.imports.iter().filter(|import| import.scope == Scope::Module && import.member.is_some());
        let imported = members.map(|import| import.alias.as_str()).find(|name| USUAL_NAMES.contains(name));
        Some(Self::unknown(module, interface, find_usual_variable(outline).or(imported)?))
    }

    fn unknown(module: &'a PythonModule, interface: Interface, object: &str) -> Self {
        let kind = if interface == Interface::Asgi { "an ASGI application" } else { "a WSGI application" };
        Self { kind, interface, module, object: object.to_owned(), is_factory: false }
    }
}

pub(super) fn is_created_in(outline: &Outline) -> bool {
    find_kind(outline, &outline.calls.iter().collect::<Vec<_>>()).is_some()
}

/// The kind of the first application that one of the calls creates.
fn find_kind(outline: &Outline, calls: &[&Call]) -> Option<(&'static str, Interface)> {
    let find = |call: &&Call| CONSTRUCTORS.into_iter().find(|(name, ..)| outline.is_call_of(call, name));
    calls.iter().find_map(find).map(|(_, kind, interface)| (kind, interface))
}

/// The application of Dash is its attribute `server`. Gunicorn needs a variable for it.
fn find_dash_server(outline: &Outline, dash: &str) -> String {
    let server = format!("{dash}.server");
    let alias = outline.variables().find(|variable| variable.value.is_name(&server));
    alias.map_or(server, |alias| alias.target.clone())
}

fn find_usual_variable(outline: &Outline) -> Option<&str> {
    outline.variables().map(|variable| variable.target.as_str()).find(|name| USUAL_NAMES.contains(name))
}

/// For an application that a function creates: the variable with its result, or else the function, as a factory.
fn find_created_object(outline: &Outline) -> Option<(&str, bool)> {
    let is_creator = |call: &&Call| {
        outline.functions().any(|function| function.name == call.function && returns_application(outline, function))
    };
    let result = outline.variables().find(|variable| variable.value.calls().iter().any(is_creator));
    if let Some(variable) = find_usual_variable(outline).or(result.map(|variable| variable.target.as_str())) {
        return Some((variable, false));
    }
    let is_named_so = |function: &Function| USUAL_NAMES.iter().any(|name| function.name.ends_with(&format!("_{name}")));
    let factory = outline.functions().find(|function| !function.needs_arguments && is_named_so(function))?;
    Some((&factory.name, true))
}

fn returns_application(outline: &Outline, function: &Function) -> bool {
    let creates = |expression: &Expression| find_kind(outline, &expression.calls()).is_some();
    let is_returned = |local: &Assignment| function.results.iter().any(|result| result.is_name(&local.target));
    function.results.iter().any(creates)
        || outline.assignments().any(|it| it.scope == function.body && is_returned(it) && creates(&it.value))
}
