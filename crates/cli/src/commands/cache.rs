//! `cache purge`.

use std::collections::BTreeSet;

use onrush_client::{PurgeOutcome, PurgeSelection};
use onrush_types::DEFAULT_NAMESPACE;

use super::CommandContext;
use crate::{
    args::{CacheCommand, OutputFormat},
    error::CliError,
    output,
};

pub(super) async fn run(context: &CommandContext, command: &CacheCommand) -> Result<(), CliError> {
    let CacheCommand::Purge(args) = command;
    let own_namespace = context.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
    let functions = args.functions.iter().map(|name| name.split_once('.').unwrap_or((name, own_namespace)));
    let (functions, namespaces): (Vec<_>, BTreeSet<_>) = functions.unzip();
    if namespaces.len() > 1 {
        return Err(CliError::Usage("the functions are in different namespaces: purge each on its own".to_owned()));
    }
    let namespace = namespaces.first().copied().unwrap_or(own_namespace);

    let selection = PurgeSelection {
        urls: args.urls.clone(),
        prefixes: args.prefixes.clone(),
        tags: args.tags.clone(),
        functions: functions.into_iter().map(str::to_owned).collect(),
    };
    let outcome = context.connect().await?.purge_cache(namespace, &selection).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&outcome),
        OutputFormat::Table => output::print_line(describe(namespace, &outcome)),
    }
}

fn describe(namespace: &str, PurgeOutcome { confirmed, unconfirmed }: &PurgeOutcome) -> String {
    if unconfirmed.is_empty() {
        return format!("purged in namespace {namespace} on all nodes");
    }
    format!(
        "purged in namespace {namespace} on {} of {} nodes\nnot confirmed by {}, which may serve the responses until \
         in contact again",
        confirmed.len(),
        confirmed.len() + unconfirmed.len(),
        unconfirmed.join(", ")
    )
}
