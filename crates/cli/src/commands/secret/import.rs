//! `secret import`: checks the whole file, and then sets its secrets one by one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::Read,
    path::Path,
};

use onrush_api::operations::SECRETS_PER_NAMESPACE;
use onrush_proto::v1::ListSecretsRequest;
use onrush_types::{Label, SecretName, SecretValue, decode_text};
use serde_json::json;

use super::{other_users::check_replacement, send_secret, warn_if_insecure};
use crate::{
    args::{OutputFormat, SecretImportArgs},
    client::ApiClient,
    commands::{CommandContext, routes::manifest_namespace},
    dotenv::{self, Assignment, Dialect},
    error::CliError,
    output,
};

/// Far more than people write, and little enough for a quick refusal.
const MAX_FILE_BYTES: u64 = 1 << 20;

pub(super) async fn run(context: &CommandContext, args: &SecretImportArgs) -> Result<(), CliError> {
    let shown = args.file.display();
    let refuse = |problems: Vec<String>| {
        let lines: Vec<_> = problems.iter().take(20).map(|problem| format!("{shown}: {problem}")).collect();
        CliError::bad_request(format!("{}\nNo secret was set", lines.join("\n")))
    };
    let text = read_text(&args.file).map_err(|why| refuse(vec![why]))?;
    let namespace = manifest_namespace(context)?;
    let secrets =
        to_secrets(dotenv::parse(&text, Dialect::of(&args.file)).map_err(refuse)?, &namespace).map_err(refuse)?;

    let client = context.connect().await?;
    let total = secrets.len() + count_others(&client, &namespace, &secrets).await;
    if total > SECRETS_PER_NAMESPACE {
        let why = format!("namespace {namespace} would have {total} secrets; the limit is {SECRETS_PER_NAMESPACE}");
        return Err(refuse(vec![why]));
    }
    check_replacement(context, &client, &secrets.keys().collect::<Vec<_>>()).await?;
    let mut documents = Vec::new();
    for (name, value) in &secrets {
        let revision = send_secret(&client, name, value).await?.revision;
        let variable = name.variable();
        documents.push(
            json!({ "name": name.name, "namespace": name.namespace, "variable": variable, "revision": revision }),
        );
        if context.format == OutputFormat::Table {
            output::print_line(format_args!("set secret {name} ({variable})"))?;
        }
    }
    warn_if_insecure(&client);

    let names: Vec<_> = secrets.keys().map(|name| name.name.as_str()).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&documents),
        OutputFormat::Table => output::print_line(format_args!("functions get them with: secrets = {names:?}")),
    }
}

/// The namespace's secrets that the import does not replace. Without the permission to list them, the cluster counts.
async fn count_others(client: &ApiClient, namespace: &Label, imported: &BTreeMap<SecretName, SecretValue>) -> usize {
    let request = ListSecretsRequest { namespace: namespace.to_string(), fresh: false, ..Default::default() };
    let existing = client.secrets().list(request).await.map(|reply| reply.into_inner().secrets).unwrap_or_default();
    let names: BTreeSet<_> = imported.keys().map(|name| name.name.as_str()).collect();
    existing.iter().filter(|secret| !names.contains(secret.name.as_str())).count()
}

fn read_text(path: &Path) -> Result<String, String> {
    let source: Box<dyn Read> = match path.to_str() {
        Some("-") => Box::new(std::io::stdin()),
        _ => Box::new(File::open(path).map_err(|error| error.to_string())?),
    };
    let mut bytes = Vec::new();
    source.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("is larger than {}", output::format_bytes(MAX_FILE_BYTES)));
    }
    decode_text(bytes).map_err(|_| "is not text in UTF-8; save it in that encoding".to_owned())
}

/// The last assignment of a name counts, as in a shell.
fn to_secrets(
    assignments: Vec<Assignment>,
    namespace: &Label,
) -> Result<BTreeMap<SecretName, SecretValue>, Vec<String>> {
    let mut secrets = BTreeMap::new();
    let mut problems = Vec::new();
    for Assignment { line, name: variable, value } in assignments {
        let warn = |text: &str| output::print_note(format_args!("warning: line {line}: {variable} {text}"));
        if value.is_empty() {
            warn("is empty, and is skipped");
            continue;
        }
        match to_secret(&variable, &value, namespace) {
            Err(why) => problems.push(format!("line {line}: {why}")),
            // A file for other tools usually has PORT.
            Ok((name, _)) if name.problem().is_some() => warn("is set by the platform, and is skipped"),
            Ok((name, secret)) => {
                if name.variable() != variable {
                    warn(&format!("reaches functions as {}", name.variable()));
                }
                if value.contains("${") {
                    warn("contains ${...}, which is stored as it is");
                }
                if secrets.insert(name, secret).is_some() {
                    warn("is set again; this value counts");
                }
            }
        }
    }

    if secrets.is_empty() && problems.is_empty() {
        problems.push("has no line NAME=VALUE with a value".to_owned());
    }
    if problems.is_empty() { Ok(secrets) } else { Err(problems) }
}

fn to_secret(variable: &str, value: &str, namespace: &Label) -> Result<(SecretName, SecretValue), String> {
    let invalid =
        |_| format!("{variable} cannot be a secret: a name has up to 63 characters, and no '_' at either end");
    let name = SecretName::new(namespace.clone(), variable.to_lowercase().replace('_', "-").parse().map_err(invalid)?);
    match name.problem().filter(|_| variable.starts_with(|first: char| first.is_ascii_digit())) {
        Some(why) => Err(why),
        None => Ok((name, SecretValue::new(value).map_err(|why| format!("{variable}: {why}"))?)),
    }
}
