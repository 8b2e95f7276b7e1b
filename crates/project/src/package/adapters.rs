//! Modules that fit the server of a framework to the cluster. A function loads one with `NODE_OPTIONS`, and the deploy
//! then adds them to its package, so that the project has no copy to keep up to date.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::{
    PackageFiles,
    next_build::{NextBuild, STANDALONE, STATIC},
    package_zip::{FileSource, PackageFile, hash_content},
};
use crate::{ProjectError, Report};

const FOLDER: &str = "node_modules/@onrush/adapters";

const MODULES: [(&str, &str); 4] = [
    ("origin.cjs", include_str!("adapters/origin.cjs")),
    ("next.cjs", include_str!("adapters/next.cjs")),
    ("cache-handlers.cjs", include_str!("adapters/cache-handlers.cjs")),
    ("store.cjs", include_str!("adapters/store.cjs")),
];

/// What Node.js loads before the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Adapter {
    /// Gives a server the client's scheme and address.
    Origin,
    /// Also shares the cache of Next.js through a store.
    Next,
}

impl Adapter {
    /// The adapter that a value of `NODE_OPTIONS` loads.
    pub fn find_in(options: &str) -> Option<Self> {
        [Self::Next, Self::Origin].into_iter().find(|adapter| options.contains(adapter.module()))
    }

    pub(crate) const fn module(self) -> &'static str {
        match self {
            Self::Origin => "@onrush/adapters/origin.cjs",
            Self::Next => "@onrush/adapters/next.cjs",
        }
    }

    /// Lists a directory and the adapter. A standalone build of Next.js also gets the files that it leaves out.
    ///
    /// # Errors
    /// The directory is missing or cannot be read, or `command` does not start the server of the build.
    pub fn list_package(self, path: &Path, command: &str, report: Report<'_>) -> Result<PackageFiles, ProjectError> {
        let shown = path.display();
        let standalone = NextBuild::of_part(path, STANDALONE).filter(|_| self == Self::Next);
        if !path.is_dir() {
            let remedy = match standalone {
                Some(_) => "set `output: \"standalone\"` in next.config, and build the project",
                None => "build the project, or correct `source`",
            };
            return Err(ProjectError::bad_request(format!("{shown} is not a directory; {remedy}")));
        }

        let mut sources = vec![(PathBuf::new(), path.to_owned())];
        let server_folder = standalone.as_ref().map(NextBuild::find_server_folder).unwrap_or_default();
        if let Some(build) = &standalone {
            check_command(command, &server_folder.join("server.js"))?;
            // Next.js reads pictures from them to resize them.
            let parts = ["public", STATIC].map(|name| (server_folder.join(name), build.project.join(name)));
            sources.extend(parts.into_iter().filter(|(_, source)| source.is_dir()));
        }
        let texts = Vec::from(MODULES.map(|(name, text)| (format!("{FOLDER}/{name}"), text.to_owned())));
        let mut package = PackageFiles::combine(path, &sources, texts, report)?;
        if self == Self::Next {
            let name = format!("{FOLDER}/build.json");
            package.files.retain(|file| file.name != name);
            // `BUILD_ID` may be the same for all builds of a project.
            let digest = hash_content(&package.files)?.to_string();
            let built_at = standalone.unwrap_or_else(|| NextBuild::new(path)).read_time();
            let build = json!({ "builtAt": built_at, "digest": digest, "folder": server_folder.to_string_lossy() });
            package.files.insert(0, PackageFile { name, source: FileSource::Text(build.to_string()) });
        }
        Ok(package)
    }
}

/// Before the first build, `init` cannot know the folder that a workspace gives the server.
fn check_command(command: &str, server: &Path) -> Result<(), ProjectError> {
    if command != "node server.js" || server == Path::new("server.js") {
        return Ok(());
    }
    let why =
        format!("Next.js has built the project as part of a workspace; set command = \"node {}\"", server.display());
    Err(ProjectError::bad_request(why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_files::write_file;

    #[test]
    fn a_standalone_build_in_a_workspace_gets_its_static_files_beside_its_server() {
        let home = tempfile::tempdir().unwrap();
        let project = home.path().join("apps/web");
        let built = ["server.js", "public/a.png", ".env"].map(|name| format!("{STANDALONE}/apps/web/{name}"));
        for name in built.iter().map(String::as_str).chain(["public/a.png", "public/b.png", ".next/static/c.js"]) {
            write_file(&project, name, "");
        }
        let read = |command| Adapter::Next.list_package(&project.join(STANDALONE), command, &drop);
        assert!(read("node server.js").unwrap_err().to_string().contains("\"node apps/web/server.js\""));

        let files = read("node apps/web/server.js").unwrap().files;
        let names: Vec<_> = files.iter().map(|file| file.name.as_str()).collect();
        let own: Vec<_> = names.iter().filter_map(|name| name.strip_prefix("apps/web/")).collect();
        assert_eq!(own, ["public/a.png", "server.js", "public/b.png", ".next/static/c.js"]);
        let build = files.iter().find(|file| file.name == format!("{FOLDER}/build.json")).unwrap();
        let FileSource::Text(build) = &build.source else { panic!("{build:?}") };
        assert!(build.contains(r#""folder":"apps/web""#), "{build}");
    }

    #[test]
    fn a_missing_standalone_build_names_the_setting() {
        let error = Adapter::Next.list_package(Path::new("/no/such/.next/standalone"), "", &drop).unwrap_err();
        assert!(error.to_string().contains("output: \"standalone\""), "{error}");
    }
}
