//! The static files of a framework's build: at the paths where its pages look for them, and cached as its own server
//! would have them cached.

use std::path::Path;

use onrush_assets::{NotFound, SiteSource, SourceFile};

use super::{
    assets::{self, ListedSite},
    next_build::{NextBuild, STATIC},
};
use crate::{Note, ProjectError, Report, manifest::AssetFolder};

/// The folders in which every name has a hash, with the rest of their pattern. Nuxt also has `builds/latest.json`.
const HASHED_FOLDERS: [(&str, &str); 4] =
    [("/_app/immutable/", "*"), ("/_astro/", "*"), ("/_next/static/", "*"), ("/_nuxt/", ":file")];

/// The entries of the servers that frameworks write beside their static files.
const SERVERS: [&str; 4] = ["/server/entry.mjs", "/server/index.js", "/server/index.mjs", "/server/server.js"];

/// `_headers` may have 100 rules, and each has at least two lines.
const MAX_HEADER_LINES: usize = 198;

/// Lists a folder as [`assets::list`] does. `.next/static` stands for all static files of its project.
///
/// # Errors
/// Those of [`assets::list`], or the folder also has the server of a build.
pub fn list(folder: &AssetFolder, code: Option<&Path>, report: Report<'_>) -> Result<ListedSite, ProjectError> {
    let folder = &without_missing_fallback(folder, code.is_some(), report);
    let mut site = assets::list(folder, code, report)?;
    refuse_server(&site.source.files, &folder.directory)?;
    if let Some(build) = NextBuild::of_part(&folder.directory, STATIC) {
        let base = build.read_base_path();
        move_below(&mut site.source, &format!("{base}/_next/static"));
        if let Some(mut public) = list_public(&build, folder, report)? {
            move_below(&mut public, &base);
            public.files.append(&mut site.source.files);
            site.source = public;
        }
    }

    // The project's own rules for caching are complete.
    let SiteSource { headers, files, .. } = &mut site.source;
    if !headers.to_ascii_lowercase().contains("cache-control")
        && headers.lines().count() <= MAX_HEADER_LINES
        && let Some(pattern) = find_hashed_pattern(files, folder)
    {
        headers.push_str(&format!("\n{pattern}\n  Cache-Control: public, max-age=31536000, immutable\n"));
    }
    Ok(site)
}

fn has_server_beside(folder: &AssetFolder) -> bool {
    folder.directory.with_file_name("server").is_dir()
}

/// A project that has moved to rendering on the server may still name its former single page. Workers accept that.
fn without_missing_fallback(folder: &AssetFolder, has_code: bool, report: Report<'_>) -> AssetFolder {
    let mut folder = folder.clone();
    let is_single_page = folder.options.not_found == Some(NotFound::SinglePageApplication);
    if has_code && is_single_page && has_server_beside(&folder) && !folder.directory.join("index.html").is_file() {
        report(Note::Info("the build has no index.html for `not-found`, so its server gets those paths".to_owned()));
        folder.options.not_found = None;
    }
    folder
}

/// Builds put secrets into the code of their server.
fn refuse_server(files: &[SourceFile], directory: &Path) -> Result<(), ProjectError> {
    let has_folder = |name: &&str| files.iter().any(|file| file.path.starts_with(&format!("/{name}/")));
    let server = files.iter().find(|file| SERVERS.contains(&file.path.as_str()));
    let Some(server) = server else { return Ok(()) };
    let Some(client) = ["client", "public"].into_iter().find(has_folder) else { return Ok(()) };
    Err(ProjectError::bad_request(format!(
        "assets: {}: {} is the server of a build, and would become public. Name the folder {client} within it, and \
         run the server as docs/guides/frameworks.md says; or list /server/ in .assetsignore",
        directory.display(),
        &server.path[1..]
    )))
}

fn move_below(site: &mut SiteSource, prefix: &str) {
    site.files.iter_mut().for_each(|file| file.path.insert_str(0, prefix));
    site.ignored.iter_mut().for_each(|file| file.folder.insert_str(0, prefix));
}

/// None if there are no such files, or if the gateway would bypass a step of Next.js, such as a check of a session.
fn list_public(build: &NextBuild, own: &AssetFolder, report: Report<'_>) -> Result<Option<SiteSource>, ProjectError> {
    let directory = build.project.join("public");
    let mut walk = ignore::WalkBuilder::new(&directory);
    if !walk.standard_filters(false).hidden(true).build().flatten().any(|entry| entry.path().is_file()) {
        return Ok(None);
    }
    if let Some(step) = build.find_step_before_files() {
        report(Note::Info(format!("Next.js serves the folder public itself, because the project has {step}")));
        return Ok(None);
    }
    Ok(Some(assets::list(&AssetFolder { directory, ..own.clone() }, None, report)?.source))
}

fn find_hashed_pattern(files: &[SourceFile], folder: &AssetFolder) -> Option<String> {
    let known = HASHED_FOLDERS.iter().find_map(|(name, rest)| {
        let (base, _) = files.iter().find_map(|file| file.path.split_once(name))?;
        let is_plain = base.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
        is_plain.then(|| format!("{base}{name}{rest}"))
    });
    known.or_else(|| has_vite_assets(files, folder).then(|| "/assets/*".to_owned()))
}

/// Whether Vite has named all files in `/assets`, as for React Router and TanStack Start. People use that folder too.
fn has_vite_assets(files: &[SourceFile], folder: &AssetFolder) -> bool {
    let has_hash = |name: &str| {
        let stem = name.trim_end_matches(".map").trim_end_matches(".gz").trim_end_matches(".br");
        let stem = stem.rsplit_once('.').map_or(stem, |(stem, _)| stem);
        stem.bytes().nth_back(8) == Some(b'-')
    };
    let is_built = has_server_beside(folder) && !folder.project.join("public/assets").is_dir();
    let names: Vec<_> = files.iter().filter_map(|file| file.path.strip_prefix("/assets/")).collect();
    is_built && !names.is_empty() && names.into_iter().all(has_hash)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::write_file;

    fn write_project(files: &[(&str, &str)]) -> tempfile::TempDir {
        let project = tempfile::tempdir().unwrap();
        for (name, text) in files {
            write_file(project.path(), name, text);
        }
        project
    }

    #[test]
    fn the_server_of_a_build_is_not_published_and_gets_the_paths_without_a_page() {
        let project = write_project(&[("dist/server/entry.mjs", ""), ("dist/client/a.js", "")]);
        let error = list(&AssetFolder::new(project.path().join("dist")), None, &drop).err().unwrap();
        assert!(error.to_string().contains("server/entry.mjs is the server"), "{error}");

        let mut folder = AssetFolder::new(project.path().join("dist/client"));
        folder.options.not_found = Some(NotFound::SinglePageApplication);
        let server = project.path().join("dist/server/entry.mjs");
        assert_eq!(list(&folder, Some(&server), &drop).unwrap().source.options.not_found, None);
        assert!(list(&folder, None, &drop).is_err());
    }

    /// The paths of the site, and the first line of its `_headers`.
    fn publish(directory: &str, files: &[(&str, &str)]) -> (Vec<String>, String) {
        let project = write_project(files);
        let site = list(&AssetFolder::new(directory.into()).below(project.path()), None, &drop).unwrap();
        let rule = site.source.headers.trim().lines().next().unwrap_or_default().to_owned();
        (site.source.files.into_iter().map(|file| file.path).collect(), rule)
    }

    #[test]
    fn only_folders_that_a_framework_has_named_are_cached_for_ever() {
        let (server, script) = ("out/server/index.js", "out/client/assets/root-B-x3_a9Z.js");
        for (names, expected) in [
            (&["out/client/shop/_app/immutable/a.js"][..], "/shop/_app/immutable/*"),
            (&["out/client/_astro/a.js"], "/_astro/*"),
            (&["out/client/_nuxt/a.js"], "/_nuxt/:file"),
            (&[server, script], "/assets/*"),
            (&[script], ""),
            (&[server, script, "out/client/assets/logo.png"], ""),
            (&[server, script, "out/client/assets/our-partners.png", "public/assets/our-partners.png"], ""),
        ] {
            let files: Vec<_> = names.iter().map(|name| (*name, "")).collect();
            assert_eq!(publish("out/client", &files).1, expected, "{names:?}");
        }
        let own = [("out/_astro/a.js", ""), ("out/_headers", "/*\n  cache-control: no-store")];
        assert_eq!(publish("out", &own).1, "/*");
    }

    #[test]
    fn the_public_files_of_next_are_published_unless_it_would_do_something_else_first() {
        let publish_with = |name: &str, manifest: &str| {
            let name = format!(".next/{name}");
            publish(STATIC, &[(".next/static/a.js", ""), ("public/b.pdf", ""), (name.as_str(), manifest)])
        };
        let routes = r#"{"basePath": "/shop", "headers": [], "redirects": [{"internal": true}], "rewrites": []}"#;
        let (paths, rule) = publish_with("routes-manifest.json", routes);
        assert_eq!(paths, ["/shop/b.pdf", "/shop/_next/static/a.js"]);
        assert_eq!(rule, "/shop/_next/static/*");

        for (name, manifest) in [
            ("server/middleware-manifest.json", r#"{"middleware": {"/": {}}}"#),
            ("server/functions-config-manifest.json", r#"{"functions": {"/_middleware": {}}}"#),
            ("routes-manifest.json", r#"{"headers": [{"source": "/:path*"}]}"#),
            ("routes-manifest.json", r#"{"redirects": [{"source": "/b.pdf"}]}"#),
            ("routes-manifest.json", r#"{"rewrites": {"beforeFiles": [{"source": "/b.pdf"}]}}"#),
        ] {
            assert_eq!(publish_with(name, manifest).0, ["/_next/static/a.js"], "{manifest}");
        }
        assert_eq!(publish(STATIC, &[(".next/static/a.js", ""), ("public/.gitkeep", "")]).0.len(), 1);
    }
}
