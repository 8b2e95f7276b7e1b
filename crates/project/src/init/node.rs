//! Recognises servers and Lambda handlers in Node.js, with or without a `package.json`.

use std::path::Path;

use serde_json::Value;

use super::project::{Project, contains_any, is_word, read_text};
use crate::{
    ProjectError,
    package::{
        node_modules::{IF_NOT_INSTALLED, find_lock, list_locks},
        node_version::NodeRequirement,
    },
};

/// Entries without their extensions, the likeliest first.
const ENTRIES: [&str; 9] =
    ["server", "index", "app", "main", "handler", "src/server", "src/index", "src/app", "server/index"];

const SERVER_CALLS: [&str; 2] = [".listen(", "createServer("];
const HANDLER_FORMS: [&str; 3] = ["exports.handler", "export const handler", "function handler(event"];

/// Commands that serve a front end's sources or files, which the gateway does better.
const FILE_SERVERS: [&str; 19] = [
    "react-scripts start",
    "craco start",
    "vite",
    "next dev",
    "nuxt dev",
    "vue-cli-service serve",
    "ng serve",
    "astro dev",
    "astro preview",
    "parcel",
    "webpack serve",
    "webpack-dev-server",
    "gatsby develop",
    "docusaurus start",
    "eleventy",
    "serve",
    "sirv",
    "http-server",
    "live-server",
];

const BUILD_OUTPUTS: [&str; 6] = ["dist", "build", "out", "lib", ".next", ".output"];

const START_SCRIPTS: [&str; 2] = ["start:prod", "start"];

/// Scripts may refer to each other in a cycle.
const MAX_SCRIPT_DEPTH: usize = 4;

/// A directory with its `package.json`, if it has one.
pub(super) struct NodePackage<'a> {
    pub(super) directory: &'a Path,
    json: Value,
}

impl<'a> NodePackage<'a> {
    pub(super) fn read(directory: &'a Path) -> Result<Self, ProjectError> {
        let path = directory.join("package.json");
        let json = path.is_file().then(|| serde_json::from_str(&read_text(&path))).transpose();
        let json =
            json.map_err(|error| ProjectError::bad_request(format!("{} is invalid: {error}", path.display())))?;
        Ok(Self { directory, json: json.unwrap_or_default() })
    }

    pub(super) fn exists(&self) -> bool {
        !self.json.is_null()
    }

    pub(super) fn script(&self, name: &str) -> Option<&str> {
        self.json["scripts"][name].as_str()
    }

    pub(super) fn depends_on(&self, name: &str) -> bool {
        ["dependencies", "devDependencies"].iter().any(|key| self.json[key].get(name).is_some())
    }

    /// The first number in the range of a dependency's versions.
    pub(super) fn find_major_version(&self, name: &str) -> Option<u32> {
        let range = ["dependencies", "devDependencies"].iter().find_map(|key| self.json[key][name].as_str())?;
        range.split(|sign: char| !sign.is_ascii_digit()).find_map(|number| number.parse().ok())
    }

    /// Installs the dependencies unless they are there, and runs the script `build`.
    pub(super) fn build_command(&self) -> Option<String> {
        let has_entries = |key: &str| self.json[key].as_object().is_some_and(|entries| !entries.is_empty());
        let script = self.find_build_script();
        let has_build = script.is_some();
        let needs_modules = has_entries("dependencies") || (has_build && has_entries("devDependencies"));
        let install = find_lock(self.directory).map_or("npm install", |lock| lock.install);
        // The manifest must also work in a fresh checkout.
        let guard = if self.directory.join("node_modules").is_dir() { IF_NOT_INSTALLED } else { "" };
        let install = format!("{guard}{install}");
        let steps = [needs_modules.then_some(install), script.map(|name| format!("npm run {name}"))];
        Some(steps.into_iter().flatten().collect::<Vec<_>>().join(" && ")).filter(|command| !command.is_empty())
    }

    /// Heroku runs its own script instead of `build`.
    fn find_build_script(&self) -> Option<&'static str> {
        ["heroku-postbuild", "build"].into_iter().find(|name| self.script(name).is_some())
    }

    /// The runtime with the project's major version, or a note if the project asks for anything else.
    fn choose_runtime(&self) -> (String, Option<String>) {
        let wanted = NodeRequirement::read(self.directory).into_iter().next().map(|requirement| requirement.text);
        let Some(wanted) = wanted else { return ("nodejs".to_owned(), None) };

        let major = wanted.trim_start_matches(['v', '^', '~']).split('.').next().and_then(|it| it.parse::<u8>().ok());
        if let Some(major) = major.filter(|major| *major > 0 && !wanted.contains([' ', '|'])) {
            return (format!("nodejs{major}.x"), None);
        }
        let note = format!("the project wants Node.js {wanted:?}; for a version, set `runtime`, such as nodejs22.x");
        ("nodejs".to_owned(), Some(note))
    }

    fn describe_several_locks(&self) -> Option<String> {
        let locks = list_locks(self.directory);
        let install = find_lock(self.directory).filter(|_| locks.len() > 1)?.install;
        Some(format!("of the locks {}, `{install}` uses one; delete the others", locks.join(" and ")))
    }

    /// `web`, or else the project's script, unless it is only for development.
    pub(super) fn find_start<'s>(&'s self, web: Option<&'s str>) -> Option<&'s str> {
        let scripts = START_SCRIPTS.into_iter().filter_map(|name| self.script(name));
        let start = web.into_iter().chain(scripts).map(|command| self.resolve_script(command)).next();
        start.filter(|command| !is_file_server(command))
    }

    /// `web` is the command of the project's Procfile or framework.
    pub(super) fn recognize(&self, web: Option<&str>) -> Option<Project> {
        let command = self.find_start(web);
        let entry = self.find_entry();

        let (runtime, note) = self.choose_runtime();
        let project = Project::new("a Node.js project").with("runtime", runtime);
        let project = project.with_note(note).with_note(self.describe_several_locks());
        let project = match (command, &entry) {
            (Some(command), _) => {
                let steps = self.find_steps_before(web).into_iter().chain([command]).map(with_interpreter);
                project.with("command", steps.collect::<Vec<_>>().join(" && ")).in_container()
            }
            (None, Some((name, text))) if contains_any(text, &HANDLER_FORMS) => {
                project.with("handler", format!("{}.handler", Path::new(name).with_extension("").display()))
            }
            (None, Some((name, _))) => project.with("command", format!("node {name}")).in_container(),
            (None, None) => return None,
        };
        let lacks_port = entry.is_some_and(|(_, text)| contains_any(&text, &SERVER_CALLS) && !text.contains("PORT"));
        let project = project.with_note(lacks_port.then(|| "the server should listen on process.env.PORT".to_owned()));
        let build_outputs: &[&str] = if self.find_build_script().is_some() { &BUILD_OUTPUTS } else { &[] };
        Some(Project { build_outputs, ..project.with_optional("build", self.build_command()).with_memory() })
    }

    /// What npm would run before the start, such as `prestart`, unless the build has run it.
    fn find_steps_before(&self, web: Option<&str>) -> Vec<&str> {
        let own = || START_SCRIPTS.into_iter().find(|name| self.script(name).is_some());
        let first = web.map_or_else(own, find_script_name);
        let names = std::iter::successors(first, |name| find_script_name(self.script(name)?)).take(MAX_SCRIPT_DEPTH);
        let steps = names.filter_map(|name| self.script(&format!("pre{name}"))).map(|step| self.resolve_script(step));
        let build = self.find_build_script().and_then(|name| self.script(name)).map(|it| self.resolve_script(it));
        steps.filter(|step| Some(*step) != build && !matches!(*step, "npm install" | "npm ci")).collect()
    }

    /// Replaces `npm start` and the like with the script, because nodes may have no package manager.
    fn resolve_script<'s>(&'s self, mut command: &'s str) -> &'s str {
        for _ in 0..MAX_SCRIPT_DEPTH {
            command = find_script_name(command).and_then(|name| self.script(name)).unwrap_or(command);
        }
        command.strip_prefix("npx ").filter(|rest| !rest.starts_with('-')).unwrap_or(command)
    }

    /// The file of a server or a handler, with its text. A page's scripts have the same names, so its text decides.
    fn find_entry(&self) -> Option<(String, String)> {
        let usual = ENTRIES.iter().flat_map(|entry| ["js", "mjs", "cjs"].map(|ending| format!("{entry}.{ending}")));
        let names =
            self.json["main"].as_str().map(str::to_owned).into_iter().chain(usual).chain(self.find_only_script());
        let files = names.filter(|name| is_word(name) && self.directory.join(name).is_file());
        files.map(|name| (read_text(&self.directory.join(&name)), name)).find_map(|(text, name)| {
            let is_entry =
                name == "server.js" || contains_any(&text, &SERVER_CALLS) || contains_any(&text, &HANDLER_FORMS);
            is_entry.then_some((name, text))
        })
    }

    /// The directory's only script, unless it may be a tool or a part of a site.
    fn find_only_script(&self) -> Option<String> {
        let names = self.directory.read_dir().ok()?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        let mut code = names.filter(|name| [".js", ".mjs", ".cjs", ".html", ".py"].iter().any(|it| name.ends_with(it)));
        let (name, None) = (code.next()?, code.next()) else { return None };
        (name.ends_with("js") && !self.exists()).then_some(name)
    }
}

/// The script that a command such as `npm start` runs.
fn find_script_name(command: &str) -> Option<&str> {
    match command.split_whitespace().collect::<Vec<_>>()[..] {
        ["npm" | "yarn" | "pnpm", "run", name] | ["npm" | "yarn" | "pnpm", name] => Some(name),
        _ => None,
    }
}

/// Lets Node.js run a script that a command names alone, or passes to nodemon, which would outlive its crash.
fn with_interpreter(command: &str) -> String {
    let script = command.trim_prefix("nodemon ");
    let program = script.split(' ').next().unwrap_or_default();
    let is_script = [".js", ".mjs", ".cjs"].iter().any(|ending| program.ends_with(ending)) && !program.contains('=');
    if is_script { format!("node {script}") } else { command.to_owned() }
}

fn is_file_server(command: &str) -> bool {
    let last = command.rsplit("&&").next().unwrap_or_default();
    let words = last.split_whitespace().filter(|word| !word.contains('=') && !word.starts_with('-'));
    let line = words.filter(|word| !matches!(*word, "cross-env" | "npx")).collect::<Vec<_>>().join(" ") + " ";
    FILE_SERVERS.iter().any(|server| line.strip_prefix(server).is_some_and(|rest| rest.starts_with(' ')))
}
