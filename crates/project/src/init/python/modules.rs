//! The source files of a Python project, and the applications and handlers in them.

use std::path::Path;

use crate::init::project::{is_word, read_text};

/// Modules that usually have the application, the likeliest first.
const USUAL_MODULES: [&str; 7] = ["wsgi", "asgi", "app", "main", "server", "application", "api"];

const SKIPPED_FOLDERS: [&str; 8] =
    ["tests", "test", "docs", "examples", "migrations", "vendor", "node_modules", "site-packages"];

/// Enough for `src/com/example/shop/api/main.py`.
const MAX_DEPTH: usize = 6;
const MAX_MODULES: usize = 2_000;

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

/// A source file.
pub(super) struct PythonModule {
    /// Relative to the project, such as `src/shop/app.py`.
    pub(super) path: String,
    /// The folder from which it is imported, such as `src/`; empty for the project's.
    pub(super) root: String,
    /// Such as `shop.app`.
    pub(super) name: String,
    pub(super) text: String,
    /// Whether `root` has Django's `manage.py`.
    pub(super) has_manage_script: bool,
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

/// The modules of the directory and of those below it, the likeliest first.
pub(super) fn read_modules(directory: &Path) -> Vec<PythonModule> {
    let mut walk = ignore::WalkBuilder::new(directory);
    walk.max_depth(Some(MAX_DEPTH)).sort_by_file_name(Ord::cmp).filter_entry(|entry| {
        let is_skipped = SKIPPED_FOLDERS.iter().any(|name| entry.file_name() == *name);
        !is_skipped && !entry.path().join("pyvenv.cfg").is_file()
    });
    let paths = walk.build().flatten().filter_map(|entry| {
        let path = entry.path().strip_prefix(directory).ok()?.to_str()?;
        let stem = entry.file_name().to_str()?.strip_suffix(".py")?;
        (is_word(path) && !stem.starts_with("test_") && stem != "conftest").then(|| path.to_owned())
    });
    let mut modules: Vec<_> = paths.take(MAX_MODULES).map(|path| PythonModule::read(directory, path)).collect();
    modules.sort_by_key(|module| {
        let last = module.name.rsplit('.').next();
        let rank = USUAL_MODULES.iter().position(|usual| Some(*usual) == last);
        (rank.is_none(), module.path.matches('/').count(), rank)
    });
    modules
}

impl PythonModule {
    fn read(directory: &Path, path: String) -> Self {
        let text = read_text(&directory.join(&path));
        let root = find_import_root(directory, &path, &text).to_owned();
        let name = to_module_name(&path[root.len()..]);
        let has_manage_script = directory.join(&root).join("manage.py").is_file();
        Self { path, root, name, text, has_manage_script }
    }

    /// The name under which it is imported from the project's directory.
    pub(super) fn full_name(&self) -> String {
        to_module_name(&self.path)
    }

    /// The command, with this module's root on Python's path.
    pub(super) fn with_import_path(&self, command: String) -> String {
        match self.root.strip_suffix('/') {
            Some(root) => format!("env PYTHONPATH={root}:$PYTHONPATH {command}"),
            None => command,
        }
    }

    pub(super) fn find_application(&self) -> Option<Application<'_>> {
        let found = |kind, interface, object: &str, is_factory| {
            Some(Application { kind, interface, module: self, object: object.to_owned(), is_factory })
        };
        let constructor = |text: &str| CONSTRUCTORS.into_iter().find(|(name, ..)| calls(text, name));
        let direct = self.variables().find_map(|(name, value)| Some((name, constructor(value)?)));
        if let Some((name, ("Dash", kind, interface))) = direct {
            // The application is its attribute `server`.
            let server = format!("{name}.server");
            let alias = self.variables().find(|(_, value)| value.split_whitespace().next() == Some(&server));
            return found(kind, interface, alias.map_or(&server, |(alias, _)| alias), false);
        }
        if let Some((name, (_, kind, interface))) = direct {
            return found(kind, interface, name, false);
        }

        let variable = self.variables().find(|(name, _)| matches!(*name, "app" | "application"));
        // An object that keeps the application in an attribute is not one itself.
        let mut lines = self.text.lines().filter(|line| !line.trim_start().starts_with("self."));
        if let Some((_, kind, interface)) = lines.find_map(constructor) {
            // The application is created in a function.
            let is_called = |value: &str| self.functions().any(|(function, _)| calls(value, function));
            let variable =
                variable.or_else(|| self.variables().find(|(name, value)| name.contains("ap") && is_called(value)));
            let factory = self.functions().find(|(name, parameters)| {
                let needs_no_argument = parameters.is_empty() || parameters.contains(['=', '*']);
                needs_no_argument && (name.ends_with("_app") || name.ends_with("_application"))
            });
            let (object, _) = variable.or(factory)?;
            return found(kind, interface, object, variable.is_none());
        }

        for (name, parameters) in self.functions().filter(|(name, _)| matches!(*name, "app" | "application")) {
            match parameters.matches(',').count() {
                1 => return found("a WSGI application", Interface::Wsgi, name, false),
                2 => return found("an ASGI application", Interface::Asgi, name, false),
                _ => {}
            }
        }
        // These files exist only for a server, whatever creates their object.
        let imported =
            self.text.lines().filter(|line| line.starts_with("from ")).filter_map(|line| line.rsplit(' ').next());
        let object = variable
            .map(|(name, _)| name)
            .into_iter()
            .chain(imported)
            .find(|name| matches!(*name, "app" | "application"))?;
        match self.name.rsplit('.').next()? {
            "wsgi" => found("a WSGI application", Interface::Wsgi, object, false),
            "asgi" => found("an ASGI application", Interface::Asgi, object, false),
            _ => None,
        }
    }

    /// The variable `app` or `application` of a usual module, whatever creates it.
    pub(super) fn find_unknown_application(&self, interface: Interface) -> Option<Application<'_>> {
        let is_usual = self.name.rsplit('.').next().is_some_and(|last| USUAL_MODULES.contains(&last));
        let (object, _) = self.variables().find(|(name, _)| is_usual && matches!(*name, "app" | "application"))?;
        let kind = if interface == Interface::Asgi { "an ASGI application" } else { "a WSGI application" };
        Some(Application { kind, interface, module: self, object: object.to_owned(), is_factory: false })
    }

    pub(super) fn creates_application(&self) -> bool {
        CONSTRUCTORS.iter().any(|(name, ..)| calls(&self.text, name))
    }

    /// Whether the module is in the project's own directory, and has code for being run as a script.
    pub(super) fn is_entry(&self) -> bool {
        !self.path.contains('/') && self.text.lines().any(|line| line.starts_with("if __name__"))
    }

    pub(super) fn imports(&self, other: &Self) -> bool {
        let name = other.full_name();
        list_imports(&self.text).any(|imported| imported == name)
    }

    pub(super) fn find_handler(&self) -> Option<String> {
        let is_handler = |parameters: &str| parameters.starts_with("event") && parameters.contains("context");
        let (name, _) = self.functions().find(|(_, parameters)| is_handler(parameters))?;
        Some(format!("{}.{name}", self.full_name()))
    }

    /// The function that creates an application from the settings in an INI file, as in Pyramid.
    pub(super) fn find_paste_factory(&self) -> Option<&str> {
        let (name, _) = self.functions().find(|(_, parameters)| parameters.starts_with("global_conf"))?;
        Some(name)
    }

    /// The assignments at the top level, with the first line of their values. Of a tuple, only the first name.
    fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text.lines().filter_map(|line| {
            let (target, value) = line.split_once('=')?;
            let name = target.split([':', ',']).next()?.trim_end();
            is_identifier(name).then_some((name, value))
        })
    }

    /// The functions at the top level, with the parameters in their first line.
    fn functions(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text.lines().filter_map(|line| {
            let (name, rest) = line.trim_start_matches("async ").strip_prefix("def ")?.split_once('(')?;
            is_identifier(name).then_some((name, rest.split(')').next()?))
        })
    }
}

fn to_module_name(path: &str) -> String {
    path.trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".")
}

/// The first module of each import at the top level.
fn list_imports(text: &str) -> impl Iterator<Item = &str> {
    let statements = text.lines().filter_map(|line| line.strip_prefix("from ").or(line.strip_prefix("import ")));
    statements.filter_map(|rest| rest.split([' ', ',']).next())
}

fn is_identifier(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Whether the text calls this name, and not only one that ends with it.
fn calls(text: &str, name: &str) -> bool {
    let is_whole = |index: usize| !text[..index].ends_with(|letter: char| letter.is_alphanumeric() || letter == '_');
    text.match_indices(&format!("{name}(")).any(|(index, _)| is_whole(index))
}

/// The nearest folder above a file that has `manage.py`, or else the first with a module that the file imports by its
/// name. Otherwise `src`, unless the file imports that as a package.
fn find_import_root<'p>(directory: &Path, path: &'p str, text: &str) -> &'p str {
    let packages = list_imports(text).filter_map(|name| name.split('.').next());
    let imported: Vec<_> = packages.filter(|name| is_identifier(name)).collect();
    let is_root = |root: &&str| {
        let folder = directory.join(root);
        let has_module = |name: &&str| folder.join(format!("{name}.py")).is_file() || folder.join(name).is_dir();
        imported.iter().any(has_module)
    };
    let mut roots = [""].into_iter().chain(path.match_indices('/').map(|(index, _)| &path[..=index]));
    let is_relative = text.contains("from .") && path.matches('/').count() == 1;
    let django = roots.clone().rfind(|root| directory.join(root).join("manage.py").is_file());
    django.or_else(|| roots.find(is_root)).unwrap_or(if path.starts_with("src/") && !is_relative { "src/" } else { "" })
}
