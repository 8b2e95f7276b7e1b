//! Keeps installed dependencies under a digest of all that decides their content, except for the state of indexes: as
//! zips for the nodes, and as folders for builds.

use std::{
    env,
    fs::{self, File},
    io::{self, Read as _},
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
use crate::{
    ProjectError,
    artifact::{ArtifactContent, LocalArtifact, identify},
    local_cache::LocalCache,
    user_folders::find_user_folder,
};

/// Raise it when the same inputs give another zip.
const FORMAT: u8 = 5;

/// The limit of all zips and folders together.
const CACHE_BYTES: u64 = 4 << 30;

/// The place of a zip in the cache. The file has the zip, followed by its SHA-256.
pub(super) struct CacheEntry {
    cache: LocalCache,
    name: String,
}

impl CacheEntry {
    /// None if an input cannot be read.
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
        let name = format!("python3.{}-{}-{digest}.{FORMAT}.zip", target.minor, target.machine);
        Some(Self { cache: LocalCache::of_user("dependencies", CACHE_BYTES), name })
    }

    fn folder_name(&self) -> String {
        self.name.replace(".zip", ".folder")
    }

    pub(super) fn find_folder(&self) -> Option<PathBuf> {
        self.cache.find(&self.folder_name())
    }

    pub(super) fn store_folder(&self, source: &Path) -> io::Result<()> {
        self.cache.store_folder(&self.folder_name(), source)?;
        self.cache.trim();
        Ok(())
    }

    /// None if the file is missing or damaged.
    pub(super) fn read(&self) -> Option<LocalArtifact> {
        let path = self.cache.find(&self.name)?;
        let mut file = File::open(&path).ok()?;
        let mut checksum = Digest([0; 32]);
        let size = file.metadata().ok()?.len().checked_sub(checksum.0.len() as u64)?;
        let id = identify(file.by_ref().take(size)).ok()?;
        file.read_exact(&mut checksum.0).ok()?;
        (id.digest == checksum).then(|| LocalArtifact::with_content(id, ArtifactContent::File(path)))
    }

    pub(super) fn store(&self, zip: &LocalArtifact) -> Result<(), ProjectError> {
        self.cache.store(&self.name, zip.open()?.chain(zip.id.digest.0.as_slice()))?;
        self.cache.trim();
        Ok(())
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
