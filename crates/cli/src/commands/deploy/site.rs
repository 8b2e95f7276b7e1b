//! The static files of a function: packs and uploads the parts that the cluster lacks.

use std::path::Path;

use futures::{StreamExt as _, stream};
use onrush_project::{
    manifest::AssetFolder,
    package::{
        assets::{ListedSite, PackedSite},
        framework_site,
    },
};
use onrush_types::{ArtifactRef, Pictures};

use super::upload::{find_missing, upload_stream};
use crate::{client::ApiClient, commands::CommandContext, error::CliError, output, progress::ProgressReporter};

/// Where the files of a function's archive are.
pub(super) struct SiteFolders<'a> {
    pub(super) assets: Option<AssetFolder>,
    /// Has the private fonts.
    pub(super) project: &'a Path,
}

/// `code` is the function's own source. `None` without static files and private fonts.
pub(super) async fn read_site(
    context: &CommandContext,
    SiteFolders { assets, project }: SiteFolders<'_>,
    pictures: Option<&Pictures>,
    code: Option<&Path>,
) -> Result<Option<PackedSite>, CliError> {
    let pictures = pictures.filter(|pictures| pictures.private_fonts().next().is_some());
    let mut site = match (assets, pictures) {
        (Some(folder), _) => framework_site::list(&folder, code, &output::print_note)?,
        (None, Some(_)) => ListedSite::empty(project),
        (None, None) => return Ok(None),
    };
    if let Some(pictures) = pictures {
        site.add_private_fonts(pictures, project)?;
    }
    let site = site.plan()?;
    let mut missing = site.list_unchanged();
    if !missing.is_empty() {
        missing = find_missing(&context.connect().await?, &missing).await?;
    }
    let progress = ProgressReporter::new(context.format);
    Ok(Some(site.pack(&missing, &|line| progress.start_part(line))?))
}

/// Uploads the archives that are neither on the cluster nor in `uploaded`. Adds them there, and the site's own.
pub(super) async fn upload_site(
    client: &ApiClient,
    function: &str,
    site: &PackedSite,
    progress: &ProgressReporter,
    uploaded: &mut Vec<ArtifactRef>,
) -> Result<(), CliError> {
    let new: Vec<_> = site.written.iter().map(|archive| archive.id).filter(|id| !uploaded.contains(id)).collect();
    uploaded.extend(new.iter().chain([&site.archive]));
    let missing = find_missing(client, &new).await?;
    if !missing.is_empty() {
        progress.start_upload(function, "static files, ", missing.iter().map(|archive| archive.size).sum());
    }
    for archive in site.written.iter().filter(|archive| missing.contains(&archive.id)) {
        let chunks = stream::iter(archive.clone().into_chunks()).boxed();
        upload_stream(client, archive.id, chunks, progress.upload_counter()).await?;
    }
    Ok(())
}
