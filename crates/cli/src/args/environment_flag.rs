//! `--env NAME` selects an environment of the manifest, while `--env KEY=VALUE` of `deploy` and `serve` is a variable.
//!
//! clap cannot choose an argument by its value, so the second form becomes `-e KEY=VALUE` before parsing.

use std::ffi::OsString;

/// Replaces each `--env` that sets a variable with `-e`.
pub(super) fn expand_variables(arguments: Vec<OsString>) -> Vec<OsString> {
    let mut expanded = Vec::new();
    let mut takes_variables = false;
    let mut rest = arguments.into_iter().peekable();
    while let Some(argument) = rest.next() {
        let text = argument.to_str().unwrap_or_default();
        if text == "--" {
            // The rest is the command of `onrush run`.
            return expanded.into_iter().chain([argument]).chain(rest).collect();
        }
        takes_variables |= matches!(text, "deploy" | "serve");
        let is_pair_next = rest.peek().is_some_and(|value| value.as_encoded_bytes().contains(&b'='));
        match text.strip_prefix("--env=") {
            Some(pair) if takes_variables && pair.contains('=') => expanded.push(format!("-e={pair}").into()),
            None if takes_variables && text == "--env" && is_pair_next => expanded.push("-e".into()),
            Some(_) | None => expanded.push(argument),
        }
    }
    expanded
}

pub(super) fn parse_environment(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('=') {
        return Err("expected the name of an environment; only `deploy` and `serve` take KEY=VALUE");
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Cli, CliCommand};

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(expand_variables(line.split(' ').map(OsString::from).collect()))
    }

    #[test]
    fn a_name_is_an_environment_and_a_pair_a_variable() {
        for line in [
            "onrush deploy a --wasm a.wasm --env A=1 --env staging --env=B=x=y",
            "onrush --env=staging deploy a --wasm a.wasm -e A=1 --env B=x=y",
        ] {
            let cli = parse(line).unwrap();
            assert_eq!(cli.global.environment.as_deref(), Some("staging"), "{line}");
            let CliCommand::Deploy(args) = cli.command else { panic!("{line}") };
            assert_eq!(args.settings.to_settings().environment.into_values().collect::<Vec<_>>(), ["1", "x=y"]);
        }
        let CliCommand::Run(args) = parse("onrush run a -- prisma deploy --env A=1").unwrap().command else { panic!() };
        assert_eq!(args.words, ["prisma", "deploy", "--env", "A=1"]);
        assert!(parse("onrush secret import .env --env staging").is_ok());
        for line in ["onrush up --env A=1", "onrush up --env="] {
            assert!(parse(line).unwrap_err().to_string().contains("name of an environment"), "{line}");
        }
    }
}
