//! `deploy FILE.ts`: which function the file is.

use std::path::Path;

use onrush_project::{derive_name, manifest::Manifest};
use onrush_types::Label;

use crate::error::CliError;

pub(super) enum ScriptTarget {
    /// The project's manifest has the file as a `source`.
    Listed { manifest: Box<Manifest>, name: Label },
    /// Named after the file.
    Standalone(Label),
}

/// A function of the manifest must not lose its stores and secrets because its file was named instead of it.
pub(super) fn find_script_target(
    file: &Path,
    manifest: Option<Manifest>,
    has_flags: bool,
) -> Result<ScriptTarget, CliError> {
    let remedy = "choose a name with `onrush deploy NAME --js FILE`";
    let own_name = || derive_name(file.file_stem().unwrap_or_default(), remedy).map_err(CliError::from);
    let (Some(manifest), Ok(path)) = (manifest, file.canonicalize()) else {
        return own_name().map(ScriptTarget::Standalone);
    };

    let is_source = |source: &Path| manifest.directory.join(source).canonicalize().is_ok_and(|source| source == path);
    let listed: Vec<_> = manifest.functions.iter().filter(|(_, function)| is_source(&function.source)).collect();
    let problem = match listed[..] {
        [] if !manifest.functions.contains_key(&own_name()?) => return own_name().map(ScriptTarget::Standalone),
        [] => format!("the manifest has a function {} with another source; {remedy}", own_name()?),
        [(name, _)] if !has_flags => {
            return Ok(ScriptTarget::Listed { name: name.clone(), manifest: Box::new(manifest) });
        }
        [(name, _)] => format!("it is the source of {name} in the manifest; change its settings there, or {remedy}"),
        _ => "it is the source of several functions in the manifest; deploy them with `onrush up`".to_owned(),
    };
    Err(CliError::bad_request(format!("{}: {problem}", file.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_the_manifest_keeps_its_name_and_settings() {
        let project = tempfile::tempdir().unwrap();
        let find = |file: &str, has_flags: bool| {
            let path = project.path().join(file);
            std::fs::write(&path, "").unwrap();
            let manifest = Manifest::parse("[function.shop]\nsource = 'index.ts'", project.path().to_owned()).unwrap();
            match find_script_target(&path, Some(manifest), has_flags) {
                Ok(ScriptTarget::Listed { name, .. }) => format!("listed {name}"),
                Ok(ScriptTarget::Standalone(name)) => format!("standalone {name}"),
                Err(error) => format!("{error:?}"),
            }
        };

        assert_eq!(find("index.ts", false), "listed shop");
        assert_eq!(find("My_Job.ts", true), "standalone my-job");
        assert!(find("index.ts", true).contains("change its settings there"));
        assert!(find("shop.ts", false).contains("with another source"));
    }
}
