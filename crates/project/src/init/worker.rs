//! Projects for Cloudflare Workers, whose Wrangler file becomes the manifest.

use std::path::Path;

use onrush_types::Label;

use super::{
    node::NodePackage,
    project::{Project, read_text},
};
use crate::{
    ProjectError,
    manifest::wrangler::{WranglerFile, find_file},
};

/// None unless the directory has a Wrangler file with code or assets.
pub(super) fn read_file(directory: &Path) -> Result<Option<WranglerFile>, ProjectError> {
    let Some(path) = find_file(directory) else { return Ok(None) };
    let file = WranglerFile::parse(&path, &read_text(&path));
    let file = file.map_err(|why| ProjectError::bad_request(format!("{}: {why}", path.display())))?;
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
    notes.push("onrush.toml is used from now on, and changes of the Wrangler file are not".to_owned());
    let secrets = "`onrush secret import .dev.vars` sets the secrets; list them in `secrets`";
    notes.extend(directory.join(".dev.vars").is_file().then(|| secrets.to_owned()));
    Ok((Project { notes, ..Project::new("a project for Workers") }, translation.text))
}
