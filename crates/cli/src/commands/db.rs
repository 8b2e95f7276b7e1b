//! `db query`, `db migrate` and `db status`. A node runs the SQL, so the command line needs no credentials.

mod migration_folder; // finds and reads the files

use std::io::{self, IsTerminal as _, Read as _};

use http::{Method, header::CONTENT_TYPE};
use onrush_api::views::{DatabaseView, MigratedView};
use onrush_project::manifest::{Manifest, ManifestDatabase};
use onrush_proto::v1::ReleaseDatabase;
use onrush_types::{Code, DatabaseName, Label, SecretName, decode_text};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{CommandContext, dev};
use crate::{
    args::{DbCommand, DbMigrateArgs, DbQueryArgs, OutputFormat},
    client::{ApiClient, parse_function_name},
    error::CliError,
    output,
};

/// More than a request may have, so that the node refuses longer input and names its limit.
const MAX_READ_BYTES: u64 = 16 << 20;

pub(super) async fn run(context: &CommandContext, command: &DbCommand) -> Result<(), CliError> {
    match command {
        DbCommand::Query(args) => query(context, args).await,
        DbCommand::Migrate(args) => migrate(context, args).await,
        DbCommand::Status(args) => status(context, args.name.as_deref()).await,
    }
}

/// Reads the migrations of a manifest's database. Under `onrush dev`, it also provides for a missing secret.
pub(super) async fn prepare_database(
    context: &CommandContext,
    manifest: &Manifest,
    name: &DatabaseName,
    database: &ManifestDatabase,
) -> Result<ReleaseDatabase, CliError> {
    let folder = database.migrations.as_ref().map(|folder| manifest.directory.join(folder));
    let migrations = folder.map(|folder| migration_folder::read_migrations(&folder)).transpose()?.unwrap_or_default();
    if let Some(port) = context.connection.loopback_port() {
        dev::request_database(port, &SecretName::new(name.namespace.clone(), database.spec.secret.clone())).await?;
    }
    let secret = database.spec.secret.to_string();
    Ok(ReleaseDatabase { name: name.name.to_string(), secret, connections: database.spec.connections, migrations })
}

/// A result with rows as arrays, and values as `psql` prints them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TextResult {
    command: Option<String>,
    row_count: Option<u64>,
    fields: Vec<ResultColumn>,
    rows: Vec<Vec<Option<String>>>,
}

#[derive(Deserialize)]
struct ResultColumn {
    name: String,
}

async fn query(context: &CommandContext, args: &DbQueryArgs) -> Result<(), CliError> {
    let path = format!("{}/query", database_path(&parse_name(context, &args.name)?));
    let document = json!({ "query": read_sql(args.sql.as_deref())?, "params": args.values });
    let client = context.connect().await?;
    if context.format == OutputFormat::Json {
        // As it is, because parsing would round the numbers in JSON columns.
        return output::print_line(send(&client, &path, &[], Some(&document)).await?);
    }

    let result = send(&client, &path, &["neon-raw-text-output", "neon-array-mode"], Some(&document)).await?;
    let TextResult { command, row_count, fields, rows } = parse_response(&result)?;
    if fields.is_empty() {
        let count = row_count.map(|count| format!(" {count}")).unwrap_or_default();
        return output::print_line(format_args!("{}{count}", command.unwrap_or_default()));
    }
    let rows =
        rows.into_iter().map(|row| row.into_iter().map(|value| value.unwrap_or_else(|| "NULL".into())).collect());
    output::print_line(output::format_rows(fields.into_iter().map(|field| field.name).collect(), rows))
}

async fn migrate(context: &CommandContext, args: &DbMigrateArgs) -> Result<(), CliError> {
    let name = parse_name(context, &args.name)?;
    let manifest = context.read_manifest(args.file.as_deref())?;
    let named = args.name.contains('.').then(|| name.namespace.to_string());
    let context = &CommandContext { namespace: named.or_else(|| context.namespace.clone()), ..context.clone() };
    context.check_environment(&manifest)?;
    let database =
        manifest.databases.get(&name.name).filter(|database| database.migrations.is_some()).ok_or_else(|| {
            CliError::bad_request(format!("the manifest has no table [database.{}] with `migrations`", name.name))
        })?;
    let client = context.connect().await?;
    let ReleaseDatabase { secret, migrations, .. } = prepare_database(context, &manifest, &name, database).await?;

    let mut document = json!({ "secret": secret, "migrations": migrations, "dry_run": args.dry_run });
    if let Some(through) = &args.adopt {
        document["adopt"] = json!({ "through": through });
    }
    let path = format!("{}/migrate", database_path(&name));
    let migrated: MigratedView = parse_response(&send(&client, &path, &[], Some(&document)).await?)?;
    if context.format == OutputFormat::Json {
        return output::print_json(&migrated);
    }
    migrated.warnings.iter().for_each(|warning| output::print_note(format_args!("warning: {warning}")));
    if args.adopt.is_some() {
        return print_adopted(&name, &migrated.applied, args.dry_run);
    }
    if migrated.applied.is_empty() {
        return output::print_line(format_args!("database {name} has no new migrations"));
    }
    let verb = if args.dry_run { "would apply" } else { "applied" };
    migrated.applied.iter().try_for_each(|file| output::print_line(format_args!("{verb} migration {file}")))
}

fn print_adopted(name: &DatabaseName, files: &[String], is_dry_run: bool) -> Result<(), CliError> {
    let verb = if is_dry_run { "would record" } else { "recorded" };
    for file in files {
        output::print_line(format_args!("{verb} migration {file} without running it"))?;
    }
    if is_dry_run {
        return output::print_line("dry run: nothing was changed");
    }
    output::print_line(format_args!("adopted database {name}; the next `up` or `db migrate` applies the other files"))
}

async fn status(context: &CommandContext, name: Option<&str>) -> Result<(), CliError> {
    let namespace = context.namespace.as_deref().map(str::parse::<Label>).transpose();
    let namespace = namespace.map_err(|error| CliError::Usage(format!("--namespace: {error}")))?;
    let path = match name {
        Some(name) => database_path(&parse_name(context, name)?),
        None => format!("/v1/databases?namespace={}", namespace.as_ref().map_or("", Label::as_str)),
    };
    let response = send(&context.connect().await?, &path, &[], None).await?;
    match (context.format, name) {
        (OutputFormat::Json, _) => output::print_json(&parse_response::<Value>(&response)?),
        (OutputFormat::Table, Some(_)) => print_databases(&[parse_response(&response)?]),
        (OutputFormat::Table, None) => print_databases(&parse_response::<Vec<_>>(&response)?),
    }
}

fn print_databases(databases: &[DatabaseView]) -> Result<(), CliError> {
    let full_name = |database: &DatabaseView| format!("{}.{}", database.name, database.namespace);
    let rows = databases.iter().map(|database| {
        [
            full_name(database),
            format!("{}/{}", database.open, database.connections),
            database.busy.to_string(),
            database.waiting.to_string(),
            database.requests.to_string(),
            database.errors.to_string(),
            database.mean_ms.map(|ms| format!("{ms:.1}ms")).unwrap_or_default(),
            database.functions.join(","),
        ]
    });
    let head = ["DATABASE", "CONNECTIONS", "BUSY", "WAITING", "REQUESTS", "ERRORS", "MEAN", "FUNCTIONS"];
    output::print_line(output::format_table(head, rows))?;

    for database in databases {
        if let Some(migrations) = &database.migrations {
            let last = migrations.last.as_ref().map(|last| format!(", the last is {last}")).unwrap_or_default();
            output::print_line(format_args!("\nmigrations: {} applied{last}", migrations.applied))?;
        }
        if let Some(problem) = &database.problem {
            output::print_line(format_args!("\nproblem of {}: {problem}", full_name(database)))?;
        }
        if database.silent_nodes > 0 {
            output::print_note(format_args!(
                "note: {}: nodes without a response: {}",
                full_name(database),
                database.silent_nodes
            ));
        }
    }
    Ok(())
}

fn parse_name(context: &CommandContext, text: &str) -> Result<DatabaseName, CliError> {
    let name = parse_function_name(text, context.namespace.as_deref())?;
    Ok(DatabaseName::new(name.namespace, name.name))
}

fn database_path(name: &DatabaseName) -> String {
    format!("/v1/namespaces/{}/databases/{}", name.namespace, name.name)
}

fn read_sql(argument: Option<&str>) -> Result<String, CliError> {
    if let Some(text) = argument.filter(|text| *text != "-") {
        return Ok(text.into());
    }
    let input = io::stdin().lock();
    if input.is_terminal() {
        output::print_note("reading the statement from standard input; Ctrl-D ends it");
    }
    let mut bytes = Vec::new();
    input.take(MAX_READ_BYTES).read_to_end(&mut bytes)?;
    decode_text(bytes).map_err(|error| CliError::bad_request(format!("standard input {error}")))
}

/// `POST` with a document, else `GET`. Each of `flags` is a header with the value `true`.
async fn send(client: &ApiClient, path: &str, flags: &[&str], document: Option<&Value>) -> Result<String, CliError> {
    let request =
        http::Request::builder().method(if document.is_some() { Method::POST } else { Method::GET }).uri(path);
    let request =
        flags.iter().fold(request.header(CONTENT_TYPE, "application/json"), |it, flag| it.header(*flag, "true"));
    let body = document.map(Value::to_string).unwrap_or_default();
    let request = request.body(body.into()).map_err(|error| CliError::internal(error.to_string()))?;
    let text = client.send(request).await?.text().await;
    text.map_err(|error| CliError::new(Code::OutcomeUnknown, format!("the node's response broke off: {error}")))
}

fn parse_response<T: DeserializeOwned>(text: &str) -> Result<T, CliError> {
    serde_json::from_str(text)
        .map_err(|error| CliError::internal(format!("the node's response cannot be read: {error}")))
}
