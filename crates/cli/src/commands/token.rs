//! `token create|list|revoke|reset`.

use std::{path::Path, time::Duration};

use onrush_lambda::KeyRing;
use onrush_node::token_reset::{self, AdminTokenRequest, RequestState};
use onrush_proto::v1::{CreateTokenRequest, ListTokensRequest, RevokeTokenRequest, Token};
use onrush_types::{Code, RequestId};
use serde_json::json;

use super::CommandContext;
use crate::{
    args::{OutputFormat, TokenCommand, TokenCreateArgs, TokenResetArgs},
    error::CliError,
    output,
};

/// How long `token reset` waits for a running node. The time must suffice for an election.
const RESET_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn run(context: &CommandContext, command: &TokenCommand) -> Result<(), CliError> {
    match command {
        TokenCommand::Create(TokenCreateArgs { aws: true, keys: Some(keys), .. }) => {
            create_access_key(keys, context.format)
        }
        TokenCommand::Create(args) => create(context, args).await,
        TokenCommand::List(_) => list(context).await,
        TokenCommand::Reset(args) => reset(args, context.format),
        TokenCommand::Revoke(args) => {
            let request = RevokeTokenRequest { name: args.name.clone(), request_id: RequestId::new().to_string() };
            let revision = context.connect().await?.tokens().revoke(request).await?.into_inner().revision;
            match context.format {
                OutputFormat::Json => output::print_json(&json!({ "name": args.name, "revision": revision })),
                OutputFormat::Table => output::print_line(format_args!("revoked token {}", args.name)),
            }
        }
    }
}

async fn create(context: &CommandContext, args: &TokenCreateArgs) -> Result<(), CliError> {
    let request_id = RequestId::new();
    let generated_name = || format!("join-{:08x}", request_id.0.as_u64_pair().1 >> 32);
    let name = args.name.clone().unwrap_or_else(generated_name);
    let request = CreateTokenRequest {
        name: name.clone(),
        allow: args.allow.clone(),
        join: args.join.unwrap_or(0),
        ephemeral: args.ephemeral,
        life_ms: args.expires.map_or(0, |lifetime| u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)),
        request_id: request_id.to_string(),
        rate: args.rate.map(|rate| rate.to_string()).unwrap_or_default(),
    };
    let created = context.connect().await?.tokens().create(request).await?.into_inner();
    match context.format {
        OutputFormat::Json => {
            output::print_json(&json!({ "name": name, "token": created.token, "expires_ms": created.expires_ms }))
        }
        OutputFormat::Table => {
            // Standard output has only the token, so that it can be redirected to a file or stored in a variable.
            output::print_note(format_args!(
                "{name} is valid until {}. The token is shown only this once:",
                output::format_time(created.expires_ms)
            ));
            output::print_line(created.token)
        }
    }
}

async fn list(context: &CommandContext) -> Result<(), CliError> {
    let tokens = context.connect().await?.tokens().list(ListTokensRequest {}).await?.into_inner().tokens;
    match context.format {
        OutputFormat::Table => {
            let head = ["NAME", "ALLOWS", "RATE", "AGE", "ENDS"];
            output::print_line(output::format_table(head, tokens.into_iter().map(token_row)))
        }
        OutputFormat::Json => {
            let document = |token: &Token| {
                json!({
                    "name": token.name, "allow": token.allow, "join": token.join, "ephemeral": token.ephemeral,
                    "created_ms": token.created_ms, "expires_ms": token.expires_ms,
                    "rate": Some(&token.rate).filter(|rate| !rate.is_empty()),
                })
            };
            output::print_json(&tokens.iter().map(document).collect::<Vec<_>>())
        }
    }
}

fn token_row(token: Token) -> [String; 5] {
    let nodes = if token.ephemeral { "ephemeral nodes" } else { "nodes" };
    let allows = if token.join > 0 { format!("{} {nodes} may join", token.join) } else { token.allow.join(" ") };
    let age = output::format_age(token.created_ms);
    [token.name, allows, token.rate, age, output::format_time(token.expires_ms)]
}

/// Requests a new admin token from the node that uses this data directory.
pub(super) fn reset(args: &TokenResetArgs, format: OutputFormat) -> Result<(), CliError> {
    let AdminTokenRequest { name, file, state } = token_reset::request_admin_token(&args.data_dir, RESET_TIMEOUT)?;
    let file = file.display();
    let text = match &state {
        RequestState::Done => format!(
            "the new admin token {name} is in {file}. Existing tokens stay valid: `onrush token list` shows them, and \
             `onrush token revoke` ends them"
        ),
        RequestState::NodeStopped => format!(
            "this node does not run. After its next start, it writes the admin token {name} to {file}, as soon as a \
             majority of the voters is available"
        ),
        RequestState::Waiting(problem) => {
            return Err(CliError::new(Code::Unavailable, explain_delay(problem.as_deref(), &file)));
        }
    };
    match format {
        OutputFormat::Json => {
            output::print_json(&json!({ "name": name, "file": file.to_string(), "done": state == RequestState::Done }))
        }
        OutputFormat::Table => output::print_line(text),
    }
}

/// Why a running node has not created the token yet, and what to do.
fn explain_delay(problem: Option<&str>, file: &dyn std::fmt::Display) -> String {
    match problem {
        Some(problem) => format!(
            "the admin token was not created yet: {problem}. The node keeps trying and will write the token to {file}. \
             If a majority of the voters is lost for good, create a new cluster with `onrush recover`"
        ),
        None => format!(
            "the node did not react within {RESET_TIMEOUT:?}. It may still be starting. \
             Restart it, and it will write the token to {file}"
        ),
    }
}

fn create_access_key(keys: &Path, format: OutputFormat) -> Result<(), CliError> {
    let invalid = |why: String| CliError::bad_request(format!("--keys {}: {why}", keys.display()));
    let bytes = std::fs::read(keys).map_err(|error| invalid(error.to_string()))?;
    if onrush_types::has_byte_order_mark(&bytes) {
        output::print_note("warning: --keys: the byte order mark is part of the key, so the nodes' files need it too");
    }
    let ring = KeyRing::new(&bytes).map_err(invalid)?;
    // A UUID of version 4 has six bits that are not random. Combining both halves covers them.
    let (high, low) = RequestId::new().0.as_u64_pair();
    let key = ring.make(high ^ low.rotate_left(32));
    match format {
        OutputFormat::Json => {
            output::print_json(&json!({ "aws_access_key_id": key.id, "aws_secret_access_key": key.secret }))
        }
        OutputFormat::Table => {
            output::print_line(format_args!("AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}", key.id, key.secret))
        }
    }
}
