//! An environment's default namespace belongs to the first project that uses it. Each command that changes an
//! environment first asks the cluster, so that it replaces no secret or data of another project.

use http::header::CONTENT_TYPE;
use onrush_project::manifest::Manifest;
use onrush_types::Code;
use serde_json::{Value, json};

use super::{CommandContext, routes::manifest_namespace};
use crate::{
    args::{Cli, CliCommand, SecretCommand},
    error::CliError,
    manifest_file,
};

pub(super) struct NamespaceClaim {
    document: Value,
    /// What to add to the manifest if the namespace is taken.
    advice: Option<String>,
}

impl NamespaceClaim {
    /// `None` unless the command changes an environment.
    pub(super) fn of(context: &CommandContext, cli: &Cli) -> Result<Option<Self>, CliError> {
        let Some(environment) = context.environment.as_deref().filter(|_| cli.changes_cluster()) else {
            return Ok(None);
        };
        let is_recorded = match &cli.command {
            // `app forget` ends a claim, and the others do not change what is in a namespace.
            CliCommand::App(_) | CliCommand::Cluster(_) | CliCommand::Login(_) | CliCommand::Node(_) => {
                return Ok(None);
            }
            CliCommand::Up(args) => !args.dry_run,
            CliCommand::Secret(SecretCommand::Set(_) | SecretCommand::Import(_))
            | CliCommand::Deploy(_)
            | CliCommand::Db(_)
            | CliCommand::Kv(_)
            | CliCommand::Object(_) => true,
            _ => false,
        };

        let manifest = Manifest::read(&manifest_file::find(cli.manifest_file())?, Some(environment))?;
        let project = manifest.app.as_ref().or_else(|| manifest.functions.keys().next());
        let advice = project.and_then(|project| manifest.environments.suggest_namespace(environment, project));
        let hosts: Vec<_> = manifest.routes.iter().filter_map(|route| route.spec.host.as_ref()).collect();
        let document = json!({
            "app": manifest.app,
            "functions": manifest.functions.keys().collect::<Vec<_>>(),
            "hosts": hosts,
            "shared": advice.is_none(),
            "dry_run": !is_recorded,
        });
        Ok((is_recorded || advice.is_some()).then_some(Self { document, advice }))
    }

    pub(super) async fn send(self, context: &CommandContext) -> Result<(), CliError> {
        let request = http::Request::post(format!("/v1/namespaces/{}/claims", manifest_namespace(context)?));
        let request = request.header(CONTENT_TYPE, "application/json").body(self.document.to_string().into());
        let request = request.map_err(|error| CliError::internal(error.to_string()))?;
        match (context.connect().await?.send(request).await.map_err(CliError::from), self.advice) {
            (Err(CliError::Failed { code: Code::Conflict, message }), Some(advice)) => {
                Err(CliError::new(Code::Conflict, format!("{message}\n{advice}\nNothing was changed")))
            }
            // A token that may not deploy replaces nothing.
            (Ok(_) | Err(CliError::Failed { code: Code::Forbidden, .. }), _) => Ok(()),
            (Err(error), _) => Err(error),
        }
    }
}
