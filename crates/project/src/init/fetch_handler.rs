//! Recognises a project that has a fetch handler, as for Workers or with Hono.

use std::path::Path;

use serde_json::Value;

use super::project::{Project, read_text};

/// Entries without their extensions, the likeliest first.
const ENTRIES: [&str; 6] = ["src/index", "src/worker", "src/main", "index", "worker", "main"];
const EXTENSIONS: [&str; 5] = ["ts", "tsx", "mts", "js", "mjs"];

/// With a default export, one of these in the entry or in `package.json` marks a handler.
const SIGNS: [&str; 6] = ["fetch", "Response", "hono", "Hono", "itty-router", "wrangler"];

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
        (has_default && has_sign && !text.contains(".listen(")) || has_listener
    };
    let named = package["main"].as_str().map(str::to_owned).into_iter();
    let usual = ENTRIES.iter().flat_map(|entry| EXTENSIONS.map(|extension| format!("{entry}.{extension}")));
    let entry = named.chain(usual).find(is_handler)?;

    let has_dependencies = package["dependencies"].as_object().is_some_and(|entries| !entries.is_empty());
    let needs_install = has_dependencies && !directory.join("node_modules").is_dir();
    let project = Project::new("a fetch handler").with("runtime", "js").with("source", entry);
    Some(project.with_note(needs_install.then(|| "run `npm install` before `onrush up`".to_owned())))
}
