//! The command line: starts nodes, and is the client of the API.
//!
//! Knows: flags, manifests, and how results are printed.
//! Does not know: the rules of the cluster, which are behind the API.
#![allow(
    rustdoc::bare_urls,
    rustdoc::broken_intra_doc_links,
    reason = "doc comments on arguments are help texts, which show NAME[@VERSION] and URLs literally"
)]
#![warn(clippy::print_stderr, reason = "eprintln! panics if standard error is closed; use output::print_note")]
mod args; // commands and flags
mod artifact; // wasm files and bundles
mod client; // the connection to the API
mod commands; // one file per command, or for a few related ones
mod contexts; // the clusters that `login` has saved
mod derived_name; // names of functions from names of files
mod dotenv; // .env files
mod error; // why a command failed
mod exit; // ends the process
mod image; // finds the image that a user names
mod manifest; // onrush.toml and spin.toml
mod output; // tables, JSON, notes
mod package; // zip files of programs
mod progress; // progress of uploads and deploys
mod scratch_directory; // temporary directories, and those that killed commands left
mod similar_name; // "did you mean ...?"
mod temporary_file; // files that appear under their name once they are complete
mod user_folders; // caches and settings in the home directory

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
