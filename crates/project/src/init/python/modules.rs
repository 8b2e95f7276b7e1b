//! The source files of a Python project, and the handlers and servers in them.

use std::path::Path;

use super::outline::Outline;
use crate::init::project::{is_word, read_text};

/// Modules that usually have the application, the likeliest first.
const USUAL_MODULES: [&str; 7] = ["wsgi", "asgi", "app", "main", "server", "application", "api"];

const SKIPPED_FOLDERS: [&str; 8] =
    ["tests", "test", "docs", "examples", "migrations", "vendor", "node_modules", "site-packages"];

/// Enough for `src/com/example/shop/api/main.py`.
const MAX_DEPTH: usize = 6;
const MAX_MODULES: usize = 2_000;

/// The functions with which a script starts its own server.
const SERVER_CALLS: [&str; 5] =
    ["serve_forever", "run_app", "tornado.web.Application", "cherrypy.quickstart", "uvicorn.run"];

/// A source file.
pub(super) struct PythonModule {
    /// Relative to the project, such as `src/shop/app.py`.
    pub(super) path: String,
    /// The folder from which it is imported, such as `src/`; empty for the project's.
    pub(super) root: String,
    /// Such as `shop.app`.
    pub(super) name: String,
    pub(super) outline: Outline,
    /// Whether `root` has Django's `manage.py`.
    pub(super) has_manage_script: bool,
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
        let rank = USUAL_MODULES.iter().position(|usual| *usual == module.last_name());
        (rank.is_none(), module.path.matches('/').count(), rank)
    });
    modules
}

impl PythonModule {
    fn read(directory: &Path, path: String) -> Self {
        let outline = Outline::parse(&read_text(&directory.join(&path)));
        let root = find_import_root(directory, &path, &outline).to_owned();
        let name = to_module_name(&path[root.len()..]);
        let has_manage_script = has_django_script(&directory.join(&root), &outline);
        Self { path, root, name, outline, has_manage_script }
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

    /// Such as `app` for `shop.app`.
    pub(super) fn last_name(&self) -> &str {
        self.name.rsplit('.').next().unwrap_or_default()
    }

    pub(super) fn is_usual(&self) -> bool {
        USUAL_MODULES.contains(&self.last_name())
    }

    /// Whether the module is in the project's own directory, and has code for being run as a script.
    pub(super) fn is_entry(&self) -> bool {
        !self.path.contains('/') && self.outline.has_main_guard
    }

    pub(super) fn imports(&self, module: &str) -> bool {
        self.outline.imports.iter().any(|import| import.module == module)
    }

    /// A server that only serves the directory does not count, because it would publish its own source.
    pub(super) fn starts_server(&self) -> bool {
        let outline = &self.outline;
        let has_handler = outline.methods().any(|method| method.name.starts_with("do_"));
        let serves_files = outline.mentions("SimpleHTTPRequestHandler") && !has_handler;
        // The method of Gradio's interfaces.
        let launches = outline.calls.iter().any(|call| call.function.ends_with(".launch"));
        (launches || SERVER_CALLS.iter().any(|name| !outline.find_calls(name).is_empty())) && !serves_files
    }

    pub(super) fn find_handler(&self) -> Option<String> {
        let is_handler = |parameters: &[String]| match parameters {
            [event, context, ..] => event.starts_with("event") && context.contains("context"),
            _ => false,
        };
        let handler = self.outline.functions().find(|function| is_handler(&function.parameters))?;
        Some(format!("{}.{}", self.full_name(), handler.name))
    }

    /// The function that creates an application from the settings in an INI file, as in Pyramid.
    pub(super) fn find_paste_factory(&self) -> Option<&str> {
        let is_config = |name: &String| matches!(name.as_str(), "global_config" | "global_conf");
        Some(&self.outline.functions().find(|function| function.parameters.first().is_some_and(is_config))?.name)
    }
}

fn to_module_name(path: &str) -> String {
    path.trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".")
}

/// Projects of other frameworks also have scripts named `manage.py`. `module` is a file below the folder.
fn has_django_script(folder: &Path, module: &Outline) -> bool {
    let script = folder.join("manage.py");
    let is_server = module.mentions("get_wsgi_application") || module.mentions("get_asgi_application");
    script.is_file() && (is_server || read_text(&script).to_ascii_lowercase().contains("django"))
}

/// The nearest folder above a file that has Django's `manage.py`, or else the first with a module that the file imports
/// by its name. Otherwise `src`, unless the file imports that as a package.
fn find_import_root<'p>(directory: &Path, path: &'p str, outline: &Outline) -> &'p str {
    let packages = outline.imports.iter().filter_map(|import| import.module.split('.').next());
    let imported: Vec<_> = packages.filter(|name| !name.is_empty()).collect();
    let is_root = |root: &&str| {
        let folder = directory.join(root);
        let has_module = |name: &&str| folder.join(format!("{name}.py")).is_file() || folder.join(name).is_dir();
        imported.iter().any(has_module)
    };
    let mut roots = [""].into_iter().chain(path.match_indices('/').map(|(index, _)| &path[..=index]));
    let is_relative =
        outline.imports.iter().any(|import| import.module.starts_with('.')) && path.matches('/').count() == 1;
    let django = roots.clone().rfind(|root| has_django_script(&directory.join(root), outline));
    django.or_else(|| roots.find(is_root)).unwrap_or(if path.starts_with("src/") && !is_relative { "src/" } else { "" })
}
