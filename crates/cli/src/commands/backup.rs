//! `backup`.

mod archive; // the zip file
mod fused_writer; // one error for a full disk

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, BufWriter, IsTerminal as _, Seek, Write},
    os::fd::AsFd as _,
    path::Path,
};

use onrush_node::recovery::{BackupManifest, ObjectCoverage};
use onrush_proto::v1::{BackupPiece, BackupRequest};
use serde_json::json;
use tonic::Streaming;
use zip::ZipWriter;

use self::{
    archive::{Archive, ArchiveSummary},
    fused_writer::FusedWriter,
};
use super::CommandContext;
use crate::{
    args::{BackupArgs, OutputFormat},
    error::CliError,
    output,
    progress::ProgressReporter,
    temporary_file::create_beside,
};

pub(super) async fn run(context: &CommandContext, args: &BackupArgs) -> Result<(), CliError> {
    let is_stdout = args.file == Path::new("-") || args.file == Path::new("/dev/stdout");
    if is_stdout && io::stdout().is_terminal() {
        return Err(CliError::Usage("a backup is binary data: redirect standard output, or name a file".to_owned()));
    }
    let request = BackupRequest { objects: args.objects, no_objects: args.no_objects };
    let mut cluster = context.connect().await?.cluster();
    let pieces =
        if args.skip_unreadable { cluster.backup_readable(request).await? } else { cluster.backup(request).await? };

    let name = if is_stdout { "standard output".to_owned() } else { args.file.display().to_string() };
    let progress = ProgressReporter::new(context.format);
    let download = Download { pieces: pieces.into_inner(), name: &name, progress };
    let summary = if is_stdout {
        download.write_stream(io::stdout().as_fd().try_clone_to_owned().map(File::from)).await?
    } else if fs::metadata(&args.file).is_ok_and(|found| !found.is_file()) {
        // A pipe or a device must not be replaced by a file.
        download.write_stream(File::options().write(true).open(&args.file)).await?
    } else {
        download.replace_file(&args.file).await?
    };

    let manifest = summary.manifest.clone().ok_or_else(|| CliError::internal("the node has sent no manifest"))?;
    let result = describe(args, &name, &summary, &manifest, context.format)?;
    if context.format == OutputFormat::Table {
        print_omissions(&manifest);
    }
    if is_stdout {
        output::print_note(result);
        return Ok(());
    }
    output::print_line(result)
}

/// A backup that is being received.
struct Download<'a> {
    pieces: Streaming<BackupPiece>,
    /// Where it is written, for messages.
    name: &'a str,
    progress: ProgressReporter,
}

impl Download<'_> {
    fn failed(&self, error: impl Display) -> CliError {
        CliError::internal(format!("{}: {error}", self.name))
    }

    async fn replace_file(mut self, path: &Path) -> Result<ArchiveSummary, CliError> {
        // Readable only by the user, because it has the code of all functions and all their data.
        let mut file = create_beside(path, 0o600).map_err(|error| self.failed(error))?;
        let summary = Box::pin(self.receive(ZipWriter::new(FusedWriter::new(file.as_file_mut())))).await?;
        file.as_file().sync_all().map_err(|error| self.failed(error))?;
        file.persist(path).map_err(|error| self.failed(error.error))?;
        Ok(summary)
    }

    /// After an error the archive lacks its directory, so `restore` refuses it.
    async fn write_stream(mut self, stream: io::Result<File>) -> Result<ArchiveSummary, CliError> {
        let mut stream = BufWriter::new(stream.map_err(|error| self.failed(error))?);
        let summary = Box::pin(self.receive(ZipWriter::new_stream(FusedWriter::new(&mut stream)))).await?;
        stream.flush().map_err(|error| self.failed(error))?;
        Ok(summary)
    }

    async fn receive<W: Write + Seek>(&mut self, zip: ZipWriter<W>) -> Result<ArchiveSummary, CliError> {
        let mut archive = Archive::new(zip);
        while let Some(piece) = self.pieces.message().await? {
            if piece.file != archive.current_file() {
                self.progress.start_part(format!("receiving {}", piece.file));
                archive.start_file(piece.file).map_err(|error| self.failed(error))?;
            }
            archive.append(&piece.data).map_err(|error| self.failed(error))?;
        }
        archive.finish().map_err(|error| self.failed(error))
    }
}

pub(super) fn print_omissions(manifest: &BackupManifest) {
    for omission in manifest.omissions() {
        output::print_note(format_args!("not in the backup: {}", output::replace_control_characters(&omission)));
    }
}

fn describe(
    args: &BackupArgs,
    name: &str,
    summary: &ArchiveSummary,
    manifest: &BackupManifest,
    format: OutputFormat,
) -> Result<String, CliError> {
    let ArchiveSummary { artifacts, objects, bytes, .. } = summary;
    if format == OutputFormat::Json {
        let document = json!({
            "file": args.file, "artifacts": artifacts, "objects": objects, "bytes": bytes,
            "left_out": manifest.omissions(), "unreadable": manifest.unreadable,
        });
        return serde_json::to_string_pretty(&document).map_err(|error| CliError::internal(error.to_string()));
    }

    let mut parts = vec!["the catalog".to_owned(), output::format_count(artifacts, "artifact"), "all keys".to_owned()];
    if manifest.has_calls {
        parts.push("all asynchronous calls and workflows".to_owned());
    }
    match manifest.coverage {
        ObjectCoverage::Content => parts.push(output::format_count(manifest.objects, "object")),
        ObjectCoverage::Names => {
            parts.push(format!("the names of {}", output::format_count(manifest.objects, "object")))
        }
        ObjectCoverage::Nothing => {}
    }
    let keys = match manifest.key_id {
        Some(_) => ". Secrets, signed URLs and the keys of callbacks also need a copy of a node's trust.json",
        None => "",
    };
    Ok(format!("{name}: {}, {}{keys}", parts.join(", "), output::format_bytes(*bytes)))
}
