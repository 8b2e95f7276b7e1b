//! The namespaces that arguments such as `web.production` name, whichever command they belong to.

use std::{collections::BTreeSet, ffi::OsStr};

use clap::ArgMatches;
use onrush_types::Label;

/// The ids of the arguments that have the form `NAME[.NAMESPACE]`.
const QUALIFIED_ARGUMENTS: [&str; 9] =
    ["app", "channel", "function", "functions", "name", "names", "object_store", "store", "target"];

/// Commands whose names are not in a namespace, and may contain dots.
const CLUSTER_COMMANDS: [&str; 4] = ["context", "login", "node", "token"];

pub(super) fn list_named_namespaces(matches: &ArgMatches) -> BTreeSet<Label> {
    let Some((_, mut matches)) = matches.subcommand().filter(|(name, _)| !CLUSTER_COMMANDS.contains(name)) else {
        return BTreeSet::new();
    };
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let values = |id: &str| matches.try_get_raw(id).ok().flatten().into_iter().flatten();
    // In `deploy hello.ts`, the name is the script.
    let names = QUALIFIED_ARGUMENTS.into_iter().flat_map(values).filter(|name| values("js").all(|file| file != *name));
    names.filter_map(parse_namespace).collect()
}

fn parse_namespace(name: &OsStr) -> Option<Label> {
    let (_, namespace) = name.to_str()?.split(['@', '/']).next()?.split_once('.')?;
    namespace.parse().ok()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn only_qualified_names_count() {
        for (line, expected) in [
            ("onrush invoke web.live@3 -d a.b", "live"),
            ("onrush secret set key.live @key.txt", "live"),
            ("onrush kv set a.b c.d --store votes.live", "live"),
            ("onrush object delete a.png --store files.live", "live"),
            ("onrush rollback --app shop.live", "live"),
            ("onrush deploy hello.ts --js hello.ts", ""),
            ("onrush node drain node1.internal", ""),
        ] {
            let found = list_named_namespaces(&Cli::command().get_matches_from(line.split(' ')));
            assert_eq!(found.iter().map(Label::as_str).collect::<String>(), expected, "{line}");
        }
    }
}
