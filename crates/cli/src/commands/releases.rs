//! `publish`, `alias set|list|remove` and `rollback`.

use onrush_api::views::{AliasSetView, AliasView, PublishedView};
use onrush_proto::v1::{
    ListAliasesRequest, PublishRequest, RemoveAliasRequest, RollbackRequest, SetAliasRequest, UnpublishRequest,
};
use onrush_types::{Code, FunctionName, RequestId};
use serde_json::json;

use super::{
    CommandContext,
    deploy::{self, gateway_name},
};
use crate::{
    args::{AliasCommand, AliasListArgs, AliasRemoveArgs, AliasSetArgs, OutputFormat, PublishArgs, RollbackArgs},
    client::parse_function_name,
    error::CliError,
    output,
};

fn function_name(context: &CommandContext, name: &str) -> Result<FunctionName, CliError> {
    parse_function_name(name, context.namespace.as_deref())
}

pub(super) async fn publish(context: &CommandContext, args: &PublishArgs) -> Result<(), CliError> {
    let function = function_name(context, &args.name)?;
    let namespace = function.namespace.to_string();
    let name = function.name.to_string();
    let request_id = RequestId::new().to_string();
    let client = context.connect().await?;
    if let Some(release) = args.undo {
        let request = UnpublishRequest { namespace, name, release, request_id };
        let revision = client.functions().unpublish(request).await?.into_inner().revision;
        return match context.format {
            OutputFormat::Json => output::print_json(&json!({ "release": release, "revision": revision })),
            OutputFormat::Table => {
                output::print_line(format_args!("withdrew release {release} of {function} (revision {revision})"))
            }
        };
    }
    let request = PublishRequest { namespace, name, expected_revision: None, request_id };
    let published: PublishedView = client.functions().publish(request).await?.into_inner().into();
    match context.format {
        OutputFormat::Json => output::print_json(&published),
        OutputFormat::Table => {
            let PublishedView { release, version, changed, .. } = published;
            let outcome = if changed { "published" } else { "unchanged:" };
            output::print_line(format_args!("{outcome} {function}: version {version} is release {release}"))
        }
    }
}

pub(super) async fn alias(context: &CommandContext, command: &AliasCommand) -> Result<(), CliError> {
    match command {
        AliasCommand::Set(args) => set(context, args).await,
        AliasCommand::List(args) => list(context, args).await,
        AliasCommand::Remove(args) => remove(context, args).await,
    }
}

async fn set(context: &CommandContext, args: &AliasSetArgs) -> Result<(), CliError> {
    let function = function_name(context, &args.name)?;
    let request = SetAliasRequest {
        namespace: function.namespace.to_string(),
        function: function.name.to_string(),
        name: args.alias.clone(),
        to: args.to.to_string(),
        expected_revision: None,
        request_id: RequestId::new().to_string(),
    };
    let reply = context.connect().await?.aliases().set(request).await?.into_inner();
    print_alias(context, &reply.into())
}

pub(super) async fn rollback(context: &CommandContext, args: &RollbackArgs) -> Result<(), CliError> {
    let Some(name) = &args.name else { return deploy::roll_back_app(context, args).await };
    let function = function_name(context, name)?;
    let Some(alias) = &args.alias else { return deploy::roll_back(context, &function).await };
    let request = RollbackRequest {
        namespace: function.namespace.to_string(),
        function: function.name.to_string(),
        name: alias.clone(),
        request_id: RequestId::new().to_string(),
    };
    let reply = context.connect().await?.aliases().rollback(request).await;
    let reply = reply.map_err(|status| explain_rollback(status.into(), &gateway_name(&function), alias))?;
    print_alias(context, &reply.into_inner().into())
}

/// Adds how to choose the version, if the alias has no previous one.
fn explain_rollback(error: CliError, function: &str, alias: &str) -> CliError {
    match error {
        CliError::Failed { code: Code::Conflict, message } => CliError::new(
            Code::Conflict,
            format!(
                "{message}. To choose the version yourself, run `onrush alias set {function} {alias} VERSION`; `onrush \
                 describe {function}` shows the versions"
            ),
        ),
        other => other,
    }
}

fn print_alias(context: &CommandContext, set: &AliasSetView) -> Result<(), CliError> {
    let AliasView { name, function, to, .. } = &set.alias;
    match context.format {
        OutputFormat::Json => output::print_json(set),
        OutputFormat::Table => {
            let outcome = if set.changed { "set" } else { "unchanged" };
            let revision = set.catalog_revision;
            output::print_line(format_args!("{outcome} alias {function}@{name}: {to} (revision {revision})"))
        }
    }
}

async fn list(context: &CommandContext, args: &AliasListArgs) -> Result<(), CliError> {
    let function = function_name(context, &args.name)?;
    let request = ListAliasesRequest {
        namespace: function.namespace.to_string(),
        function: function.name.to_string(),
        fresh: args.fresh,
    };
    let aliases = context.connect().await?.aliases().list(request).await?.into_inner().aliases;
    let aliases: Vec<AliasView> = aliases.into_iter().map(Into::into).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&aliases),
        OutputFormat::Table if aliases.is_empty() => {
            output::print_note(format_args!(
                "{function} has no aliases; add one with `onrush alias set {} ALIAS VERSION`",
                function.name
            ));
            Ok(())
        }
        OutputFormat::Table => {
            let row = |alias: AliasView| {
                [alias.name, alias.to, alias.previous.map(|version| version.to_string()).unwrap_or_default()]
            };
            output::print_line(output::format_table(["ALIAS", "VERSIONS", "BEFORE"], aliases.into_iter().map(row)))
        }
    }
}

async fn remove(context: &CommandContext, args: &AliasRemoveArgs) -> Result<(), CliError> {
    let function = function_name(context, &args.name)?;
    let request = RemoveAliasRequest {
        namespace: function.namespace.to_string(),
        function: function.name.to_string(),
        name: args.alias.clone(),
        request_id: RequestId::new().to_string(),
    };
    let revision = context.connect().await?.aliases().remove(request).await?.into_inner().revision;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({
            "name": args.alias, "function": function.name, "namespace": function.namespace, "revision": revision,
        })),
        OutputFormat::Table => {
            output::print_line(format_args!("removed alias {}@{} (revision {revision})", function.name, args.alias))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_without_a_previous_version_says_how_to_choose_one() {
        let refused = CliError::new(Code::Conflict, "alias live of fast.default has no previous version");
        let CliError::Failed { message, .. } = explain_rollback(refused, "fast", "live") else { panic!() };
        assert!(message.contains("`onrush alias set fast live VERSION`"), "{message}");
    }
}
