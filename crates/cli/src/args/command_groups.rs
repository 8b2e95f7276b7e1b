//! The commands by task, for `onrush --help` and the reference.

use std::fmt::Write as _;

use clap::Command;

/// Headings, and their commands.
pub(super) const COMMAND_GROUPS: [(&str, &[&str]); 8] = [
    ("Develop", &["dev", "serve", "new", "init", "build"]),
    ("Deploy", &["up", "deploy", "run", "list", "describe", "remove", "publish", "alias", "rollback", "down", "app"]),
    ("Call", &["invoke", "result", "queue", "dlq", "schedule", "trigger", "stream", "workflow", "channel"]),
    ("Route requests", &["route", "filter", "cache", "host"]),
    ("Store data", &["secret", "kv", "object", "db"]),
    ("Observe", &["logs", "top", "usage", "dashboard", "doctor", "audit"]),
    ("Operate a cluster", &["start", "settings", "node", "cluster", "token", "backup", "restore", "recover"]),
    ("Set up this client", &["login", "context", "completion"]),
];

/// clap has only one heading for commands. So they are hidden from its list, and the help gets its own text.
pub(super) fn group_commands(root: Command) -> Command {
    let heading = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let mut groups = Vec::new();
    for (title, names) in COMMAND_GROUPS {
        let mut text = format!("{heading}{title}:{heading:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().unwrap_or_default();
            let aliases: String = command.get_visible_aliases().map(|alias| format!(" [alias: {alias}]")).collect();
            write!(text, "\n  {literal}{:<10}{literal:#}  {about}{aliases}", command.get_name()).ok();
        }
        groups.push(text);
    }

    root.mut_subcommands(|command| command.hide(true))
        .override_usage(format!("{literal}onrush{literal:#} [OPTIONS] <COMMAND>"))
        .before_help(groups.join("\n\n"))
        .help_template("{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}{all-args}{after-help}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn each_command_is_in_one_group() {
        let root = Cli::command();
        let mut visible: Vec<_> =
            root.get_subcommands().filter(|one| !one.is_hide_set()).map(Command::get_name).collect();
        let mut grouped = COMMAND_GROUPS.map(|(_, names)| names).concat();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(visible, grouped, "list each command once in COMMAND_GROUPS");
    }

    #[test]
    fn only_the_main_help_has_the_groups() {
        let help =
            |line: &str| group_commands(Cli::command()).try_get_matches_from(line.split(' ')).unwrap_err().to_string();
        for line in ["onrush --help", "onrush -h", "onrush help"] {
            let text = help(line);
            assert!(text.contains("\n\nObserve:\n  logs        Show the logs"), "{text}");
            assert!(text.contains("--namespace") && text.contains("First steps:"), "{text}");
            assert!(!text.contains("Commands:") && !text.contains("compile-component"), "{text}");
        }
        let text = help("onrush help route");
        assert!(
            text.contains("Usage: onrush route") && text.contains("Commands:") && !text.contains("Observe:"),
            "{text}"
        );
    }
}
