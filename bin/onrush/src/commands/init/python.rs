//! Recognises Python projects, and chooses their server.

use std::path::Path;

use super::recognize::{MEMORY, Project, is_word, read_text};
use crate::{error::CliError, package::python::PythonProject};

/// Modules that usually have the application, before all others.
const USUAL_MODULES: [&str; 4] = ["app", "main", "wsgi", "server"];

const DJANGO_NOTE: &str = "add the host of your route to ALLOWED_HOSTS; Gunicorn serves static files only with \
                           WhiteNoise or similar; and the package is read-only, so SQLite cannot be the database";

const MAX_MODULES: usize = 500;

/// A source file.
struct PythonModule {
    /// Such as `shop.app`.
    name: String,
    text: String,
}

/// `web` is the command of the project's Procfile.
pub(super) fn recognize(directory: &Path, web: Option<&str>) -> Result<Option<Project>, CliError> {
    let modules = read_modules(directory);
    let files = PythonProject::read(directory)?;
    let requirements = files.list_dependencies()?;
    let lists = |package: &str| requirements.iter().any(|line| line.starts_with(package));
    let pinned = files.pinned_version()?.and_then(|pin| pin.minor);
    let runtime = pinned.map_or_else(|| "python".to_owned(), |minor| format!("python3.{minor}"));
    let project = |kind| Project::new(kind).with("runtime", runtime.as_str());
    let wsgi_server = |kind, application: &str, fallback: String| {
        if lists("gunicorn") {
            // Without `--preload`, Gunicorn listens before it imports, so a broken application would be deployed.
            let command = format!("gunicorn '{application}' --bind 127.0.0.1:$PORT --threads 8 --preload");
            project(kind).with("command", command)
        } else {
            let note = "this is the framework's development server; for production, add gunicorn to the requirements, \
                        delete onrush.toml, and run `onrush init` again";
            project(kind).with("command", fallback).noting(note.to_owned())
        }
    };

    let django = modules.iter().find(|module| module.name.ends_with(".wsgi") && directory.join("manage.py").is_file());
    let found = if let Some(web) = web.filter(|_| !modules.is_empty() || !requirements.is_empty()) {
        project("a Procfile for Python").with("command", web)
    } else if let Some(module) = django {
        wsgi_server("Django", &module.name, "python3 manage.py runserver 127.0.0.1:$PORT --noreload".to_owned())
            .noting(DJANGO_NOTE.to_owned())
    } else if let Some((module, object)) = find_application(&modules, "FastAPI(") {
        let application = object.strip_suffix("()").map_or_else(|| object.clone(), |name| format!("{name} --factory"));
        let is_missing = !requirements.is_empty() && !lists("uvicorn") && !lists("fastapi[");
        let project = project("FastAPI")
            .noting(is_missing.then(|| "add uvicorn to the requirements before you deploy".to_owned()));
        project.with("command", format!("python3 -m uvicorn {module}:{application} --port $PORT"))
    } else if let Some((module, object)) = find_application(&modules, "Flask(") {
        let application = format!("{module}:{object}");
        wsgi_server("Flask", &application, format!("python3 -m flask --app '{application}' run --port $PORT"))
    } else if let Some(handler) = find_handler(&modules) {
        project("a Lambda handler in Python").with("handler", handler)
    } else {
        return Ok(None);
    };

    let note = "found no list of dependencies, such as requirements.txt; without one, only the packages of the nodes' \
                Python can be imported";
    Ok(Some(found.with("memory", MEMORY).noting(requirements.is_empty().then(|| note.to_owned()))))
}

/// The modules of the directory and of those in it, the likeliest first.
fn read_modules(directory: &Path) -> Vec<PythonModule> {
    let mut walk = ignore::WalkBuilder::new(directory);
    walk.max_depth(Some(2)).sort_by_file_name(Ord::cmp).filter_entry(|entry| {
        !matches!(entry.file_name().to_str(), Some("tests" | "test" | "vendor" | "node_modules"))
    });
    let sources = walk.build().flatten().filter_map(|entry| {
        let relative = entry.path().strip_prefix(directory).ok()?.to_str()?.strip_suffix(".py")?;
        let name = relative.trim_end_matches("/__init__").replace('/', ".");
        (is_word(&name) && !name.starts_with("test_")).then(|| PythonModule { name, text: read_text(entry.path()) })
    });
    let mut modules: Vec<_> = sources.take(MAX_MODULES).collect();
    modules.sort_by_key(|module| {
        let last = module.name.rsplit('.').next().unwrap_or_default();
        (!USUAL_MODULES.contains(&last), module.name.contains('.'))
    });
    modules
}

/// The module, and the variable or the call of the factory that has the application.
fn find_application(modules: &[PythonModule], constructor: &str) -> Option<(String, String)> {
    modules.iter().filter(|module| module.text.contains(constructor)).find_map(|module| {
        let variable = module.text.lines().find_map(|line| {
            let (target, value) = line.split_once('=')?;
            let name = target.split(':').next()?.trim_end();
            let is_application = value.contains(constructor) || value.trim().starts_with("create_app(");
            (is_application && is_word(name) && !name.is_empty()).then(|| name.to_owned())
        });
        let factory = module.text.contains("def create_app(").then(|| "create_app()".to_owned());
        Some((module.name.clone(), variable.or(factory)?))
    })
}

fn find_handler(modules: &[PythonModule]) -> Option<String> {
    modules.iter().find_map(|module| {
        let mut functions = module.text.lines().filter_map(|line| line.strip_prefix("def ")?.split_once('('));
        let (name, _) = functions.find(|(_, rest)| rest.starts_with("event") && rest.contains("context"))?;
        Some(format!("{}.{name}", module.name))
    })
}
