//! Recognises the kind of a project by its files, without running any of them.

use std::{fs, path::Path};

use serde_json::Value;

use super::{fetch_handler, python};
use crate::{error::CliError, image::find_dockerfile, package::node_modules::find_lock};

/// Interpreters with a framework need more than the default.
pub(super) const MEMORY: &str = "256MiB";

/// Folders that may have a static site, the likeliest first.
const SITE_FOLDERS: [&str; 6] = ["public", "dist", "build", "_site", "site", "."];

/// What a manifest has to say about a project.
pub(super) struct Project {
    pub(super) kind: &'static str,
    pub(super) settings: Vec<(&'static str, toml::Value)>,
    /// What its author should know.
    pub(super) notes: Vec<String>,
}

impl Project {
    pub(super) const fn new(kind: &'static str) -> Self {
        Self { kind, settings: Vec::new(), notes: Vec::new() }
    }

    pub(super) fn with(mut self, key: &'static str, value: impl Into<toml::Value>) -> Self {
        self.settings.push((key, value.into()));
        self
    }

    pub(super) fn noting(mut self, note: impl Into<Option<String>>) -> Self {
        self.notes.extend(note.into());
        self
    }
}

/// Empty if the file does not exist, or is not text.
pub(super) fn read_text(path: &Path) -> String {
    fs::read(path).and_then(onrush_types::decode_text).unwrap_or_default()
}

/// What says most about how the project starts comes first.
pub(super) fn recognize(directory: &Path) -> Result<Project, CliError> {
    if let Some(dockerfile) = find_dockerfile(directory) {
        let name = dockerfile.file_name().unwrap_or_default().to_string_lossy();
        return Ok(Project::new("a Dockerfile").with("image", &*name).with("memory", MEMORY));
    }
    if directory.join("go.mod").is_file() {
        return Ok(recognize_go(directory));
    }

    if let Some(project) = fetch_handler::recognize(directory) {
        return Ok(project);
    }

    let procfile = read_text(&directory.join("Procfile"));
    let web = procfile.lines().find_map(|line| line.trim().strip_prefix("web:")).map(str::trim);
    let is_node_command = web.is_some_and(|web| ["node ", "npm ", "yarn "].iter().any(|start| web.starts_with(start)));
    let python = if is_node_command { None } else { python::recognize(directory, web)? };
    let node = if python.is_none() { recognize_node(directory, web)? } else { None };
    let other = || {
        let project = Project::new("a Procfile").with("runtime", "process").with("command", web?).with("http", true);
        Some(
            project
                .noting("the nodes must have what this command runs; with a Dockerfile they need nothing".to_owned()),
        )
    };
    python.or(node).or_else(other).or_else(|| recognize_site(directory)).ok_or_else(|| {
        CliError::bad_request(format!(
            "{} has no project that `onrush init` knows: expected a Dockerfile, a Procfile with `web:`, package.json, \
             a fetch handler in index.ts, go.mod, index.html, or Python with Django, FastAPI, Flask or a Lambda \
             handler. `onrush new NAME` creates a project",
            directory.display()
        ))
    })
}

fn recognize_go(directory: &Path) -> Project {
    let has_sources = fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        entry.path().extension().is_some_and(|extension| extension == "go")
            && read_text(&entry.path()).contains("package main")
    });
    let commands = fs::read_dir(directory.join("cmd")).into_iter().flatten().flatten();
    let first = commands.filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| is_word(name)).min();
    let package = first.filter(|_| !has_sources).map_or_else(|| ".".to_owned(), |name| format!("./cmd/{name}"));

    let project = Project::new("a Go module").with("runtime", "process").with("source", ".");
    let project = project.with("build", format!("CGO_ENABLED=0 GOOS=linux go build -o bootstrap {package}"));
    if read_text(&directory.join("go.mod")).contains("aws-lambda-go") {
        return project;
    }
    project.with("http", true).noting("the server must listen on the port in $PORT".to_owned())
}

/// Whether a name of a file can stand in a command as it is.
pub(super) fn is_word(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte))
}

fn recognize_node(directory: &Path, web: Option<&str>) -> Result<Option<Project>, CliError> {
    let path = directory.join("package.json");
    if !path.is_file() {
        return Ok(None);
    }
    let package: Value = serde_json::from_str(&read_text(&path))
        .map_err(|error| CliError::bad_request(format!("{} is invalid: {error}", path.display())))?;
    let candidates = ["server.js", "index.js", "app.js", "server.mjs", "index.mjs", "handler.js"];
    let mut files = package["main"].as_str().into_iter().chain(candidates);
    let main = files.find(|name| is_word(name) && directory.join(name).is_file());
    // Nodes may have no npm.
    let start = web.filter(|web| !matches!(*web, "npm start" | "npm run start" | "yarn start"));
    let start = start.or(package["scripts"]["start"].as_str());

    let is_handler = |name: &str| {
        let text = read_text(&directory.join(name));
        ["exports.handler", "export const handler", "function handler(event"].iter().any(|form| text.contains(form))
    };
    let project = Project::new("a Node.js project").with("runtime", "nodejs");
    let mut project = match (start, main) {
        (Some(start), _) => project.with("command", start),
        (None, Some(main)) if is_handler(main) => {
            project.with("handler", format!("{}.handler", Path::new(main).with_extension("").display()))
        }
        (None, Some(main)) => project.with("command", format!("node {main}")),
        (None, None) => return Ok(None),
    };

    if main.is_some_and(|main| !is_handler(main) && !read_text(&directory.join(main)).contains("PORT")) {
        project = project.noting("the server must listen on process.env.PORT".to_owned());
    }

    let has_entries = |key: &str| package[key].as_object().is_some_and(|entries| !entries.is_empty());
    let is_installed = directory.join("node_modules").is_dir();
    let has_build = package["scripts"]["build"].is_string();
    let needs_install = !is_installed && (has_entries("dependencies") || (has_build && has_entries("devDependencies")));
    let install = find_lock(directory).map_or("npm install", |lock| lock.install);
    let steps = [needs_install.then_some(install), has_build.then_some("npm run build")];
    let build = steps.into_iter().flatten().collect::<Vec<_>>().join(" && ");
    if !build.is_empty() {
        project = project.with("build", build);
    }
    let note = "if .gitignore lists the output of the build, include it with a line such as !dist in .onrushignore";
    Ok(Some(project.with("memory", MEMORY).noting(has_build.then(|| note.to_owned()))))
}

fn recognize_site(directory: &Path) -> Option<Project> {
    let folder = SITE_FOLDERS.into_iter().find(|folder| directory.join(folder).join("index.html").is_file())?;
    let project = Project::new("static files").with("runtime", "python").with("source", folder);
    let note = "every file of this directory will be public, except for files such as .env and what .gitignore or .onrushignore lists";
    Some(project.with("command", "python3 -m http.server $PORT").noting((folder == ".").then(|| note.to_owned())))
}
