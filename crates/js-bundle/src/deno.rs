//! Refuses the calls of Deno's API that cannot work, so that the deploy finds them and not the first caller.

use crate::{
    Engine,
    graph::Module,
    problems::{Problems, V8_ADVICE},
    scan::DenoUse,
};

/// What the entry from `onrush init` defines on the snapshot engine.
const OF_ENTRY: [&str; 3] = ["env", "env.get", "serve"];

const READS: [&str; 7] = ["lstat", "open", "readDir", "readFile", "readTextFile", "realPath", "stat"];

const READ_ADVICE: &str = "a script has only the files that it names as new URL(\"./NAME\", import.meta.url); list \
                           static files in `assets`";

/// What no engine has, without the ending `Sync`, and what to do instead.
const UNAVAILABLE: [(&str, &str); 5] = [
    (
        "chmod chown copyFile create link makeTempDir makeTempFile mkdir remove rename symlink truncate utime \
         watchFs writeFile writeTextFile",
        "a script cannot change files; keep data in a store, with `stores` in the manifest",
    ),
    ("openKv", "keep keys in a store, with `stores` in the manifest"),
    ("cron", "export the handler `scheduled`, and add a [[schedule]] to the manifest"),
    ("upgradeWebSocket", "hand clients to a channel, with `channels` in the manifest"),
    ("Command dlopen listen listenDatagram listenTls run", "run the program as an image, with a Dockerfile"),
];

/// Packages are left out, because they have code for several runtimes.
pub(crate) fn report_calls(modules: &[Module], engine: Engine, problems: &mut Problems) {
    let is_defined = modules.iter().any(|module| module.compiled.scan.features.assigned_globals.contains("Deno"));
    let has_files = modules.iter().any(|module| !module.compiled.scan.file_urls.is_empty());
    let own_code = modules.iter().filter(|module| module.is_authored());
    for module in own_code.filter(|module| !module.compiled.scan.features.tested_globals.contains("Deno")) {
        for call in &module.compiled.scan.features.deno_uses {
            let advice = find_advice(call, has_files);
            let needs_v8 = engine == Engine::Snapshot && !(is_defined && OF_ENTRY.contains(&call.member.as_str()));
            if advice.is_none() && (!needs_v8 || call.is_in_try || call.member == "serve") {
                continue;
            }

            let message = format!("Deno.{} is not available; {}", call.member, advice.unwrap_or(V8_ADVICE));
            if call.is_in_try {
                problems.add_warning(|| module.file().describe(call.offset, &format!("this throws: {message}")));
                continue;
            }
            if advice.is_none() {
                problems.note_lack(module.file(), call.offset, &format!("uses Deno.{}", call.member));
            }
            problems.add_error(|| module.file().describe(call.offset, &message));
        }
    }
}

/// None if the call can work on `v8`.
fn find_advice(call: &DenoUse, has_files: bool) -> Option<&'static str> {
    let name = call.member.trim_end_matches("Sync");
    if READS.contains(&name) {
        return (call.has_literal_path || !has_files).then_some(READ_ADVICE);
    }
    UNAVAILABLE.iter().find(|(names, _)| names.split_whitespace().any(|it| it == name)).map(|(_, advice)| *advice)
}
