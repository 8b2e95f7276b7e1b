//! Tips for unknown commands and flags, where those of clap are missing or misleading.

use std::ffi::OsStr;

use clap::{
    Command, CommandFactory as _, FromArgMatches as _,
    builder::StyledStr,
    error::{ContextKind, ContextValue, ErrorKind},
};
use onrush_project::find_similar;

use super::{
    Cli, command_groups::group_commands, environment_flag::expand_variables, named_namespaces::list_named_namespaces,
    script_shorthand::expand_script_shorthand,
};

/// Commands that other tools have, and what does the same here.
const EQUIVALENT_COMMANDS: [(&str, &str); 14] = [
    ("call", "onrush invoke"),
    ("create", "onrush new"),
    ("delete", "onrush remove"),
    ("destroy", "onrush remove"),
    ("exec", "onrush run"),
    ("functions", "onrush list"),
    ("get", "onrush describe"),
    ("info", "onrush cluster status"),
    ("inspect", "onrush describe"),
    ("nodes", "onrush node list"),
    ("ps", "onrush list"),
    ("show", "onrush describe"),
    ("status", "onrush cluster status"),
    ("version", "onrush --version"),
];

/// Words for the same action. Each group of commands, such as `onrush route`, knows one of them.
const SYNONYMS: [&[&str]; 3] = [
    &["set", "create", "add", "new", "update", "put"],
    &["remove", "revoke", "delete", "del", "destroy", "unset"],
    &["list", "status", "show", "get", "ls", "describe"],
];

/// Parses the command line. Exits if it is wrong, or asks for help.
pub(crate) fn parse_command_line() -> Cli {
    let arguments: Vec<_> = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let is_empty = |variable: &OsStr| std::env::var_os(variable).is_some_and(|value| value.is_empty());
    let mut command = group_commands(ignore_variables(Cli::command(), &is_empty));
    let expanded = expand_script_shorthand(&command, expand_variables(std::env::args_os().collect()));
    let matches = command.try_get_matches_from_mut(expanded);
    let cli = matches.and_then(|matches| {
        let cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
        Ok(Cli { named_namespaces: list_named_namespaces(&matches), ..cli })
    });
    cli.unwrap_or_else(|error| improve_tips(error, &arguments).exit())
}

/// CI systems set undefined variables to nothing, which clap would take for a value.
fn ignore_variables(command: Command, is_ignored: &impl Fn(&OsStr) -> bool) -> Command {
    let command = command.mut_args(|arg| if arg.get_env().is_some_and(is_ignored) { arg.env(None) } else { arg });
    command.mut_subcommands(|subcommand| ignore_variables(subcommand, is_ignored))
}

/// Corrects the tips of an error.
fn improve_tips(mut error: clap::Error, arguments: &[String]) -> clap::Error {
    // Few arguments can begin with '-', so "use '-- --flag'" rarely helps.
    if let Some(ContextValue::StyledStrs(mut tips)) = error.remove(ContextKind::Suggested) {
        tips.retain(|tip| !tip.to_string().contains("as a value"));
        if !tips.is_empty() {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
    }
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidSubcommand).cloned() else { return error };
    let root = Cli::command();
    let group = find_group(&root, arguments, &unknown);
    if let Some(equivalent) = find_equivalent(&root, group, &unknown) {
        error.remove(ContextKind::SuggestedSubcommand);
        let tip = StyledStr::from(format!("use '{equivalent}'"));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    } else if let Some(similar) = find_similar(&unknown, visible_commands(group)) {
        // clap suggests nothing in `onrush help TYPO`, and `help` beside `deploy` for `delpoy`.
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(vec![similar.to_owned()]));
    }
    error
}

/// The command whose subcommand is unknown: `onrush`, or a group such as `onrush route`.
fn find_group<'c>(root: &'c Command, arguments: &[String], unknown: &str) -> &'c Command {
    let before = arguments.iter().skip(1).take_while(|argument| *argument != unknown);
    before
        .fold(root, |group, word| group.find_subcommand(word).filter(|found| found.has_subcommands()).unwrap_or(group))
}

fn visible_commands(group: &Command) -> impl Iterator<Item = &str> {
    group.get_subcommands().filter(|command| !command.is_hide_set()).map(Command::get_name)
}

/// The command that does what the unknown one does in other tools.
fn find_equivalent(root: &Command, group: &Command, unknown: &str) -> Option<String> {
    if group.get_name() == root.get_name() {
        let (_, equivalent) = EQUIVALENT_COMMANDS.into_iter().find(|(command, _)| *command == unknown)?;
        return Some(equivalent.to_owned());
    }
    let synonyms = SYNONYMS.into_iter().find(|synonyms| synonyms.contains(&unknown))?;
    let command = visible_commands(group).find(|command| synonyms.contains(command))?;
    Some(format!("{} {} {command}", root.get_name(), group.get_name()))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn message(line: &str) -> String {
        let arguments: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        improve_tips(Cli::try_parse_from(&arguments).expect_err(line), &arguments).render().to_string()
    }

    #[test]
    fn commands_of_other_tools_lead_to_those_of_onrush() {
        for (line, tip) in [
            ("onrush status", "'onrush cluster status'"),
            ("onrush delete hello", "'onrush remove'"),
            ("onrush exec hello", "'onrush run'"),
            ("onrush ps", "'onrush list'"),
            ("onrush version", "'onrush --version'"),
            ("onrush help status", "'onrush cluster status'"),
            ("onrush route add r", "'onrush route set'"),
            ("onrush -n shop token delete ci", "'onrush token revoke'"),
            ("onrush node status", "'onrush node list'"),
            ("onrush kv remove k", "'onrush kv delete'"),
        ] {
            let text = message(line);
            assert!(text.contains(tip) && !text.contains("similar"), "{line}: {text}");
        }
        for (_, equivalent) in EQUIVALENT_COMMANDS {
            let words: Vec<_> = equivalent.split(' ').chain(["--help"]).collect();
            let outcome = Cli::try_parse_from(words).expect_err("help is an error").kind();
            assert!(matches!(outcome, ErrorKind::DisplayHelp | ErrorKind::DisplayVersion), "{equivalent}");
        }
    }

    #[test]
    fn typos_have_the_same_tip_in_help() {
        for line in ["onrush delpoy", "onrush help delpoy"] {
            assert!(message(line).contains("a similar subcommand exists: 'deploy'"), "{line}: {}", message(line));
        }
        assert!(message("onrush help route lits").contains("'list'"));
    }

    #[test]
    fn unknown_flags_have_no_tip_about_values() {
        let text = message("onrush up --reload");
        assert!(text.contains("'--reload'") && !text.contains("as a value"), "{text}");
        assert!(message("onrush up --fiel x").contains("'--file'"), "{}", message("onrush up --fiel x"));
    }
}
