//! Recognises the kind of a project by its files, without running any of them.

use std::path::Path;

use super::{
    caches, fetch_handler, go,
    node::NodePackage,
    node_build, php,
    procfile::Procfile,
    project::{Project, read_text},
    python::{PythonSources, requirements_folder},
    sessions, site,
};
use crate::{ProjectError, find_dockerfile, manifest::wrangler};

/// Files of the kinds that are recognised.
const KNOWN_FILES: [&str; 11] = [
    "Dockerfile",
    "Containerfile",
    "Procfile",
    "go.mod",
    "package.json",
    "server.js",
    "requirements.txt",
    "pyproject.toml",
    "Pipfile",
    "manage.py",
    "index.html",
];

/// Files of servers in languages without a managed runtime. Such a project may also have a `package.json`.
const OTHER_SERVERS: [(&str, &str); 8] = [
    ("config.ru", "a Ruby application"),
    ("composer.json", "a PHP application"),
    ("index.php", "a PHP application"),
    ("pom.xml", "a JVM application"),
    ("build.gradle", "a JVM application"),
    ("build.gradle.kts", "a JVM application"),
    ("mix.exs", "an Elixir application"),
    ("Cargo.toml", "a Rust application"),
];

const NODE_PROGRAMS: [&str; 8] = ["node", "npm", "npx", "yarn", "pnpm", "next", "tsx", "ts-node"];
const PYTHON_SERVERS: [&str; 3] = ["gunicorn", "hypercorn", "uvicorn"];
const OTHER_PROGRAMS: [&str; 11] =
    ["bundle", "ruby", "puma", "rails", "rackup", "unicorn", "java", "php", "mix", "dotnet", "deno"];

/// The files in the directory that tell its kind.
pub(super) fn list_marker_files(directory: &Path) -> Vec<&'static str> {
    let names = KNOWN_FILES.into_iter().chain(wrangler::FILE_NAMES).chain(OTHER_SERVERS.map(|(name, _)| name));
    names.filter(|name| directory.join(name).is_file()).collect()
}

/// May write a `requirements.txt` for a project in Python.
///
/// # Errors
/// A file of the project is invalid, or serving it as static files would publish server code.
pub(super) fn recognize(directory: &Path) -> Result<Project, ProjectError> {
    let mut project = recognize_kind(directory)?;
    if project.is_python()
        && let Some(list) = requirements_folder::link(directory)?
    {
        // The list decides which server is used.
        project = recognize_kind(directory)?.with_note(format!("wrote requirements.txt, which includes {list}"));
    }
    Ok(sessions::add_affinity(directory, caches::add_scratch(directory, project)))
}

/// What says most about how the project starts comes first.
fn recognize_kind(directory: &Path) -> Result<Project, ProjectError> {
    if let Some(dockerfile) = find_dockerfile(directory) {
        let name = dockerfile.file_name().unwrap_or_default().to_string_lossy();
        let project = Project::new("a Dockerfile").with("image", &*name).with_memory();
        let text = read_text(&dockerfile);
        let is_for_lambda = ["/lambda/", "aws-lambda", "awslambdaric"].iter().any(|sign| text.contains(sign));
        let project = if is_for_lambda { project } else { project.in_container() };
        return Ok(match Procfile::read(directory) {
            Some(procfile) => procfile.note_other_types(project),
            None => project,
        });
    }
    if let Some(procfile) = Procfile::read(directory) {
        return Ok(procfile.add_other_types(recognize_procfile(directory, &procfile)?));
    }
    if directory.join("go.mod").is_file() && !site::is_hugo(directory) {
        return Ok(go::recognize(directory, None));
    }

    let package = NodePackage::read(directory)?;
    if let Some(project) = node_build::recognize(&package).filter(|_| find_other_server(directory).is_none()) {
        return Ok(project);
    }
    // The entry of a front end may have a default export, and may call `fetch`.
    let is_front_end = site::has_bundler(&package) && !package.depends_on("wrangler") && !package.depends_on("hono");
    if let Some(project) = fetch_handler::recognize(directory).filter(|_| !is_front_end) {
        return Ok(project);
    }
    let python = PythonSources::read(directory)?;
    if let Some(project) = python.recognize_application() {
        return Ok(project);
    }

    let other = find_other_server(directory);
    let node = package.recognize(None).filter(|_| other.is_none());
    if let Some(project) = node.or_else(|| python.recognize_script()).or_else(|| python.recognize_by_server()) {
        return Ok(project);
    }
    let go = go::recognize_without_module(directory, None).filter(|_| other.is_none());
    let php = || php::recognize(directory).filter(|_| other.is_none() || directory.join("index.php").is_file());
    if let Some(project) = go.or_else(php) {
        return Ok(project);
    }
    let site = site::recognize(directory, &package)?.filter(|_| other.is_none());
    Ok(site.unwrap_or_else(|| describe_unknown(other, &python, &package)))
}

fn find_other_server(directory: &Path) -> Option<&'static str> {
    OTHER_SERVERS.into_iter().find(|(name, _)| directory.join(name).is_file()).map(|(_, kind)| kind)
}

/// The command decides the language, and else the files do.
fn recognize_procfile(directory: &Path, procfile: &Procfile) -> Result<Project, ProjectError> {
    let program = procfile.program();
    let is_node = NODE_PROGRAMS.contains(&program);
    let is_python = program.starts_with("python") || PYTHON_SERVERS.contains(&program);
    let is_other =
        OTHER_PROGRAMS.contains(&program) || (find_other_server(directory).is_some() && !is_node && !is_python);
    if !is_other {
        if directory.join("go.mod").is_file() && !is_node && !is_python {
            return Ok(go::recognize(directory, Some(procfile)));
        }
        let python = if is_node { None } else { Some(PythonSources::read(directory)?) };
        // A project for Node.js may have a script in Python.
        let has_package = directory.join("package.json").is_file();
        let is_likely = |python: &PythonSources| python.has_requirements() || (!has_package && !python.is_empty());
        if let Some(python) = python.filter(|python| is_python || is_likely(python)) {
            return Ok(python.serve_procfile(&procfile.web));
        }
        let package = NodePackage::read(directory)?;
        if is_node || package.exists() {
            let server = package.recognize(Some(&procfile.web)).map(|it| node_build::mark_framework(it, &package));
            if let Some(project) = server.map_or_else(|| site::recognize(directory, &package), |it| Ok(Some(it)))? {
                return Ok(project);
            }
        }
        if let Some(project) = go::recognize_without_module(directory, Some(procfile)) {
            return Ok(project);
        }
    }

    let project = Project::new("a Procfile").with("runtime", "process").with("command", procfile.web.as_str());
    let note = "the nodes must have what this command runs; with a Dockerfile they need nothing";
    Ok(project.with("http", true).with_memory().in_container().with_note(note.to_owned()))
}

/// A manifest that lacks only how the project starts.
fn describe_unknown(other: Option<&'static str>, python: &PythonSources, package: &NodePackage<'_>) -> Project {
    let (kind, runtime) = match other {
        Some(kind) => (kind, "process"),
        None if !python.is_empty() => {
            ("Python without a WSGI or ASGI application or a handler", super::python::RUNTIME)
        }
        None if package.exists() => ("Node.js without a `start` script or a server", "nodejs"),
        None => ("no known kind of project", "process"),
    };
    let project = Project::new(kind).with("runtime", runtime).with("http", true).with_memory().in_container();
    Project { is_complete: false, ..project }
}
