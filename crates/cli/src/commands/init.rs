//! `init`: writes a manifest for the project in a directory.

use std::path::Path;

use onrush_project::init::{self, WrittenManifest};

use crate::{
    args::{InitArgs, OutputFormat},
    error::CliError,
    output,
};

pub(super) fn run(args: &InitArgs, format: OutputFormat) -> Result<(), CliError> {
    let directory = args.directory.as_deref().unwrap_or(Path::new("."));
    let name = args.name.as_deref().map(str::parse).transpose();
    let name = name.map_err(|error| CliError::bad_request(format!("--name: {error}")))?;
    let WrittenManifest { name, kind, path, text, marker_files, is_complete, notes } =
        init::write_manifest(directory, name)?;

    notes.iter().for_each(output::print_note);
    if format == OutputFormat::Json {
        return output::print_json(&serde_json::json!({
            "name": name, "kind": kind, "manifest": path, "found": marker_files, "complete": is_complete,
        }));
    }
    let found = if marker_files.is_empty() { String::new() } else { format!(" ({})", marker_files.join(", ")) };
    output::print_line(format_args!("found {kind}{found}, and wrote {}:\n", path.display()))?;
    text.lines().try_for_each(|line| output::print_line(format_args!("  {line}")))?;
    output::print_line(if is_complete { "\ndeploy it: onrush up" } else { "\ncomplete it, then run: onrush up" })
}
