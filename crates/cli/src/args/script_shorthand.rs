//! `onrush deploy FILE.ts`, which stands for `onrush deploy FILE.ts --js FILE.ts`.
//!
//! The flags for settings require one of the flags for code, and clap cannot tie that to the value of an argument.

use std::{ffi::OsString, path::Path};

use clap::Command;

/// With one of these flags, `hello.js` is the function `hello` in the namespace `js`.
const SOURCE_FLAGS: [&str; 5] = ["file", "image", "js", "process", "wasm"];

/// Adds `--js` to the arguments if they deploy a script without it.
pub(super) fn expand_script_shorthand(command: &Command, mut arguments: Vec<OsString>) -> Vec<OsString> {
    let deploy = arguments.iter().position(|argument| argument == "deploy");
    if let Some((deploy, script)) = deploy.and_then(|deploy| Some((deploy, find_script(command, &arguments)?))) {
        arguments.insert(deploy + 1, format!("--js={script}").into());
    }
    arguments
}

fn find_script(command: &Command, arguments: &[OsString]) -> Option<String> {
    let matches = command.clone().ignore_errors(true).try_get_matches_from(arguments).ok()?;
    let deploy = matches.subcommand_matches("deploy")?;
    let has_source = SOURCE_FLAGS.into_iter().any(|flag| deploy.contains_id(flag));
    deploy.get_one::<String>("name").filter(|name| !has_source && onrush_js_bundle::is_script(Path::new(name))).cloned()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    fn expand(line: &str) -> String {
        let arguments = expand_script_shorthand(&Cli::command(), line.split(' ').map(OsString::from).collect());
        arguments.join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn a_script_is_the_code_unless_a_flag_names_other_code() {
        assert_eq!(expand("onrush deploy src/a.ts"), "onrush deploy --js=src/a.ts src/a.ts");
        assert_eq!(expand("onrush deploy -e F=b.js a.js"), "onrush deploy --js=a.js -e F=b.js a.js");
        for line in ["onrush deploy a.js --wasm a.wasm", "onrush deploy a -e F=b.js", "onrush invoke a.js -d deploy"] {
            assert_eq!(expand(line), line);
        }
    }
}
