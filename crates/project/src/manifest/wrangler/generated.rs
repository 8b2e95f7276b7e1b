//! The Wrangler file that a build has written, as Cloudflare's plugin for Vite and Nitro do.

use std::path::{Component, Path, PathBuf};

use serde::Deserialize;

use super::{WranglerFile, config::WorkerConfig, find_own_file};
use crate::manifest::read_limited;

/// Names the generated file. Relative to the project.
pub(super) const POINTER: &str = ".wrangler/deploy/config.json";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "a table with `configPath`")]
struct Pointer {
    /// Relative to the pointer's folder.
    config_path: String,
    #[serde(default)]
    auxiliary_workers: Vec<Pointer>,
}

/// The project's directory, if the path is that of a pointer.
pub(crate) fn project_of_pointer(path: &Path) -> Option<&Path> {
    path.ancestors().nth(3).filter(|_| path.ends_with(POINTER))
}

/// Reads the file that the pointer with this text names. Its paths become relative to the project.
pub(super) fn follow_pointer(project: &Path, text: &str) -> Result<WranglerFile, String> {
    let pointer = onrush_js_bundle::parse_jsonc(text).map_err(|error| error.to_string())?;
    let pointer: Pointer = serde_json::from_value(pointer).map_err(|error| error.to_string())?;
    let locate = |pointer: &Pointer| join(Path::new(".wrangler/deploy"), &pointer.config_path);
    let target = locate(&pointer);
    let mut config = read_config(&project.join(&target))
        .map_err(|why| format!("it names {}: {why}. Build the project again, or delete this file", target.display()))?;
    rebase(&mut config, target.parent().unwrap_or(Path::new("")));

    // Builds keep only the keys that Wrangler knows.
    let own = find_own_file(project).map(|path| read_config(&path).map_err(|why| format!("{}: {why}", path.display())));
    if let Some(mut own) = own.transpose()? {
        let own_environment =
            config.target_environment.as_ref().and_then(|name| own.env.remove(name)).unwrap_or_default();
        config.engine = own_environment.engine.or(own.engine).or(config.engine);
        config.namespace = own_environment.namespace;
    }

    let mut notes = vec![format!("using the build that {} describes; build again after changes", target.display())];
    let others = pointer.auxiliary_workers.iter().map(locate);
    notes.extend(others.map(|file| format!("another Worker is not deployed; run `onrush up -f {}`", file.display())));
    Ok(WranglerFile { config, build_notes: notes })
}

fn read_config(path: &Path) -> Result<WorkerConfig, String> {
    let text = read_limited(path).and_then(onrush_types::decode_text).map_err(|error| error.to_string())?;
    WorkerConfig::parse(path, &text)
}

fn rebase(config: &mut WorkerConfig, folder: &Path) {
    let directory = config.assets.as_mut().and_then(|assets| assets.directory.as_mut());
    for path in [config.main.as_mut(), directory].into_iter().flatten() {
        *path = join(folder, path).to_string_lossy().into_owned();
    }
    config.env.values_mut().for_each(|environment| rebase(environment, folder));
}

/// Resolves `..` without reading the disk. Builds on Windows write backslashes.
fn join(folder: &Path, path: &str) -> PathBuf {
    let mut joined = folder.to_owned();
    for component in Path::new(&path.replace('\\', "/")).components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if joined.file_name().is_some() => drop(joined.pop()),
            other => joined.push(other),
        }
    }
    if joined.as_os_str().is_empty() { ".".into() } else { joined }
}

impl WranglerFile {
    /// A build contains the variables and bindings of one environment, so it must go to that one.
    pub(crate) fn select_build(&mut self, environment: Option<&str>) -> Result<(), String> {
        let is_generated = self.is_generated();
        let config = &mut self.config;
        match (config.target_environment.clone(), environment) {
            (Some(built), Some(wanted)) if built == wanted => {
                config.target_environment = None;
                let own = config.clone();
                config.namespace = None;
                config.env.insert(built, own);
                Ok(())
            }
            (built, Some(wanted)) if built.is_some() || (is_generated && !config.env.contains_key(wanted)) => {
                Err(format!("the build is not for the environment {wanted}; build it with CLOUDFLARE_ENV={wanted}"))
            }
            _ => Ok(()),
        }
    }
}
