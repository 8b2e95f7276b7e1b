//! `restore`.

use std::{
    fmt::Display,
    fs::File,
    io::{self, IsTerminal as _, Read as _, Seek as _},
    os::{fd::AsFd as _, unix::fs::FileExt as _},
    path::Path,
};

use onrush_node::recovery::{
    BackupManifest, BackupRestore, CATALOG, MANIFEST, OBJECTS, ObjectCoverage, RestoreOptions, RestoreReport,
    SharedKeys,
};
use onrush_proto::catalog::decode_catalog;
use serde_json::json;
use zip::{ZipArchive, result::ZipError};

use super::{
    backup::print_omissions,
    recover::{describe_new_cluster, describe_takeover, new_cluster_document, print_lost_secrets},
};
use crate::{
    args::{OutputFormat, RestoreArgs},
    error::CliError,
    output,
    progress::ProgressReporter,
};

/// Bounds what is read of the catalog and the manifest. Neither is as large.
const MAX_FILE_BYTES: u64 = 1 << 30;

/// The command that starts what a restored cluster holds.
const RELEASE: &str = "onrush queue release";

pub(super) fn run(args: &RestoreArgs, format: OutputFormat) -> Result<(), CliError> {
    let source = if is_stdin(args) { "standard input".to_owned() } else { args.file.display().to_string() };
    let invalid = |error: &dyn Display| CliError::bad_request(format!("{source}: {error}"));
    let options = read_options(args)?;
    let file = open_seekable(args).map_err(|error| invalid(&error))?;
    if is_gzip(&file) {
        return Err(invalid(&"is compressed with gzip; use `gunzip -c FILE | onrush restore - ...`"));
    }
    let zip = ZipArchive::new(file);
    let mut zip =
        zip.map_err(|error| invalid(&format_args!("is not a backup of Onrush, or is incomplete: {error}")))?;
    // In a truncated backup, the reader can find the directory of a zip file that is stored as an object.
    if zip.offset() != 0 {
        return Err(invalid(&"is not a backup of Onrush, or is incomplete"));
    }

    let catalog = read_file(&mut zip, CATALOG).map_err(|error| invalid(&error))?;
    let catalog = catalog.ok_or_else(|| invalid(&"is not a backup of Onrush: it has no catalog"))?;
    let catalog = decode_catalog(&catalog).map_err(|error| invalid(&error))?;
    let manifest = read_file(&mut zip, MANIFEST).map_err(|error| invalid(&error))?;
    let manifest = manifest.map(|bytes| serde_json::from_slice::<BackupManifest>(&bytes)).transpose();
    let manifest = manifest.map_err(|error| invalid(&format_args!("{MANIFEST}: {error}")))?;

    let mut restore = BackupRestore::open(&args.data_dir, options)?;
    let progress = ProgressReporter::new(format);
    let mut has_objects = false;
    let file_count = zip.len();
    for index in 0..file_count {
        let mut entry = zip.by_index(index).map_err(|error| invalid(&error))?;
        let name = entry.name().map_err(|error| invalid(&error))?.into_owned();
        progress.start_part(format!("restoring {name}, file {} of {file_count}", index + 1));
        restore.restore_file(&name, &mut entry).map_err(|error| invalid(&format_args!("{name}: {error:#}")))?;
        has_objects |= name.starts_with(OBJECTS);
    }

    progress.start_step("writing the keys and calls".to_owned());
    // Backups of the first releases have no manifest.
    let coverage = if has_objects { ObjectCoverage::Content } else { ObjectCoverage::Nothing };
    let manifest = manifest.unwrap_or_else(|| BackupManifest { coverage, ..BackupManifest::default() });
    let report = restore.finish(catalog, &manifest)?;
    progress.finish();
    match format {
        OutputFormat::Json => print_document(&report, &manifest),
        OutputFormat::Table => print_report(&report, &manifest, &args.data_dir),
    }
}

fn is_stdin(args: &RestoreArgs) -> bool {
    args.file == Path::new("-")
}

fn read_options(args: &RestoreArgs) -> Result<RestoreOptions, CliError> {
    if is_stdin(args) && io::stdin().is_terminal() {
        return Err(CliError::Usage("a backup is binary data: redirect standard input, or name a file".to_owned()));
    }
    let name = args.name.as_deref().map(str::parse).transpose();
    let old_keys = args.keys.as_deref().map(SharedKeys::read).transpose();
    Ok(RestoreOptions {
        name: name.map_err(|error| CliError::Usage(format!("--name: {error}")))?,
        is_insecure: args.insecure,
        old_keys: old_keys
            .map_err(|error| CliError::bad_request(format!("--keys: expected a node's trust.json: {error}")))?,
        skips_unreadable: args.skip_unreadable,
        pauses_schedules: args.pause_schedules,
        authority_names: args.authority_names.clone(),
    })
}

/// The directory of a zip file is at its end, so a pipe is copied to an unnamed file first. That file is on the disk of
/// the data directory, since the temporary directory is often small.
fn open_seekable(args: &RestoreArgs) -> io::Result<File> {
    let mut source =
        if is_stdin(args) { io::stdin().as_fd().try_clone_to_owned()?.into() } else { File::open(&args.file)? };
    if source.metadata()?.is_file() {
        return Ok(source);
    }

    let folder = args.data_dir.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("."));
    let mut copy = tempfile::tempfile_in(folder)?;
    io::copy(&mut source, &mut copy)?;
    copy.rewind()?;
    Ok(copy)
}

fn is_gzip(file: &File) -> bool {
    let mut magic = [0; 2];
    file.read_exact_at(&mut magic, 0).is_ok() && magic == [0x1f, 0x8b]
}

fn read_file(zip: &mut ZipArchive<File>, name: &str) -> Result<Option<Vec<u8>>, ZipError> {
    let entry = match zip.by_name(name) {
        Err(ZipError::FileNotFound) => return Ok(None),
        entry => entry?,
    };
    let mut bytes = Vec::new();
    entry.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

fn print_document(report: &RestoreReport, manifest: &BackupManifest) -> Result<(), CliError> {
    let RestoreReport { node, original, held, dropped_tokens, has_lost_key, damaged_objects, missing } = report;
    let mut document = new_cluster_document(&node.identity, &node.catalog, missing);
    document["original_cluster"] = json!(original);
    document["left_out"] = json!(manifest.omissions());
    document["unreadable"] = json!(damaged_objects);
    document["dropped_tokens"] = json!(dropped_tokens);
    document["lost_signing_key"] = json!(has_lost_key);
    document["held"] = json!({ "calls": held.calls, "runs": held.runs, "triggers": held.triggers, "release": RELEASE });
    output::print_json(&document)
}

fn print_report(report: &RestoreReport, manifest: &BackupManifest, data_dir: &Path) -> Result<(), CliError> {
    let RestoreReport { node, original, held, dropped_tokens, has_lost_key, damaged_objects, missing } = report;
    print_omissions(manifest);
    for object in damaged_objects {
        let object = output::replace_control_characters(object);
        output::print_note(format_args!("warning: the content of {object} is damaged in the backup, and is left out"));
    }
    if !missing.functions.is_empty() {
        let functions: Vec<_> = missing.functions.iter().map(ToString::to_string).collect();
        let functions = output::join_names(&functions);
        output::print_note(format_args!("warning: code of these functions is missing; deploy it again: {functions}"));
    }
    print_lost_secrets(&node.catalog);
    if *has_lost_key {
        output::print_note(
            "the cluster signs with another key: signed URLs of the old cluster are not valid, and receivers of \
             callbacks need the keys that `onrush queue keys` prints. A private cluster keeps its key with --keys",
        );
    }
    if !dropped_tokens.is_empty() {
        let tokens = output::join_names(&dropped_tokens.iter().map(ToString::to_string).collect::<Vec<_>>());
        output::print_note(format_args!("tokens are not restored; create those that you still need again: {tokens}"));
    }

    output::print_line(describe_new_cluster(node, data_dir))?;
    if !held.is_empty() {
        output::print_line(format_args!(
            "{}, {} and {} from the backup wait, because the old cluster may still be running \
             them. Once it has stopped, start them with `{RELEASE}`",
            output::format_count(held.calls, "call"),
            output::format_count(held.runs, "run"),
            output::format_count(held.triggers, "trigger")
        ))?;
    }
    if let Some(original) = original.filter(|_| manifest.has_s3) {
        output::print_line(describe_takeover(original))?;
    }
    Ok(())
}
