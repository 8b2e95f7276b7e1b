//! What was live when a command started, so that a slow pipeline does not replace the work of a faster one.

use onrush_project::manifest::Manifest;
use onrush_proto::v1::{Function, ListAppsRequest, ListRequest};
use onrush_types::{Code, Label};

use super::{FunctionToDeploy, function_name};
use crate::{
    commands::{CommandContext, routes},
    error::CliError,
};

/// The state of a manifest's namespace.
#[derive(Debug, Clone, Copy)]
pub(super) struct Baseline {
    /// The application's newest release; 0 if it has none, and `None` without `app`.
    pub(super) release: Option<u64>,
    /// The revision of the newest version of any function.
    revision: u64,
}

impl Baseline {
    /// `None` for a token that may not read.
    pub(super) async fn read(context: &CommandContext, manifest: &Manifest) -> Result<Option<Self>, CliError> {
        let namespace = routes::manifest_namespace(context)?;
        let Some(functions) = list_functions(context, &namespace).await? else { return Ok(None) };
        let revision = functions.iter().map(|function| function.changed_revision).max().unwrap_or(0);
        Ok(Some(Self { release: find_newest_release(context, manifest).await?, revision }))
    }

    /// Refuses to replace what another command has deployed since. The commit checks the release too, but not for a
    /// single function.
    pub(super) async fn check(
        self,
        context: &CommandContext,
        manifest: &Manifest,
        functions: &[FunctionToDeploy],
    ) -> Result<(), CliError> {
        let namespace = routes::manifest_namespace(context)?;
        let live = list_functions(context, &namespace).await?.unwrap_or_default();
        let conflict = |change: String, describe: String| {
            let why = format!(
                "{change} in the meantime, and may have newer code; inspect it with `onrush {describe}`. To replace \
                 it, run this command again"
            );
            Err(CliError::new(Code::Conflict, why))
        };

        if let Some(app) = &manifest.app
            && let Some(newest) = find_newest_release(context, manifest).await?
            && self.release.is_some_and(|release| release != newest)
        {
            let name = function_name(context, app)?;
            if newest == 0 {
                let why = format!("{name} was removed in the meantime. To deploy it anyway, run this command again");
                return Err(CliError::new(Code::Conflict, why));
            }
            return conflict(format!("release {newest} of {name} was made"), format!("app describe {name}"));
        }
        for FunctionToDeploy { name, .. } in functions {
            if live.iter().any(|known| known.name == name.name.as_str() && known.changed_revision > self.revision) {
                return conflict(format!("{name} was deployed"), format!("describe {name}"));
            }
        }
        Ok(())
    }
}

/// Also makes the node catch up, because the list of applications has no option `fresh`.
async fn list_functions(context: &CommandContext, namespace: &Label) -> Result<Option<Vec<Function>>, CliError> {
    let request = ListRequest { namespace: namespace.to_string(), fresh: true, ..Default::default() };
    match context.connect().await?.functions().list(request).await {
        Err(status) if status.code() == tonic::Code::PermissionDenied => Ok(None),
        reply => Ok(Some(reply?.into_inner().functions)),
    }
}

/// `None` without `app`, and for a token that may not read.
async fn find_newest_release(context: &CommandContext, manifest: &Manifest) -> Result<Option<u64>, CliError> {
    let Some(app) = &manifest.app else { return Ok(None) };
    let request = ListAppsRequest { namespace: routes::manifest_namespace(context)?.to_string() };
    let apps = match context.connect().await?.apps().list(request).await {
        Err(status) if status.code() == tonic::Code::PermissionDenied => return Ok(None),
        reply => reply?.into_inner().apps,
    };
    let releases = apps.iter().filter(|known| known.name == app.as_str()).flat_map(|known| &known.releases);
    Ok(Some(releases.map(|release| release.number).max().unwrap_or(0)))
}
