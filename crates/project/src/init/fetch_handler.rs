//! Recognises a project that has a fetch handler, as for Workers, with Hono or for `Deno.serve`.

use std::path::Path;

use serde_json::Value;

use super::project::{NewFile, Project, read_text};

/// Entries without their extensions, the likeliest first.
const ENTRIES: [&str; 9] =
    ["src/index", "src/worker", "src/main", "index", "worker", "main", "mod", "src/mod", "server"];
const EXTENSIONS: [&str; 5] = ["ts", "tsx", "mts", "js", "mjs"];

/// With a default export, one of these in the entry or in `package.json` marks a handler.
const SIGNS: [&str; 6] = ["fetch", "Response", "hono", "Hono", "itty-router", "wrangler"];

const DENO_CALL: &str = "Deno.serve(";

const DENO_FILES: [&str; 3] = ["deno.json", "deno.jsonc", "deno.lock"];

/// The file that exports the handler of a program for Deno.
const DENO_ENTRY: &str = "onrush-entry.js";

/// A project that says how to start a server is a program.
pub(super) fn recognize(directory: &Path) -> Option<Project> {
    let package_text = read_text(&directory.join("package.json"));
    let package: Value = serde_json::from_str(&package_text).unwrap_or_default();
    let starts_server = package["scripts"]["start"].as_str().is_some_and(|start| !start.contains("wrangler"));
    if starts_server || directory.join("Procfile").is_file() {
        return None;
    }

    let is_handler = |name: &String| {
        let text = read_text(&directory.join(name));
        let has_default = text.contains("export default") || text.contains("default }") || text.contains("default}");
        let has_sign = SIGNS.iter().any(|sign| text.contains(sign) || package_text.contains(sign));
        // Beside a page, a listener belongs to a browser's service worker.
        let has_listener = text.contains("respondWith(") && !directory.join("index.html").is_file();
        let is_server = text.contains(".listen(") || (name.starts_with("server.") && package["main"] != name.as_str());
        (has_default && has_sign && !is_server) || has_listener || text.contains(DENO_CALL)
    };
    let named = package["main"].as_str().map(str::to_owned).into_iter();
    let usual = ENTRIES.iter().flat_map(|entry| EXTENSIONS.map(|extension| format!("{entry}.{extension}")));
    let tasks = DenoTasks::read(directory);
    let entry = tasks.entry.clone().filter(|entry| tasks.is_served || is_handler(entry));
    let entry = entry.or_else(|| named.chain(usual).find(is_handler))?;

    let has_dependencies = package["dependencies"].as_object().is_some_and(|entries| !entries.is_empty());
    let needs_install = has_dependencies && !directory.join("node_modules").is_dir();
    let project = Project::new("a fetch handler").with("runtime", "js");
    let entry_text = read_text(&directory.join(&entry));
    // Under Deno, module variables outlast a request.
    let is_for_deno = entry_text.contains("Deno.") || DENO_FILES.iter().any(|name| directory.join(name).is_file());
    let project = if is_for_deno { project.with("engine", "v8") } else { project };
    let project = tasks.add_build(project, &entry);
    let project = if entry_text.contains(DENO_CALL) && !tasks.is_served {
        let import = Value::from(format!("./{entry}")).to_string();
        let text = include_str!("fetch_handler/deno-entry.js.txt").replace("ENTRY", &import);
        let note = format!("wrote {DENO_ENTRY}, which exports the handler that {entry} passes to Deno.serve");
        let new_file = Some(NewFile { path: DENO_ENTRY.to_owned(), text });
        Project { new_file, ..project.with("source", DENO_ENTRY).with_note(note) }
    } else {
        project.with("source", entry)
    };
    Some(project.with_note(needs_install.then(|| "run `npm install` before `onrush up`".to_owned())))
}

/// What the tasks of `deno.json` say.
struct DenoTasks {
    /// The file that the task `start` runs.
    entry: Option<String>,
    /// With `deno serve`, which needs a default export. A build may not have written it yet.
    is_served: bool,
    has_build: bool,
}

impl DenoTasks {
    fn read(directory: &Path) -> Self {
        let texts = ["deno.json", "deno.jsonc"].map(|name| read_text(&directory.join(name)));
        let config: Value = texts.iter().find_map(|text| onrush_js_bundle::parse_jsonc(text).ok()).unwrap_or_default();
        let task = |name: &str| config["tasks"][name].as_str().or(config["tasks"][name]["command"].as_str());
        let start = task("start").or(task("serve")).unwrap_or_default();
        let is_entry = |word: &&str| !word.starts_with('-') && onrush_js_bundle::is_script(Path::new(word));
        let entry = start.split_whitespace().find(is_entry).map(|word| word.trim_start_matches("./").to_owned());
        Self { is_served: entry.is_some() && start.contains("deno serve"), entry, has_build: task("build").is_some() }
    }

    /// Fresh writes its static files beside its server.
    fn add_build(&self, project: Project, entry: &str) -> Project {
        if !self.has_build || !self.is_served {
            return project;
        }
        let assets = entry.starts_with("_fresh/").then(|| "_fresh/client".to_owned());
        project.with("build", "deno task build").with_optional("assets", assets)
    }
}
