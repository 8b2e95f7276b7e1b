//! `kv set|get|list|delete|stores`.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read, Write as _},
};

use bytes::Bytes;
use onrush_api::views::{KeyView, StoreView};
use onrush_proto::v1::{
    DeleteKeyRequest, GetKeyRequest, ListKeysReply, ListKeysRequest, ListStoresRequest, SetKeyRequest, StoredKey,
    set_key_request::Condition,
};
use onrush_types::{Code, DEFAULT_NAMESPACE, Label, StoreName};
use serde_json::json;

use super::CommandContext;
use crate::{
    args::{KvCommand, KvDeleteArgs, KvGetArgs, KvListArgs, KvSetArgs, OutputFormat},
    error::CliError,
    output::{self, BodyFilter, replace_control_characters},
};

/// One byte more than a value may have, so that the cluster refuses a larger one.
const MAX_READ_BYTES: u64 = (1 << 20) + 1;

pub(super) async fn run(context: &CommandContext, command: &KvCommand) -> Result<(), CliError> {
    match command {
        KvCommand::Set(args) => set(context, args).await,
        KvCommand::Get(args) => get(context, args).await,
        KvCommand::List(args) => list(context, args).await,
        KvCommand::Delete(args) => delete(context, args).await,
        KvCommand::Stores(_) => stores(context).await,
    }
}

/// Parses `NAME[.NAMESPACE]`.
pub(super) fn store_name(text: &str, namespace: Option<&str>) -> Result<StoreName, CliError> {
    let namespace = namespace.unwrap_or(DEFAULT_NAMESPACE);
    let namespace: Label = namespace.parse().map_err(|error| CliError::Usage(format!("--namespace: {error}")))?;
    StoreName::parse_in(text, &namespace).map_err(|error| CliError::Usage(format!("--store: {error}")))
}

async fn set(context: &CommandContext, args: &KvSetArgs) -> Result<(), CliError> {
    let store = store_name(&args.target.store, context.namespace.as_deref())?;
    let ttl_ms = args.ttl.map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
    if args.ttl.is_some() && ttl_ms == 0 {
        return Err(CliError::Usage("--ttl: must be at least 1ms; without it, the key does not expire".to_owned()));
    }
    let condition = match args.if_revision {
        Some(revision) => Some(Condition::IfRevision(revision)),
        None => args.if_absent.then_some(Condition::IfAbsent(true)),
    };
    let request = SetKeyRequest {
        namespace: store.namespace.to_string(),
        store: store.name.to_string(),
        key: args.key.clone(),
        value: read_value(args)?,
        ttl_ms,
        condition,
    };
    let set = context.connect().await?.stores().set(request).await;
    let revision = set.map_err(|status| explain_conflict(status.into()))?.into_inner().revision;
    print_change(context.format, "set", &args.key, &store, revision)
}

fn print_change(
    format: OutputFormat,
    change: &str,
    key: &str,
    store: &StoreName,
    revision: u64,
) -> Result<(), CliError> {
    match format {
        OutputFormat::Json => output::print_json(&json!({
            "key": key, "store": store.name, "namespace": store.namespace, "revision": revision,
        })),
        OutputFormat::Table => {
            let key = replace_control_characters(key);
            output::print_line(format_args!("{change} {key} in store {store} (revision {revision})"))
        }
    }
}

fn explain_conflict(error: CliError) -> CliError {
    match error {
        CliError::Failed { code: Code::Conflict, message } => CliError::new(
            Code::Conflict,
            format!("{message}. Nothing was written; read the value again before a retry"),
        ),
        other => other,
    }
}

/// The value from the command line, a file or standard input, unchanged.
fn read_value(args: &KvSetArgs) -> Result<Bytes, CliError> {
    let mut value = Vec::new();
    match (&args.file, args.value.as_deref()) {
        (Some(path), _) => {
            let read = File::open(path).and_then(|file| file.take(MAX_READ_BYTES).read_to_end(&mut value));
            read.map_err(|error| CliError::bad_request(format!("--file: {}: {error}", path.display())))?;
        }
        (None, Some("-") | None) => {
            let input = io::stdin().lock();
            if input.is_terminal() {
                output::print_note("reading the value from standard input; Ctrl-D ends it");
            }
            input.take(MAX_READ_BYTES).read_to_end(&mut value)?;
        }
        (None, Some(text)) => value.extend_from_slice(text.as_bytes()),
    }
    Ok(value.into())
}

async fn get(context: &CommandContext, args: &KvGetArgs) -> Result<(), CliError> {
    let StoreName { namespace, name } = store_name(&args.target.store, context.namespace.as_deref())?;
    let request = GetKeyRequest {
        namespace: namespace.to_string(),
        store: name.to_string(),
        key: args.key.clone(),
        consistency: String::new(),
    };
    let value = context.connect().await?.stores().get(request).await?.into_inner().value;
    let mut out = io::stdout().lock();
    let mut filter = BodyFilter::new(out.is_terminal());
    out.write_all(&filter.push(&value))?;
    out.write_all(&filter.finish())?;
    Ok(out.flush()?)
}

async fn list(context: &CommandContext, args: &KvListArgs) -> Result<(), CliError> {
    let store = store_name(&args.target.store, context.namespace.as_deref())?;
    let mut client = context.connect().await?.stores();
    let mut request = ListKeysRequest {
        namespace: store.namespace.to_string(),
        store: store.name.to_string(),
        prefix: args.prefix.clone().unwrap_or_default(),
        ..ListKeysRequest::default()
    };
    let mut listed = Vec::new();
    loop {
        let ListKeysReply { keys, more } = client.list(request.clone()).await?.into_inner();
        if let Some(last) = keys.last() {
            request.after.clone_from(&last.key);
        }
        let is_last = !more || keys.is_empty();
        match context.format {
            OutputFormat::Json => listed.extend(keys.into_iter().map(KeyView::from)),
            OutputFormat::Table => print_keys(&keys)?,
        }
        if is_last {
            break;
        }
    }
    match context.format {
        OutputFormat::Json => output::print_json(&listed),
        OutputFormat::Table if request.after.is_empty() => {
            output::print_note(format_args!("no such keys in store {store}; add one with `onrush kv set KEY VALUE`"));
            Ok(())
        }
        OutputFormat::Table => Ok(()),
    }
}

/// Prints a page at once, because a store may have very many keys.
fn print_keys(keys: &[StoredKey]) -> Result<(), CliError> {
    if keys.is_empty() {
        return Ok(());
    }
    let lines: Vec<_> = keys.iter().map(|key| replace_control_characters(&key.key)).collect();
    output::stream_line(lines.join("\n"))
}

async fn delete(context: &CommandContext, args: &KvDeleteArgs) -> Result<(), CliError> {
    let store = store_name(&args.target.store, context.namespace.as_deref())?;
    let request = DeleteKeyRequest {
        namespace: store.namespace.to_string(),
        store: store.name.to_string(),
        key: args.key.clone(),
        if_revision: None,
    };
    let revision = context.connect().await?.stores().delete(request).await?.into_inner().revision;
    print_change(context.format, "deleted", &args.key, &store, revision)
}

async fn stores(context: &CommandContext) -> Result<(), CliError> {
    let request = ListStoresRequest { namespace: context.namespace.clone().unwrap_or_default() };
    let stores = context.connect().await?.stores().list_stores(request).await?.into_inner().stores;
    let stores: Vec<StoreView> = stores.into_iter().map(Into::into).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&stores),
        OutputFormat::Table if stores.is_empty() => {
            output::print_note("no stores; add one with `onrush kv set KEY VALUE --store NAME`");
            Ok(())
        }
        OutputFormat::Table => {
            let row = |store: StoreView| {
                [store.name, store.namespace, store.keys.to_string(), output::format_bytes(store.bytes)]
            };
            let head = ["NAME", "NAMESPACE", "KEYS", "SIZE"];
            output::print_line(output::format_table(head, stores.into_iter().map(row)))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use clap::Parser as _;

    use super::*;
    use crate::args::{Cli, CliCommand};

    fn value(words: &[&str]) -> Result<Bytes, CliError> {
        let line = ["onrush", "kv", "set", "key"].iter().chain(words).copied();
        let CliCommand::Kv(KvCommand::Set(args)) = Cli::try_parse_from(line).unwrap().command else { panic!() };
        read_value(&args)
    }

    #[test]
    fn a_value_is_stored_as_it_is() {
        assert_eq!(value(&["@a\n"]).unwrap(), "@a\n");
        assert_eq!(value(&["-5"]).unwrap(), "-5");
        assert_eq!(value(&[""]).unwrap(), "");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"\xff\n").unwrap();
        let path = file.path().to_str().unwrap();
        assert_eq!(value(&["--file", path]).unwrap(), &b"\xff\n"[..]);
        std::fs::write(file.path(), vec![0; 2 << 20]).unwrap();
        assert_eq!(value(&["--file", path]).unwrap().len(), (1 << 20) + 1, "enough for the cluster to refuse it");
        let Err(CliError::Failed { message, .. }) = value(&["--file", "/missing"]) else { panic!() };
        assert!(message.contains("/missing"), "{message}");
    }

    #[test]
    fn a_store_may_name_its_namespace() {
        assert_eq!(store_name("sessions", None).unwrap().to_string(), "sessions.default");
        assert_eq!(store_name("sessions", Some("shop")).unwrap().to_string(), "sessions.shop");
        assert_eq!(store_name("sessions.blog", Some("shop")).unwrap().to_string(), "sessions.blog");
        assert_matches!(store_name("Sessions", None), Err(CliError::Usage(_)));
        assert_matches!(store_name("sessions", Some("a.b")), Err(CliError::Usage(_)));
    }
}
