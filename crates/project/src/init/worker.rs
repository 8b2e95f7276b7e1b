//! Projects for Cloudflare Workers, whose Wrangler file becomes the manifest.

use std::path::Path;

use onrush_types::Label;

use super::{
    framework::FrameworkProject,
    node::NodePackage,
    project::{Project, read_text},
    worker_build,
};
use crate::{
    ProjectError, find_dockerfile,
    manifest::wrangler::{WranglerFile, find_file},
};

/// None unless the directory has a Wrangler file with code or assets, or a framework that builds for Workers.
pub(super) fn read_file(directory: &Path) -> Result<Option<WranglerFile>, ProjectError> {
    let path = find_file(directory);
    if path.is_none() && find_dockerfile(directory).is_some() {
        return Ok(None);
    }
    let package = NodePackage::read(directory).ok();
    let framework = package.as_ref().and_then(FrameworkProject::read);
    let layout = framework.as_ref().and_then(worker_build::find_layout);
    let (path, text) = match path {
        Some(path) => (path.clone(), read_text(&path)),
        None if layout.is_some() => (directory.join("wrangler.json"), "{}".to_owned()),
        None => return Ok(None),
    };

    let file = WranglerFile::parse(&path, &text);
    let mut file = file.map_err(|why| ProjectError::bad_request(format!("{}: {why}", path.display())))?;
    if let Some(layout) = layout.filter(|_| !file.is_generated()) {
        file.expect_build(layout);
    }
    if framework.is_some() {
        file.prefer_v8();
    }
    Ok(Some(file).filter(WranglerFile::has_code_or_assets))
}

/// A note for a directory in which [`read_file`] has found nothing.
pub(super) fn describe_unused_file(directory: &Path) -> Option<String> {
    let path = find_file(directory)?;
    Some(format!(
        "{} has no `main`, so its bindings are left out; add `main`, delete onrush.toml, and run `onrush init` again",
        path.display()
    ))
}

/// The project with its notes, and the text of its manifest.
pub(super) fn translate(
    directory: &Path,
    file: &WranglerFile,
    name: &Label,
) -> Result<(Project, String), ProjectError> {
    let build = NodePackage::read(directory)?.build_command();
    let translation = file.translate(name, build.as_deref());
    let translation = translation.map_err(|why| ProjectError::bad_request(format!("the Wrangler file: {why}")))?;

    let mut notes = translation.describe_all_missing();
    notes.extend(translation.notes);
    let ended = "onrush.toml is used from now on, and changes of the Wrangler file are not";
    notes.extend(find_file(directory).map(|_| ended.to_owned()));
    let secrets = "`onrush secret import .dev.vars` sets the secrets; list them in `secrets`";
    notes.extend(directory.join(".dev.vars").is_file().then(|| secrets.to_owned()));
    Ok((Project { notes, ..Project::new("a project for Workers") }, translation.text))
}
