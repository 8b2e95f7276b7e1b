//! Where a build of Next.js has its parts, and what its manifests say.

use std::{
    fs,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use serde_json::Value;

/// The server with the modules that it needs, but without static files.
pub(crate) const STANDALONE: &str = ".next/standalone";

/// Scripts, styles and imported pictures, with hashes in their paths.
pub(crate) const STATIC: &str = ".next/static";

/// The build in a project.
pub(crate) struct NextBuild {
    pub(super) project: PathBuf,
}

impl NextBuild {
    pub(crate) fn new(project: &Path) -> Self {
        Self { project: project.to_owned() }
    }

    /// None unless `path` is this part of a build.
    pub(super) fn of_part(path: &Path, part: &str) -> Option<Self> {
        let project = path.parent()?.parent()?;
        path.ends_with(part).then(|| Self::new(&project.join(".")))
    }

    /// The folder of `server.js` within [`STANDALONE`]. In a workspace, it is the project's path from the root.
    pub(crate) fn find_server_folder(&self) -> PathBuf {
        let project = self.project.canonicalize().unwrap_or_default();
        let names: Vec<_> = project.iter().skip(1).collect();
        let mut ends = (0..=names.len()).rev().map(|start| names[start..].iter().collect::<PathBuf>());
        ends.find(|end| project.join(STANDALONE).join(end).join("server.js").is_file()).unwrap_or_default()
    }

    fn find_file(&self, name: &str) -> Option<PathBuf> {
        let standalone = self.project.join(STANDALONE).join(self.find_server_folder());
        [&self.project, &standalone].map(|folder| folder.join(".next").join(name)).into_iter().find(|it| it.is_file())
    }

    fn read_manifest(&self, name: &str) -> Value {
        let bytes = self.find_file(name).and_then(|path| fs::read(path).ok());
        bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// In milliseconds since 1970, or 0 if it is unknown.
    pub(super) fn read_time(&self) -> u128 {
        let time = self.find_file("BUILD_ID").and_then(|path| path.metadata().ok()?.modified().ok());
        time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default().as_millis()
    }

    pub(super) fn read_base_path(&self) -> String {
        self.read_manifest("routes-manifest.json")["basePath"].as_str().unwrap_or_default().to_owned()
    }

    /// What Next.js applies to a request before it looks for a file in `public`.
    pub(super) fn find_step_before_files(&self) -> Option<&'static str> {
        let routes = self.read_manifest("routes-manifest.json");
        let has_own = |rules: &Value| rules.as_array().is_some_and(|all| all.iter().any(|it| it["internal"] != true));
        let on_edge = self.read_manifest("server/middleware-manifest.json");
        let on_node = self.read_manifest("server/functions-config-manifest.json");
        let has_middleware = on_edge["middleware"].as_object().is_some_and(|all| !all.is_empty())
            || on_node["functions"].get("/_middleware").is_some();
        let steps = [
            ("middleware", has_middleware),
            ("`headers`", has_own(&routes["headers"])),
            ("`redirects`", has_own(&routes["redirects"])),
            ("`rewrites`", has_own(&routes["rewrites"]["beforeFiles"])),
        ];
        steps.into_iter().find_map(|(name, exists)| exists.then_some(name))
    }
}
