//! The entry of a Worker whose Wrangler file has no `main`.

use std::path::Path;

use onrush_js_bundle::is_script;
use serde_json::Value;

use crate::manifest::read_limited;

/// The script that `package.json` passes to Wrangler, as in `"deploy": "wrangler deploy --minify src/index.ts"`. For
/// Wrangler 1, whose files have a `type`, the entry is the package's `main`.
pub(super) fn find_in_package(directory: &Path, is_wrangler_1: bool) -> Option<String> {
    let package: Value = serde_json::from_slice(&read_limited(&directory.join("package.json")).ok()?).ok()?;
    let commands = ["deploy", "dev", "start"].into_iter().filter_map(|name| package["scripts"][name].as_str());
    let passed = commands.flat_map(|line| line.split(['&', ';', '|'])).find_map(find_in_command);
    passed.or(package["main"].as_str().filter(|_| is_wrangler_1)).map(str::to_owned)
}

fn find_in_command(command: &str) -> Option<&str> {
    let mut words = command.split_whitespace().skip_while(|word| *word != "wrangler").skip(1);
    words.next().filter(|verb| ["deploy", "publish", "dev"].contains(verb))?;
    words.map(|word| word.trim_matches(['"', '\''])).find(|word| !word.starts_with('-') && is_script(Path::new(word)))
}
