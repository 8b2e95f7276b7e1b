//! `completion`: a completion script for a shell.

use clap::{Command, CommandFactory as _};

use crate::{
    args::{Cli, CompletionArgs},
    error::CliError,
    output,
};

pub(super) fn run(args: &CompletionArgs) -> Result<(), CliError> {
    // clap_complete includes hidden commands, so they are removed here.
    let all = Cli::command();
    let visible = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    let mut command = Command::new("onrush").version(env!("CARGO_PKG_VERSION")).args(all.get_arguments().cloned());
    command = command.subcommands(visible);
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "onrush", &mut script);
    output::print_line(String::from_utf8_lossy(&script).trim_end())
}
