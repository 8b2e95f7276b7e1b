//! Recognises the builds of frameworks for Node.js, and those that are only static files.

use std::collections::BTreeMap;

use onrush_types::Label;

use super::{
    framework::{Framework, FrameworkProject},
    node::NodePackage,
    project::{Project, contains_any},
};
use crate::package::{
    adapters::Adapter,
    next_build::{NextBuild, STANDALONE, STATIC},
};

/// Next.js also resizes pictures, and keeps them in `scratch`.
const NEXT_MEMORY: &str = "512MiB";

/// What a framework builds for Node.js.
struct NodeBuild {
    /// Starts it from the project's directory.
    command: &'static str,
    /// How other commands that start the same server end.
    endings: &'static [&'static str],
    static_files: &'static str,
}

const SVELTEKIT: NodeBuild =
    NodeBuild { command: "node build", endings: &["build", "build/", "build/index.js"], static_files: "build/client" };

const ASTRO: NodeBuild = NodeBuild {
    command: "node dist/server/entry.mjs",
    endings: &["dist/server/entry.mjs"],
    static_files: "dist/client",
};

const REACT_ROUTER: NodeBuild = NodeBuild {
    command: "react-router-serve build/server/index.js",
    endings: &["build/server/index.js"],
    static_files: "build/client",
};

const NITRO: NodeBuild = NodeBuild {
    command: "node .output/server/index.mjs",
    endings: &[".output/server/index.mjs"],
    static_files: ".output/public",
};

/// Commands of Nuxt that only start its build.
const NUXT_STARTS: [&str; 4] = ["nuxt start", "nuxi start", "nuxt preview", "nuxi preview"];

pub(super) fn recognize(package: &NodePackage<'_>) -> Option<Project> {
    let found = FrameworkProject::read(package)?;
    let start = package.find_start(None);
    let project = match (found.framework, found.find_nitro_preset().as_deref()) {
        (Framework::Next, _) => serve_next(&found, start)?,
        (Framework::Nuxt, _) if package.find_major_version("nuxt") == Some(2) => return None,
        (Framework::Nuxt | Framework::TanStackStart, Some("static")) => publish(package, ".output/public"),
        (Framework::Nuxt | Framework::TanStackStart, Some(_)) => serve_nitro(&found, start)?,
        (Framework::SvelteKit, _) if found.uses_adapter("@sveltejs/adapter-node") => serve(&found, &SVELTEKIT, start)?,
        (Framework::Astro, _) if found.uses_adapter("@astrojs/node") => serve_astro(&found, start)?,
        (Framework::Astro, _) if found.sets("adapter:") && found.sets("output:\"server\"") => {
            let note = "astro.config names an adapter for another platform; use @astrojs/node before you build";
            serve_astro(&found, start)?.with_note(note.to_owned())
        }
        (Framework::ReactRouter, _) if found.sets("ssr:false") => {
            let assets = BTreeMap::from([("directory", "build/client"), ("not-found", "single-page-application")]);
            publish(package, assets)
        }
        (Framework::ReactRouter, _) => serve(&found, &REACT_ROUTER, start)?,
        (Framework::TanStackStart, None) if start.is_some() => mark_framework(package.recognize(None)?, package),
        // Without Nitro, its build is a fetch handler.
        (Framework::TanStackStart, None) => {
            publish(package, "dist/client").with("source", "dist/server/server.js").with("engine", "v8").with_memory()
        }
        _ => return None,
    };
    Some(Project { kind: found.framework.name(), ..project })
}

/// For a command that the project has chosen. Adds the check of the first page.
pub(super) fn mark_framework(project: Project, package: &NodePackage<'_>) -> Project {
    let found = FrameworkProject::read(package).filter(|found| !has_other_output(found));
    let Some(found) = found else { return project };
    let project = if project.is_server() { project.with_check_of_home_page(found.has_home_page()) } else { project };
    Project { framework: Some(found.framework), ..project }
}

/// Loads the adapter for the server of a framework, and gives Next.js its store.
pub(super) fn add_environment(project: Project, function: &Label) -> Project {
    let Some(framework) = project.framework else { return project };
    let adapter = if framework == Framework::Next { Adapter::Next } else { Adapter::Origin };
    let mut environment = BTreeMap::from([("NODE_OPTIONS", format!("--require {}", adapter.module()))]);
    if framework == Framework::SvelteKit {
        environment.insert("PROTOCOL_HEADER", "x-forwarded-proto".to_owned());
    }
    if adapter == Adapter::Origin {
        return project.with("environment", environment);
    }

    // A store's name has at most 63 characters.
    let store = format!("{:.57}-cache", function.as_str());
    environment.insert("NEXT_CACHE_STORE", store.clone());
    project.with("stores", vec![store]).with("environment", environment)
}

fn publish(package: &NodePackage<'_>, assets: impl Into<toml::Value>) -> Project {
    Project::new("a front end").with("assets", assets).with_optional("build", package.build_command())
}

/// The framework's server knows the addresses of its pages, so the gateway serves files only under their own names.
fn add_files(project: Project, directory: &str) -> Project {
    project.with("assets", BTreeMap::from([("directory", directory), ("html-handling", "none")]))
}

/// A server of the project's own may guard its files, so it keeps them.
fn serve(found: &FrameworkProject<'_>, build: &NodeBuild, start: Option<&str>) -> Option<Project> {
    let command = start.unwrap_or(build.command);
    let project = mark_framework(found.package.recognize(Some(command))?, found.package);
    let last_word = command.rsplit(' ').next().unwrap_or_default().trim_start_matches("./");
    Some(if build.endings.contains(&last_word) { add_files(project, build.static_files) } else { project })
}

/// Most of its pages are files, so the gateway gives them their addresses.
fn serve_astro(found: &FrameworkProject<'_>, start: Option<&str>) -> Option<Project> {
    let mut project = serve(found, &ASTRO, start)?;
    if project.settings.iter().any(|(key, _)| *key == "assets") {
        let handling = if found.sets("trailingSlash:\"never\"") { "drop" } else { "auto" };
        let handling = format!("{handling}-trailing-slash");
        let assets = BTreeMap::from([("directory", ASTRO.static_files), ("html-handling", handling.as_str())]);
        project = project.with_new("assets", assets);
    }
    let note = "some versions of Astro refuse forms until `security.allowedDomains` in astro.config has your hosts";
    Some(project.with_note((!found.sets("allowedDomains")).then(|| note.to_owned())))
}

/// The folder `.output` has all that the server needs.
fn serve_nitro(found: &FrameworkProject<'_>, start: Option<&str>) -> Option<Project> {
    let start = start.filter(|start| !NUXT_STARTS.contains(start) && start.replace(" ./", " ") != NITRO.command);
    let project = serve(found, &NITRO, start)?;
    if start.is_some() {
        return Some(project);
    }
    Some(Project {
        build_outputs: &[],
        ..project.with_new("command", "node server/index.mjs").with("source", ".output")
    })
}

fn has_other_output(found: &FrameworkProject<'_>) -> bool {
    found.framework == Framework::Next && found.sets("distDir:") && !found.has_folder(".next")
}

fn serve_next(found: &FrameworkProject<'_>, start: Option<&str>) -> Option<Project> {
    let package = found.package;
    if found.sets("output:\"export\"") && !found.has_folder(STANDALONE) && !has_other_output(found) {
        return Some(publish(package, "out"));
    }
    let project = mark_framework(package.recognize(Some(start.unwrap_or("next start")))?, package);
    let project = project.with_new("memory", NEXT_MEMORY);
    if has_other_output(found) {
        return Some(project.with_note("with `distDir`, each process of Next.js has its own cache".to_owned()));
    }
    // Steps before the server, such as migrations, need the whole project.
    if start.is_some_and(|start| start.contains("&&") || !contains_any(start, &["next start", STANDALONE])) {
        return Some(project);
    }
    if !found.sets("\"standalone\"") && !found.has_folder(STANDALONE) {
        let note =
            "with `output: \"standalone\"` in next.config, `onrush init` lets the gateway serve the static files";
        return Some(project.with_note(note.to_owned()));
    }

    let folder = NextBuild::new(package.directory).find_server_folder();
    let project = project.with_new("command", format!("node {}", folder.join("server.js").display()));
    let scratch = vec![folder.join(".next/cache").display().to_string()];
    let project = add_files(project.with("source", STANDALONE), STATIC).with("scratch", scratch);
    Some(Project { build_outputs: &[], ..project })
}
