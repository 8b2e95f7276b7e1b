//! Generates the commands and flags in `docs/reference/commands.md` from their definitions.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, Command, CommandFactory as _};
use onrush_reference::{assert_blocks, table};

use crate::args::{Cli, command_groups::COMMAND_GROUPS};

#[test]
fn the_page_has_every_command_and_flag() {
    let mut root = Cli::command();
    root.build();

    let index = COMMAND_GROUPS.map(|(title, names)| {
        let links: Vec<_> = names.iter().map(|name| format!("[`{name}`](#onrush-{name})")).collect();
        [title.to_owned(), links.join(", ")]
    });
    let sections = subcommands(&root).map(|command| format!("### onrush {}\n\n{}", command.get_name(), entry(command)));
    let blocks = [
        ("index", table(["task", "commands"], index)),
        ("common flags", table(["flag", "meaning"], arguments(&root).map(row))),
        ("commands", sections.collect()),
    ];
    assert_blocks("commands.md", BTreeMap::from(blocks.map(|(name, text)| (name.to_owned(), text))));
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_built_in = |argument: &Arg| matches!(argument.get_action(), ArgAction::Help | ArgAction::Version);
    command.get_arguments().filter(move |argument| !argument.is_hide_set() && !is_built_in(argument))
}

/// Whether the flag is among the flags of all commands. `start --api` and `invoke -o` are not.
fn is_common(argument: &Arg) -> bool {
    argument.is_global_set() || argument.get_help_heading() == Some("Cluster") || argument.get_id() == "answer_format"
}

/// The usage and the arguments of a command, or of each command of a group.
fn entry(command: &Command) -> String {
    if command.has_subcommands() {
        return subcommands(command).map(entry).collect();
    }

    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage: ").replace(" [OPTIONS]", "");
    let aliases: String = command.get_visible_aliases().map(|alias| format!(" Alias: `{alias}`.")).collect();
    let mut text = format!("**`{usage}`**\n\n{}.{aliases}\n\n", about(command));

    let mut own: Vec<_> = arguments(command).filter(|argument| !is_common(argument)).collect();
    own.sort_by_key(|argument| !argument.is_positional());
    if !own.is_empty() {
        text.push_str(&table(["argument", "meaning"], own.into_iter().map(row)));
        text.push('\n');
    }
    text
}

fn about(command: &Command) -> String {
    escape(&command.get_about().unwrap_or_else(|| panic!("{} has no doc comment", command.get_name())).to_string())
}

fn row(argument: &Arg) -> [String; 2] {
    let name = match (argument.get_short(), argument.get_long()) {
        (Some(short), Some(_)) => format!("`-{short}`, `{argument}`"),
        _ => format!("`{argument}`"),
    };

    let help = argument.get_help().unwrap_or_else(|| panic!("{argument} has no doc comment"));
    let mut meaning = escape(&help.to_string());
    let mut add_note = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            meaning.push_str(&format!(" [{label}: `{}`]", values.join("`, `")));
        }
    };
    if argument.get_action().takes_values() {
        if !argument.is_hide_possible_values_set() {
            let values = argument.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
            add_note("values", values.map(|value| value.get_name().to_owned()).collect());
        }
        add_note("default", argument.get_default_values().iter().map(|value| value.display().to_string()).collect());
    }
    add_note("variable", argument.get_env().iter().map(|name| name.display().to_string()).collect());
    [name, meaning]
}

/// Help is plain text, except for its code spans.
fn escape(help: &str) -> String {
    let parts = help.split('`').enumerate().map(|(index, part)| {
        let is_code = index % 2 == 1;
        if is_code { part.to_owned() } else { part.replace('*', "\\*").replace('<', "\\<") }
    });
    parts.collect::<Vec<_>>().join("`")
}
