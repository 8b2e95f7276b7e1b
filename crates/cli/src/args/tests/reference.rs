//! Generates the index of commands in `docs/reference/commands.md`. Their arguments are only in `--help`.

use std::collections::BTreeMap;

use clap::{Command, CommandFactory as _};
use onrush_reference::{assert_blocks, table};

use crate::args::{Cli, command_groups::COMMAND_GROUPS};

#[test]
fn the_page_has_every_command() {
    let root = Cli::command();
    let index = COMMAND_GROUPS.map(|(title, names)| {
        let entries: Vec<_> = names.iter().map(|name| entry(root.find_subcommand(name).unwrap())).collect();
        [title.to_owned(), entries.join(", ")]
    });
    assert_blocks("commands.md", BTreeMap::from([("index".to_owned(), table(["task", "commands"], index))]));
}

#[test]
fn the_help_describes_every_command_and_argument() {
    let mut root = Cli::command();
    root.build();

    let mut commands = vec![&root];
    while let Some(command) = commands.pop() {
        let name = command.get_name();
        assert!(command.get_about().is_some(), "{name} has no doc comment");
        for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
            assert!(argument.get_help().is_some(), "{argument} of {name} has no doc comment");
        }
        commands.extend(subcommands(command));
    }
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

/// The name of a command, and of its subcommands.
fn entry(command: &Command) -> String {
    let name = command.get_name();
    let verbs: Vec<_> = subcommands(command).map(Command::get_name).collect();
    if verbs.is_empty() { format!("`{name}`") } else { format!("`{name}` ({})", verbs.join(", ")) }
}
