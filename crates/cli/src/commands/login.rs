//! `login` and `context list|use|remove`.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

use onrush_proto::v1::StatusReply;
use onrush_types::{Code, Label, trim_token};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::json;

use super::CommandContext;
use crate::{
    args::{ContextCommand, LoginArgs, OutputFormat},
    client::{ConnectionOptions, list_node_addresses},
    contexts::{Contexts, LOCAL, SavedContext},
    error::CliError,
    output,
};

/// Tokens of identity providers are the longest.
const MAX_TOKEN_BYTES: u64 = 64 << 10;

/// Saves a context, once the cluster has accepted its token.
pub(super) async fn login(context: &CommandContext, args: &LoginArgs) -> Result<(), CliError> {
    let name = args.name.clone().unwrap_or_else(|| host_of(&args.url).to_owned());
    if name == LOCAL || name.is_empty() || name.contains(char::is_control) {
        return Err(CliError::Usage(format!("--name: {name:?} cannot be the name of a context")));
    }
    let namespace = context.namespace.as_deref().map(str::parse::<Label>).transpose();
    let namespace = namespace.map_err(|error| CliError::Usage(format!("--namespace: {error}")))?;
    let mut contexts = Contexts::read()?;

    let mut connection = context.connection.with_api(&args.url);
    let status = match check_access(&connection).await {
        Ok(status) => status,
        Err(error) => {
            // A private cluster looks unreachable to a client without a token.
            let token = if connection.read_token()?.is_none() { ask_for_token(&args.url)? } else { None };
            connection = connection.with_token(Some(token.ok_or(error)?));
            let hint = "note: check the token that you have entered; `onrush token create` prints one";
            check_access(&connection).await.inspect_err(|_| output::print_note(hint))?
        }
    };

    let saved = SavedContext {
        api: args.url.clone(),
        token: connection.read_token()?,
        ca: connection.ca().map(std::path::absolute).transpose()?,
        namespace: namespace.map(String::from),
        nodes: list_node_addresses(&status),
        cluster: Some(status.cluster),
    };
    contexts.saved.insert(name.clone(), saved);
    contexts.current = Some(name);
    contexts.write()?;
    print_current(context.format, &contexts)
}

async fn check_access(connection: &ConnectionOptions) -> Result<StatusReply, CliError> {
    let status = async { Ok(connection.connect().await?.brief_status().await?) };
    status.await.map_err(|error| connection.explain(error))
}

/// Reads a line of standard input, without echo on a terminal. None if it is empty.
fn ask_for_token(url: &str) -> Result<Option<String>, CliError> {
    let input = io::stdin();
    let modes = input.is_terminal().then(|| tcgetattr(&input).ok()).flatten();
    if let Some(mut hidden) = modes.clone() {
        output::print_note(format_args!("Paste a token for {url}, and press Enter:"));
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Now, &hidden).map_err(io::Error::from)?;
    }

    let mut line = String::new();
    let read = input.lock().take(MAX_TOKEN_BYTES).read_line(&mut line);
    if let Some(modes) = modes {
        tcsetattr(&input, OptionalActions::Now, &modes).map_err(io::Error::from)?;
    }
    read?;
    Ok(Some(trim_token(line.trim_start_matches('\u{feff}')).to_owned()).filter(|token| !token.is_empty()))
}

/// The host of `HOST[:PORT]` or of a URL.
fn host_of(url: &str) -> &str {
    let authority = url.split_once("://").map_or(url, |(_, rest)| rest).split('/').next().unwrap_or_default();
    authority.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(authority, |(host, _)| host)
}

pub(super) fn context(command: &ContextCommand, format: OutputFormat) -> Result<(), CliError> {
    let mut contexts = Contexts::read()?;
    match command {
        ContextCommand::List(_) => return list(format, &contexts),
        ContextCommand::Use(args) => {
            contexts.find(&args.name)?;
            contexts.current = Some(args.name.clone()).filter(|name| name != LOCAL);
        }
        ContextCommand::Remove(args) => {
            contexts.find(&args.name)?;
            let is_built_in = || CliError::new(Code::Conflict, format!("the context {LOCAL} is built in"));
            contexts.saved.remove(&args.name).ok_or_else(is_built_in)?;
            contexts.current.take_if(|current| *current == args.name);
        }
    }
    contexts.write()?;
    print_current(format, &contexts)
}

fn print_current(format: OutputFormat, contexts: &Contexts) -> Result<(), CliError> {
    let name = contexts.current_name();
    let SavedContext { api, namespace, .. } = contexts.find(name)?;
    for variable in ["ONRUSH_API", "ONRUSH_TOKEN", "ONRUSH_CA"] {
        if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            output::print_note(format_args!("warning: {variable} is set, and overrides the context"));
        }
    }
    match format {
        OutputFormat::Json => {
            output::print_json(&json!({ "name": name, "api": api, "namespace": namespace, "current": true }))
        }
        OutputFormat::Table => output::print_line(format_args!("commands now use the context {name} ({api})")),
    }
}

fn list(format: OutputFormat, contexts: &Contexts) -> Result<(), CliError> {
    let all = contexts.all().into_iter().map(|(name, saved)| (name == contexts.current_name(), name, saved));
    match format {
        OutputFormat::Json => {
            let document = |(is_current, name, SavedContext { api, namespace, .. }): (bool, String, _)| json!({ "name": name, "api": api, "namespace": namespace, "current": is_current });
            output::print_json(&all.map(document).collect::<Vec<_>>())
        }
        OutputFormat::Table => {
            let rows = all.map(|(is_current, name, saved)| {
                [name, saved.api, saved.namespace.unwrap_or_default(), output::yes_or_dash(is_current)]
            });
            output::print_line(output::format_table(["NAME", "API", "NAMESPACE", "CURRENT"], rows))
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_context_is_named_after_the_host() {
        let hosts = ["https://api.example:7070/", "10.0.0.1", "[::1]:7070", "http://[::1]"].map(super::host_of);
        assert_eq!(hosts, ["api.example", "10.0.0.1", "[::1]", "[::1]"]);
    }
}
