//! `backup`, `restore` and `recover`.

mod fused_writer; // one error for a full disk

use std::{
    fmt::Display,
    fs::File,
    io::{Read as _, Write as _},
    mem::ManuallyDrop,
    path::Path,
};

use onrush_node::recovery::{self, BackupRestore, MissingArtifacts, RecoveredNode, SharedKeys};
use onrush_proto::{catalog::decode_catalog, v1::BackupRequest};
use serde_json::json;
use zip::{CompressionMethod, ZipArchive, ZipWriter, write::SimpleFileOptions};

use self::fused_writer::FusedWriter;
use super::CommandContext;
use crate::{
    args::{BackupArgs, OutputFormat, RecoverArgs, RestoreArgs},
    error::CliError,
    output,
    progress::ProgressReporter,
    temporary_file::create_beside,
};

/// The file of the backup with the catalog.
const CATALOG: &str = "catalog";
/// The folders of the backup with functions' code and with objects.
const ARTIFACTS: &str = "artifacts/";
const OBJECTS: &str = "objects/";
/// Bounds what is read. No catalog is as large.
const MAX_CATALOG_BYTES: u64 = 1 << 30;

pub(super) async fn run(context: &CommandContext, args: &BackupArgs) -> Result<(), CliError> {
    let convert_error = |error: &dyn Display| CliError::internal(format!("{}: {error}", args.file.display()));
    let request = BackupRequest { objects: args.objects };
    let mut pieces = context.connect().await?.cluster().backup(request).await?.into_inner();
    let progress = ProgressReporter::new(context.format);
    // Readable only by the user, because it has the code of all functions and the hashes of all tokens.
    let mut backup = create_beside(&args.file, 0o600).map_err(|error| convert_error(&error))?;
    // After an error it is not dropped, because it would try to complete the archive and print the next error.
    let mut zip = ManuallyDrop::new(ZipWriter::new(FusedWriter::new(backup.as_file_mut())));
    // Compression takes time and hardly reduces the size of code.
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored).large_file(true);
    let mut current = String::new();
    let mut artifacts = 0_u64;
    let mut objects = 0_u64;
    let mut bytes = 0_u64;
    while let Some(piece) = pieces.message().await? {
        if piece.file != current {
            progress.start_step(format!("receiving {}", piece.file));
            zip.start_file(&piece.file, options).map_err(|error| convert_error(&error))?;
            current = piece.file;
            artifacts += u64::from(current.starts_with(ARTIFACTS));
            objects += u64::from(current.starts_with(OBJECTS));
        }
        bytes += piece.data.len() as u64;
        zip.write_all(&piece.data).map_err(|error| convert_error(&error))?;
    }
    ManuallyDrop::into_inner(zip).finish().map_err(|error| convert_error(&error))?;
    backup.as_file().sync_all().map_err(|error| convert_error(&error))?;
    backup.persist(&args.file).map_err(|error| convert_error(&error.error))?;
    progress.finish();
    let size = output::format_bytes(bytes);
    let file = args.file.display();
    match context.format {
        OutputFormat::Json => output::print_json(
            &json!({ "file": args.file, "artifacts": artifacts, "objects": objects, "bytes": bytes }),
        ),
        OutputFormat::Table if args.objects => output::print_line(format_args!(
            "{file}: the catalog, {artifacts} artifacts, all keys and {objects} objects, {size}"
        )),
        OutputFormat::Table => {
            output::print_line(format_args!("{file}: the catalog, {artifacts} artifacts and all keys, {size}"))
        }
    }
}

pub(super) fn restore(args: &RestoreArgs, format: OutputFormat) -> Result<(), CliError> {
    let invalid = |error: &dyn Display| CliError::bad_request(format!("{}: {error}", args.file.display()));
    let name = args.name.as_deref().map(str::parse).transpose();
    let name = name.map_err(|error| CliError::Usage(format!("--name: {error}")))?;
    let keys = args.keys.as_deref().map(SharedKeys::read).transpose();
    let keys = keys.map_err(|error| CliError::bad_request(format!("--keys: {error}")))?;
    let file = File::open(&args.file).map_err(|error| invalid(&error))?;
    let zip = ZipArchive::new(file);
    let mut zip = zip.map_err(|error| invalid(&format_args!("is not a backup of Onrush: {error}")))?;
    let mut bytes = Vec::new();
    let entry = zip.by_name(CATALOG).map_err(|_| invalid(&"is not a backup of Onrush: it has no catalog"))?;
    entry.take(MAX_CATALOG_BYTES).read_to_end(&mut bytes).map_err(|error| invalid(&error))?;
    let catalog = decode_catalog(&bytes).map_err(|error| invalid(&error))?;
    let mut restoring = BackupRestore::open(&args.data_dir)?;
    let progress = ProgressReporter::new(format);
    for index in 0..zip.len() {
        let mut entry = zip.by_index(index).map_err(|error| invalid(&error))?;
        let name = entry.name().map_err(|error| invalid(&error))?.into_owned();
        progress.start_step(format!("restoring {name}"));
        restoring.restore_file(&name, &mut entry).map_err(|error| invalid(&format_args!("{name}: {error:#}")))?;
    }
    progress.finish();
    let node = restoring.finish(catalog, name, args.insecure, keys)?;
    print_new_cluster(&node, &MissingArtifacts::default(), &args.data_dir, format)
}

pub(super) fn recover(args: &RecoverArgs, format: OutputFormat) -> Result<(), CliError> {
    let found = if args.yes { recovery::recover(&args.data_dir) } else { recovery::inspect(&args.data_dir) };
    let (node, missing) = found?;
    if format == OutputFormat::Table && !missing.artifacts.is_empty() {
        output::print_note(missing_artifacts_warning(&missing, &args.data_dir));
    }
    if args.yes {
        return print_new_cluster(&node, &missing, &args.data_dir, format);
    }
    if format == OutputFormat::Json {
        return output::print_json(&to_document(&node, &missing));
    }
    let RecoveredNode { identity, catalog, log_end } = &node;
    output::print_line(format_args!(
        "node {} of cluster {} has revision {} with {} functions, and its log ends at {}. Recover the node whose log \
         ends at the highest position; positions are compared like versions: 3.1.20 is higher than 3.1.7. With --yes, \
         this node becomes the only member of a new cluster",
        identity.name,
        identity.cluster,
        catalog.revision,
        catalog.functions.len(),
        log_end.unwrap_or_default().map(|number| number.to_string()).join(".")
    ))
}

fn missing_artifacts_warning(missing: &MissingArtifacts, data_dir: &Path) -> String {
    let functions: Vec<_> = missing.functions.iter().map(ToString::to_string).collect();
    format!(
        "warning: {} artifacts are not on this node, of the functions {}. Copy the files in the folder artifacts of \
         all other nodes to {}, before you start this node and before you empty the directories of the others. To see \
         what is still missing, run this command again without --yes",
        missing.artifacts.len(),
        output::join_names(&functions),
        data_dir.join("artifacts").display()
    )
}

fn to_document(node: &RecoveredNode, missing: &MissingArtifacts) -> serde_json::Value {
    let functions: Vec<_> = missing.functions.iter().map(ToString::to_string).collect();
    json!({
        "cluster": node.identity.cluster, "node": node.identity.node, "name": node.identity.name,
        "revision": node.catalog.revision, "log_end": node.log_end, "functions": node.catalog.functions.len(),
        "lost_secrets": lost_secrets(node),
        "missing": { "artifacts": missing.artifacts, "functions": functions },
    })
}

/// The secrets whose values were lost with the keys of the old cluster.
fn lost_secrets(node: &RecoveredNode) -> Vec<String> {
    let secrets = node.catalog.secrets.values().filter(|secret| secret.value.is_none());
    secrets.map(|secret| secret.name.to_string()).collect()
}

/// Prints the first node of a new cluster, and what to do next.
fn print_new_cluster(
    node: &RecoveredNode,
    missing: &MissingArtifacts,
    data_dir: &Path,
    format: OutputFormat,
) -> Result<(), CliError> {
    if format == OutputFormat::Json {
        return output::print_json(&to_document(node, missing));
    }
    let lost = lost_secrets(node);
    if !lost.is_empty() {
        output::print_note(format_args!(
            "warning: the values of these secrets are lost, because a backup does not contain the keys: {}. Set them \
             again with `onrush secret set`, or restore the backup into another directory with --keys",
            lost.join(", ")
        ));
    }
    let copy_artifacts = if missing.artifacts.is_empty() { "" } else { "Copy the missing artifacts. " };
    let is_private = data_dir.join("trust.json").is_file();
    let new_tokens = || {
        let dir = data_dir.display();
        format!(". Once it is ready, the new tokens are in {dir}/admin-token and {dir}/join-token")
    };
    output::print_line(format_args!(
        "node {} is the first one of the new cluster {}, with {} functions. {copy_artifacts}Start it, and let other \
         nodes join with empty data directories{}",
        node.identity.name,
        node.identity.cluster,
        node.catalog.functions.len(),
        if is_private { new_tokens() } else { String::new() }
    ))
}
