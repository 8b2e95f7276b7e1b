//! Keeps finished zips under a digest of all that decides their content, except for the state of indexes.

use std::{
    env,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use ignore::{DirEntry, WalkBuilder};
use onrush_types::Digest;
use sha2::{Digest as _, Sha256};

use super::{
    PythonTarget,
    plan::{InstallPlan, find_local_path},
};
use crate::user_folders::find_user_folder;

/// Raise it when the same inputs give another zip.
const FORMAT: u8 = 4;

/// The place of a zip in the cache. The file has the zip, followed by its SHA-256.
pub(super) struct CacheEntry(PathBuf);

impl CacheEntry {
    /// None if there is no cache, or if an input cannot be read.
    pub(super) fn find(project: &Path, plan: &InstallPlan, target: &PythonTarget) -> Option<Self> {
        if plan.has_unknown_inputs {
            return None;
        }
        let mut hasher = Sha256::new();
        hasher.update(format!("{target:?} {:?} {:?}", plan.steps, plan.own_sources));
        let mut inputs = plan.inputs.clone();
        inputs.extend(list_installer_settings(project));

        let mut variables: Vec<_> = env::vars_os().collect();
        variables.sort();
        for (name, value) in &variables {
            let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
            if name.starts_with("PIP_") || name.starts_with("UV_") {
                hasher.update(format!("{name}={value}\0"));
            }
            if name == "PIP_FIND_LINKS" || name == "UV_FIND_LINKS" {
                let folders = value.split([' ', ',']).filter_map(|location| find_local_path(project, location));
                inputs.extend(folders.flat_map(|folder| list_archives(&folder)));
            }
        }
        for input in &inputs {
            hash_input(&mut hasher, input).ok()?;
        }

        let digest = Digest(hasher.finalize().into());
        let name = format!("onrush/dependencies/python3.{}-{}-{digest}.{FORMAT}.zip", target.minor, target.machine);
        Some(Self(find_user_folder("XDG_CACHE_HOME", ".cache")?.join(name)))
    }

    /// A file name that differs if any input differs.
    pub(super) fn key(&self) -> String {
        self.0.file_stem().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// None if the file is missing or damaged.
    pub(super) fn read(&self) -> Option<Vec<u8>> {
        let mut zip = fs::read(&self.0).ok()?;
        let checksum = zip.split_off(zip.len().checked_sub(Sha256::output_size())?);
        (Sha256::digest(&zip)[..] == checksum).then_some(zip)
    }

    pub(super) fn store(&self, zip: &[u8]) -> io::Result<()> {
        let folder = self.0.parent().unwrap_or(&self.0);
        fs::create_dir_all(folder)?;
        let mut file = tempfile::NamedTempFile::new_in(folder)?;
        file.write_all(zip)?;
        file.write_all(&Sha256::digest(zip))?;
        file.persist(&self.0).map(drop).map_err(Into::into)
    }
}

/// The wheels in a folder of `--find-links`, or the page that takes its place.
pub(super) fn list_archives(links: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(links) else { return vec![links.to_owned()] };
    let mut wheels: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    wheels.retain(|path| path.extension().is_some_and(|extension| extension == "whl"));
    wheels.sort();
    wheels
}

/// The usual files in which an index is chosen.
fn list_installer_settings(project: &Path) -> Vec<PathBuf> {
    let mut files = vec![project.join("uv.toml"), "/etc/pip.conf".into(), "/etc/uv/uv.toml".into()];
    if let Some(folder) = find_user_folder("XDG_CONFIG_HOME", ".config") {
        files.extend([folder.join("pip/pip.conf"), folder.join("uv/uv.toml")]);
    }
    files.extend(env::var_os("HOME").map(|home| Path::new(&home).join(".pip/pip.conf")));
    files
}

/// Adds the names, modes and content of a file or of the files in a directory. A missing input counts as empty.
fn hash_input(hasher: &mut Sha256, input: &Path) -> io::Result<()> {
    hasher.update(b"\0input\0");
    if !input.is_file() && !input.is_dir() {
        return Ok(());
    }
    let mut walk = WalkBuilder::new(input);
    walk.standard_filters(false).follow_links(true).sort_by_file_name(Ord::cmp);
    let mut buffer = vec![0; 64 << 10];
    for entry in walk.filter_entry(|entry| !is_generated(entry)).build() {
        let path = entry.map_err(io::Error::other)?.into_path();
        let metadata = fs::metadata(&path)?;
        if !metadata.is_file() {
            continue;
        }
        let name = path.strip_prefix(input.parent().unwrap_or(input)).unwrap_or(&path);
        hasher.update(format!("{name:?} {} {}\0", metadata.permissions().mode() & 0o100, metadata.len()));
        let mut file = File::open(&path)?;
        while let count @ 1.. = file.read(&mut buffer)? {
            hasher.update(&buffer[..count]);
        }
    }
    Ok(())
}

/// What building or running a local package leaves in its directory.
fn is_generated(entry: &DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy();
    let is_setuptools_output = name == "build" && entry.depth() == 1 && entry.path().join("lib").is_dir();
    is_setuptools_output
        || name == ".git"
        || name == "__pycache__"
        || name.ends_with(".egg-info")
        || entry.path().join("pyvenv.cfg").is_file()
}
