//! The command line: starts nodes, and is the client of the API.
//!
//! Knows: flags, and how results are printed.
//! Does not know: the rules of the cluster, which are behind the API; manifests and packages, which are in `project`.
#![allow(
    rustdoc::bare_urls,
    rustdoc::broken_intra_doc_links,
    reason = "doc comments on arguments are help texts, which show NAME[@VERSION] and URLs literally"
)]
#![warn(clippy::print_stderr, reason = "eprintln! panics if standard error is closed; use output::print_note")]
mod args; // commands and flags
mod client; // the connection to the API
mod commands; // one file per command, or for a few related ones
mod contexts; // the clusters that `login` has saved
mod dotenv; // .env files
mod error; // why a command failed
mod exit; // ends the process
mod image; // finds the image that a user names
mod manifest_file; // finds and reads the manifest
mod output; // tables, JSON, notes
mod progress; // progress of uploads and deploys
mod temporary_file; // files that appear under their name once they are complete

use crate::{error::CliError, exit::exit};

/// Runs the command in the arguments of the process, and ends the process.
pub fn run() -> ! {
    let cli = args::parse_command_line();
    let format = cli.format();
    match commands::run(cli) {
        Ok(()) | Err(CliError::OutputClosed) => exit(0),
        Err(error) => {
            error.print(format);
            exit(error.exit_code())
        }
    }
}
