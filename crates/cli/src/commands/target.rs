//! The cluster and namespace that a command addresses, and the guard against deploying over an environment.

use std::path::Path;

use onrush_project::manifest::Manifest;
use onrush_types::{DEFAULT_NAMESPACE, Label};

use super::CommandContext;
use crate::{
    args::{Cli, CliCommand},
    client::ConnectionOptions,
    error::CliError,
    manifest_file, output,
};

impl CommandContext {
    /// The namespace comes from `--env`, else from `-n`, else from the saved context.
    pub(super) fn from_flags(cli: &Cli) -> Result<Self, CliError> {
        let (connection, saved_namespace) = ConnectionOptions::with_context(cli)?;
        let environment = cli.global.environment.clone();
        let namespace = match &environment {
            Some(name) => Some(find_namespace(cli, name)?),
            None => cli.global.namespace.clone().or(saved_namespace),
        };
        Ok(Self { connection, format: cli.format(), namespace, environment })
    }

    /// The line that says what a command changes.
    pub(super) fn describe_target(&self, cli: &Cli) -> String {
        let namespace = cli.named_namespaces.first().map(Label::as_str).or(self.namespace.as_deref());
        let namespace = namespace.map(|name| format!(", namespace {name}")).unwrap_or_default();
        format!("using {}{namespace}", self.connection.describe())
    }

    /// Reads the project's manifest with the overrides of `--env`.
    pub(super) fn read_manifest(&self, file: Option<&Path>) -> Result<Manifest, CliError> {
        manifest_file::read(&manifest_file::find(file)?, self.environment.as_deref())
    }

    /// Refuses to put the manifest into the namespace of one of its environments without that environment's overrides.
    pub(super) fn check_environment(&self, manifest: &Manifest) -> Result<(), CliError> {
        let namespace = self.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
        let Some(name) = manifest.environments.find_owner(namespace).filter(|_| self.environment.is_none()) else {
            return Ok(());
        };
        let why = format!(
            "namespace {namespace} belongs to the environment {name}, whose hosts and settings apply only with --env \
             {name}"
        );
        if self.namespace.is_some() || self.connection.is_saved() || self.connection.is_private() {
            return Err(CliError::Usage(format!("{why}. Nothing was deployed")));
        }
        // Such a manifest must still work under `onrush dev`.
        output::print_note(format_args!("warning: {why}"));
        Ok(())
    }
}

fn find_namespace(cli: &Cli, environment: &str) -> Result<String, CliError> {
    if !cli.is_client() && !matches!(cli.command, CliCommand::Build(_) | CliCommand::Login(_)) {
        return Err(CliError::Usage(format!(
            "--env {environment}: this command does not use a manifest's environment"
        )));
    }
    let path = manifest_file::find(cli.manifest_file()).map_err(|_| {
        CliError::Usage(format!(
            "--env {environment}: environments are in onrush.toml, which is not in this directory or above it. Use -n \
             NAMESPACE, or write a variable as KEY=VALUE"
        ))
    })?;
    let own = Manifest::read(&path, Some(environment))?.namespace.map(String::from).unwrap_or_default();
    if let Some(other) = cli.named_namespaces.iter().find(|named| named.as_str() != own) {
        return Err(CliError::Usage(format!("the environment is in namespace {own}, but a name ends with .{other}")));
    }
    match cli.global.namespace.as_ref().filter(|named| **named != own && !matches!(cli.command, CliCommand::Build(_))) {
        Some(named) => Err(CliError::Usage(format!(
            "the environment is in namespace {own}, but -n or ONRUSH_NAMESPACE says {named}"
        ))),
        None => Ok(own),
    }
}
