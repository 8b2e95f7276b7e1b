//! `secret set|import|list|remove`.

mod import; // from a .env file
mod other_users; // secrets of other applications in the default namespace

use std::io::Read;

use onrush_api::views::{SecretSetView, SecretView};
use onrush_proto::v1::{ListSecretsRequest, RemoveSecretRequest, SetSecretRequest};
use onrush_types::{RequestId, SECRET_BYTES, SecretName, SecretValue, decode_text, has_byte_order_mark};
use serde_json::json;

use super::CommandContext;
use crate::{
    args::{OutputFormat, SecretCommand, SecretSetArgs, SecretText},
    client::{ApiClient, parse_function_ref},
    error::CliError,
    output,
};

pub(super) async fn run(context: &CommandContext, command: &SecretCommand) -> Result<(), CliError> {
    match command {
        SecretCommand::Set(args) => set(context, args).await,
        SecretCommand::Import(args) => import::run(context, args).await,
        SecretCommand::List(args) => list(context, args.fresh).await,
        SecretCommand::Remove(args) => remove(context, &secret_name(context, &args.name)?).await,
    }
}

fn secret_name(context: &CommandContext, text: &str) -> Result<SecretName, CliError> {
    if text.contains('@') {
        return Err(CliError::Usage(format!("invalid secret {text:?}: secrets have no versions")));
    }
    let (name, namespace) = text.split_at(text.find('.').unwrap_or(text.len()));
    let text = match SecretName::of_variable(name) {
        Some(name) => format!("{name}{namespace}"),
        None if name.contains('_') || name.contains(char::is_uppercase) => {
            let meant = name.to_lowercase().replace('_', "-");
            return Err(CliError::Usage(format!("invalid secret {text:?}: use a-z, 0-9 and '-', such as {meant:?}")));
        }
        None => text.to_owned(),
    };
    let name = parse_function_ref(&text, context.namespace.as_deref())?.function;
    Ok(SecretName::new(name.namespace, name.name))
}

async fn set(context: &CommandContext, args: &SecretSetArgs) -> Result<(), CliError> {
    let name = secret_name(context, &args.name)?;
    if let Some(why) = name.problem() {
        return Err(CliError::Usage(why));
    }
    let value = match (&args.value, &args.from) {
        (Some(SecretText(value)), _) => value.clone(),
        (None, Some(SecretText(from))) => read_value(from)?,
        (None, None) => String::new(),
    };
    let oddities = find_oddities(&value);
    let value = SecretValue::new(&value).map_err(CliError::bad_request)?;
    for oddity in oddities {
        output::print_note(format_args!("warning: the value {oddity}; it is stored like that"));
    }
    let client = context.connect().await?;
    if !args.name.contains('.') {
        other_users::check_replacement(context, &client, &[&name]).await?;
    }
    let set = send_secret(&client, &name, &value).await?;
    warn_if_insecure(&client);
    match context.format {
        OutputFormat::Json => output::print_json(&json!({
            "name": name.name, "namespace": name.namespace, "variable": name.variable(), "revision": set.revision,
            "laggards": set.laggards,
        })),
        OutputFormat::Table => {
            if !set.laggards.is_empty() {
                output::print_note(format_args!(
                    "these nodes do not have the new value yet: {}",
                    set.laggards.join(", ")
                ));
            }
            output::print_line(format_args!(
                "set secret {name}; functions that use it get the variable {} (revision {})",
                name.variable(),
                set.revision
            ))
        }
    }
}

async fn send_secret(client: &ApiClient, name: &SecretName, value: &SecretValue) -> Result<SecretSetView, CliError> {
    let request = SetSecretRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        value: value.expose().to_owned(),
        request_id: RequestId::new().to_string(),
    };
    Ok(client.secrets().set(request).await?.into_inner().into())
}

fn warn_if_insecure(client: &ApiClient) {
    if !client.is_private() {
        output::print_note(
            "warning: this cluster runs with --insecure, so all clients in its network can obtain its secrets",
        );
    }
}

/// Reads a value from `@FILE`, or from standard input for `-`, without the line break that editors and `echo` add.
fn read_value(from: &str) -> Result<String, CliError> {
    let mut bytes = Vec::new();
    // UTF-16 has up to twice the size. The rest is for a byte order mark, a line break, and to detect larger values.
    let limit = 2 * (SECRET_BYTES as u64 + 4);
    let (source, result) = match (from, from.strip_prefix('@')) {
        ("-", _) => ("standard input", std::io::stdin().lock().take(limit).read_to_end(&mut bytes)),
        (_, Some(file)) => (file, std::fs::File::open(file).and_then(|file| file.take(limit).read_to_end(&mut bytes))),
        (_, None) => {
            let why = "the value must be given as @FILE, as - for standard input, or with --value";
            return Err(CliError::Usage(why.to_owned()));
        }
    };
    result.map_err(|error| CliError::bad_request(format!("{source}: {error}")))?;
    if bytes.len() as u64 == limit {
        return Err(CliError::bad_request(format!("{source}: too large: a secret has at most {SECRET_BYTES} bytes")));
    }

    let is_marked = has_byte_order_mark(&bytes);
    let mut text = decode_text(bytes).map_err(|_| {
        CliError::bad_request(format!("{source}: not UTF-8; encode binary secrets, for example with base64"))
    })?;
    if is_marked {
        output::print_note(format_args!(
            "note: {source} begins with a byte order mark, which is not part of the value"
        ));
    }
    if text.ends_with('\n') {
        text.truncate(text.len() - if text.ends_with("\r\n") { 2 } else { 1 });
    }
    Ok(text)
}

/// What is invisible in an editor and rarely meant. It is kept, because it may belong to a password.
fn find_oddities(value: &str) -> Vec<&'static str> {
    let checks = [
        (value.is_empty(), "is empty"),
        (value.contains('\u{feff}'), "contains a byte order mark"),
        (value.starts_with(char::is_whitespace), "begins with white space"),
        (value.ends_with(char::is_whitespace), "ends with white space, such as a space or an empty line"),
        (value.trim().contains('\r'), "has Windows line ends (CR)"),
    ];
    checks.into_iter().filter(|(is_found, _)| *is_found).map(|(_, oddity)| oddity).collect()
}

async fn list(context: &CommandContext, fresh: bool) -> Result<(), CliError> {
    let request =
        ListSecretsRequest { namespace: context.namespace.clone().unwrap_or_default(), fresh, ..Default::default() };
    let secrets = context.connect().await?.secrets().list(request).await?.into_inner().secrets;
    let secrets: Vec<SecretView> = secrets.into_iter().map(Into::into).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&secrets),
        OutputFormat::Table if secrets.is_empty() => {
            output::print_note("no secrets; add one with `onrush secret set NAME @FILE`");
            Ok(())
        }
        OutputFormat::Table => {
            let row = |secret: SecretView| {
                let age =
                    if secret.lost { "lost: set it again".to_owned() } else { output::format_age(secret.changed_ms) };
                [secret.name, secret.namespace, secret.variable, secret.functions.join(" "), age]
            };
            let head = ["NAME", "NAMESPACE", "VARIABLE", "FUNCTIONS", "AGE"];
            output::print_line(output::format_table(head, secrets.into_iter().map(row)))
        }
    }
}

async fn remove(context: &CommandContext, name: &SecretName) -> Result<(), CliError> {
    let request = RemoveSecretRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        request_id: RequestId::new().to_string(),
    };
    let revision = context.connect().await?.secrets().remove(request).await?.into_inner().revision;
    match context.format {
        OutputFormat::Json => {
            output::print_json(&json!({ "name": name.name, "namespace": name.namespace, "revision": revision }))
        }
        OutputFormat::Table => output::print_line(format_args!("removed secret {name} (revision {revision})")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_line_break_at_the_end_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let read = |content: &[u8]| {
            let file = dir.path().join("value");
            std::fs::write(&file, content).unwrap();
            read_value(&format!("@{}", file.display()))
        };
        for (content, value) in [("a\n", "a"), ("a\r\n", "a"), ("a\n\n", "a\n"), (" a ", " a "), ("", "")] {
            assert_eq!(read(content.as_bytes()).unwrap(), value, "{content:?}");
        }
        for marked in [&b"\xef\xbb\xbfa\r\n"[..], b"\xff\xfea\0\r\0\n\0"] {
            assert_eq!(read(marked).unwrap(), "a");
        }
        assert!(read(b"\xff").is_err());
        let longest = "x".repeat(SECRET_BYTES) + "\r\n";
        assert!(SecretValue::new(&read(longest.as_bytes()).unwrap()).is_ok());
        assert!(SecretValue::new(&read(format!("x{longest}").as_bytes()).unwrap()).is_err());
        let Err(CliError::Usage(why)) = read_value("hunter2") else { panic!() };
        assert!(!why.contains("hunter2"), "{why}");
    }

    #[test]
    fn white_space_at_the_ends_is_named() {
        for value in ["a ", "a\n", "a\r", "\ta", "a\u{a0}", "\u{feff}a", "a\r\nb", ""] {
            assert_eq!(find_oddities(value).len(), 1, "{value:?}");
        }
        assert!(find_oddities("two words\nand lines").is_empty());
    }

    #[test]
    fn a_secret_can_be_named_by_its_variable() {
        use clap::Parser as _;

        let cli = crate::args::Cli::try_parse_from(["onrush", "list"]).unwrap();
        let connection = crate::client::ConnectionOptions::new(&cli);
        let context = CommandContext { connection, format: OutputFormat::Table, namespace: None, environment: None };
        assert_eq!(secret_name(&context, "API_KEY.shop").unwrap().to_string(), "api-key.shop");
        assert!(secret_name(&context, "api_key").unwrap_err().message().contains("\"api-key\""));
    }
}
