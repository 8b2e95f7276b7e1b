//! Recognises front ends and static files, which the gateway serves as assets.

use std::path::Path;

use serde_json::Value;

use super::{
    node::NodePackage,
    project::{Project, read_text},
};
use crate::{ProjectError, join_names};

/// Folders that may have a site, the likeliest first.
const SITE_FOLDERS: [&str; 7] = ["public", "dist", "build", "_site", "site", "out", "."];

/// Packages that build a site, with their default output. Those that use another one of them come first.
const BUNDLERS: [(&str, &str); 12] = [
    ("@sveltejs/adapter-static", "build"),
    ("@docusaurus/core", "build"),
    ("@11ty/eleventy", "_site"),
    ("@angular/cli", "dist"),
    ("@vue/cli-service", "dist"),
    ("react-scripts", "build"),
    ("gatsby", "public"),
    ("astro", "dist"),
    ("parcel", "dist"),
    ("@rsbuild/core", "dist"),
    ("vite", "dist"),
    ("webpack", "dist"),
];

/// With one of these, the browser handles paths that have no file.
const ROUTERS: [&str; 6] =
    ["react-router", "react-router-dom", "vue-router", "@angular/router", "@solidjs/router", "@tanstack/react-router"];

/// Files that a web server runs instead of sending them.
const SERVER_EXTENSIONS: [&str; 8] = ["php", "phtml", "asp", "aspx", "cshtml", "jsp", "cfm", "cgi"];

/// Bounds the search for server code.
const MAX_FILES: usize = 100_000;

pub(super) fn has_bundler(package: &NodePackage<'_>) -> bool {
    find_default_output(package).is_some()
}

pub(super) fn is_hugo(directory: &Path) -> bool {
    ["hugo.toml", "hugo.yaml"].iter().any(|name| directory.join(name).is_file())
}

/// # Errors
/// The site has server code, whose source would be public.
pub(super) fn recognize(directory: &Path, package: &NodePackage<'_>) -> Result<Option<Project>, ProjectError> {
    let Some((folder, build)) = find_output(directory, package) else { return Ok(None) };
    refuse_server_code(directory, &folder)?;
    if build.is_some() {
        // Bundlers copy it into their output.
        refuse_server_code(directory, "public")?;
    }

    let note = (folder == ".").then(|| "the files of this directory will be public".to_owned());
    let project = Project::new(if build.is_some() { "a front end" } else { "static files" }).with_note(note);
    let project = if ROUTERS.iter().any(|router| package.depends_on(router)) {
        let assets = [("directory", folder.as_str()), ("not-found", "single-page-application")];
        project.with("assets", std::collections::BTreeMap::from(assets))
    } else {
        project.with("assets", folder)
    };
    Ok(Some(project.with_optional("build", build)))
}

/// The folder to serve, and the command that writes it.
fn find_output(directory: &Path, package: &NodePackage<'_>) -> Option<(String, Option<String>)> {
    // Its output depends on the adapter, and the others are for other platforms.
    if package.depends_on("@sveltejs/kit") && !package.depends_on("@sveltejs/adapter-static") {
        return None;
    }
    if is_hugo(directory) {
        return Some(("public".to_owned(), Some("hugo".to_owned())));
    }
    if read_text(&directory.join("Gemfile")).contains("jekyll") {
        return Some(("_site".to_owned(), Some("bundle exec jekyll build".to_owned())));
    }
    if let Some(default) = find_default_output(package) {
        return Some((
            find_configured_output(directory).unwrap_or_else(|| default.to_owned()),
            package.build_command(),
        ));
    }

    let build = package.script("build");
    let mut folders = SITE_FOLDERS.to_vec();
    // The sources may have an index.html too, and the output may not exist yet.
    let is_named = |folder: &str| {
        build.is_some_and(|build| {
            build.split([' ', '=']).any(|word| word.trim_start_matches("./").split('/').next() == Some(folder))
        })
    };
    folders.sort_by_key(|folder| build.is_some() && matches!(*folder, "public" | "."));
    let is_written = |folder: &str| is_named(folder) && build.is_some_and(|build| build.contains(".html"));
    let folder =
        folders.into_iter().find(|folder| directory.join(folder).join("index.html").is_file() || is_written(folder))?;
    Some((folder.to_owned(), build.and_then(|_| package.build_command())))
}

fn find_default_output(package: &NodePackage<'_>) -> Option<&'static str> {
    let build = package.script("build")?;
    let is_used = |name: &str| package.depends_on(name) || build.split_whitespace().any(|word| word == name);
    BUNDLERS.into_iter().find(|(name, _)| is_used(name)).map(|(_, output)| output)
}

/// The output that the settings of Angular or Vite name.
fn find_configured_output(directory: &Path) -> Option<String> {
    let angular: Value = serde_json::from_str(&read_text(&directory.join("angular.json"))).unwrap_or_default();
    if let Some((name, project)) = angular["projects"].as_object().and_then(|projects| projects.iter().next()) {
        let build = &project["architect"]["build"];
        let path = &build["options"]["outputPath"];
        let base = path.as_str().or(path["base"].as_str()).map_or_else(|| format!("dist/{name}"), str::to_owned);
        let has_subfolder = build["builder"].as_str().is_some_and(|builder| builder.ends_with(":application"));
        let subfolder = path["browser"].as_str().unwrap_or(if has_subfolder { "browser" } else { "" });
        return Some(format!("{base}/{subfolder}").trim_end_matches('/').to_owned());
    }

    let vite = ["ts", "js", "mts", "mjs"].map(|ending| read_text(&directory.join(format!("vite.config.{ending}"))));
    let vite = vite.concat();
    let (_, rest) = vite.split_once("outDir:")?;
    rest.trim_start().strip_prefix(['"', '\''])?.split(['"', '\'']).next().map(str::to_owned)
}

fn refuse_server_code(directory: &Path, folder: &str) -> Result<(), ProjectError> {
    let mut walk = ignore::WalkBuilder::new(directory.join(folder));
    walk.standard_filters(false).hidden(true).filter_entry(|entry| entry.file_name() != "node_modules");
    let is_server_code = |path: &Path| {
        path.extension()
            .is_some_and(|own| SERVER_EXTENSIONS.iter().any(|extension| own.eq_ignore_ascii_case(extension)))
    };
    let files = walk.build().flatten().take(MAX_FILES).filter(|entry| is_server_code(entry.path()));
    let mut names: Vec<_> = files.map(|entry| entry.path().trim_prefix(directory).display().to_string()).collect();
    if names.is_empty() {
        return Ok(());
    }
    names.sort();
    Err(ProjectError::bad_request(format!(
        "this site has server code, whose source would be public as a static file: {}. Add a Dockerfile with a server \
         that runs it, such as FROM php:apache, or remove these files, and run `onrush init` again",
        join_names(&names)
    )))
}
