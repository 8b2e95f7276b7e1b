//! The executable of the engine `v8`. A node takes it from its own disk, from another node, or from its makers' wheel,
//! and runs it only if it has the hash that this build pins.

mod release; // the pinned version
mod wheel; // downloads and unpacks it

use std::{
    fs::{self, File, Permissions},
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use onrush_runtime::{CodePeers, CompiledFile, PrepareError};
use onrush_types::Digest;
use sha2::{Digest as _, Sha256};
use tempfile::{NamedTempFile, TempPath};
use tokio::{sync::Mutex, task::spawn_blocking, time::Instant};
use tracing::{info, warn};

pub use self::release::DenoRelease;

/// For this long after a failure, all versions get its error, so that they do not each wait for their own.
const FAILURE_PAUSE: Duration = Duration::from_secs(2);

/// An older file of another release or of an interrupted download is deleted. Other nodes may use a newer one.
const LEFTOVER_AGE: Duration = Duration::from_hours(1);

/// Where a node gets Deno.
#[derive(Debug, Clone)]
pub enum DenoSource {
    /// The operator's own file, which is not checked.
    File(PathBuf),
    /// A release, which is kept in a folder that nodes of one machine may share. None if there is no release for the
    /// machine's architecture.
    Release(Option<DenoRelease>, PathBuf),
}

pub(crate) struct Deno {
    source: DenoSource,
    peers: OnceLock<Arc<dyn CodePeers>>,
    /// Locked during an installation.
    state: Mutex<InstallState>,
}

enum InstallState {
    Unchecked,
    Installed,
    Failed(PrepareError, Instant),
}

impl Deno {
    pub(crate) fn new(source: DenoSource) -> Self {
        Self { source, peers: OnceLock::new(), state: Mutex::new(InstallState::Unchecked) }
    }

    pub(crate) fn use_peers(&self, peers: Arc<dyn CodePeers>) {
        self.peers.set(peers).ok();
    }

    /// The path of the executable.
    pub(crate) async fn install(&self) -> Result<PathBuf, PrepareError> {
        let (release, folder) = match &self.source {
            DenoSource::File(path) => return Ok(path.clone()),
            DenoSource::Release(Some(release), folder) => (release, folder),
            DenoSource::Release(None, _) => return Err(explain("there is none for this architecture")),
        };
        let path = std::path::absolute(folder.join(release.file_name())).map_err(explain)?;
        let mut state = self.state.lock().await;
        match &*state {
            InstallState::Installed if tokio::fs::try_exists(&path).await.unwrap_or_default() => return Ok(path),
            InstallState::Failed(error, at) if at.elapsed() < FAILURE_PAUSE => return Err(error.clone()),
            InstallState::Unchecked | InstallState::Installed | InstallState::Failed(..) => {}
        }

        if let Err(why) = self.obtain(release, folder, &path).await {
            let error = explain(why);
            *state = InstallState::Failed(error.clone(), Instant::now());
            return Err(error);
        }
        *state = InstallState::Installed;
        Ok(path)
    }

    /// The other node checks the hash.
    pub(crate) async fn open_for_peer(&self, name: &str) -> Option<CompiledFile> {
        let DenoSource::Release(Some(release), folder) = &self.source else { return None };
        if name != release.file_name() {
            return None;
        }
        let file = tokio::fs::File::open(folder.join(name)).await.ok()?;
        Some(CompiledFile { file: file.into_std().await, digest: release.executable })
    }

    async fn obtain(&self, release: &DenoRelease, folder: &Path, path: &Path) -> io::Result<()> {
        if has_digest(path, release.executable).await {
            return Ok(());
        }
        tokio::fs::create_dir_all(folder).await?;
        let executable = NamedTempFile::new_in(folder)?.into_temp_path();
        if !self.copy_from_peer(release, &executable).await {
            info!(url = release.url, "downloading the engine v8");
            wheel::download_executable(release, folder, &executable).await?;
            if !has_digest(&executable, release.executable).await {
                return Err(io::Error::other("the executable in its wheel has another hash than this release pins"));
            }
        }

        let (folder, path) = (folder.to_owned(), path.to_owned());
        spawn_blocking(move || put_in_place(executable, &folder, &path)).await?
    }

    async fn copy_from_peer(&self, release: &DenoRelease, target: &Path) -> bool {
        let Some(peers) = self.peers.get() else { return false };
        peers.fetch(&release.file_name(), target).await && has_digest(target, release.executable).await
    }
}

fn explain(why: impl std::fmt::Display) -> PrepareError {
    PrepareError::Failed(format!(
        "the engine v8 needs Deno, which this node cannot get: {why}. The setting `deno` (ONRUSH_DENO) names a Deno \
         that is on the machine"
    ))
}

/// Without a sync, because each start of a node checks the file again.
fn put_in_place(executable: TempPath, folder: &Path, path: &Path) -> io::Result<()> {
    fs::set_permissions(&executable, Permissions::from_mode(0o755))?;
    executable.persist(path)?;
    if let Err(error) = remove_leftovers(folder) {
        warn!(%error, folder = %folder.display(), "cannot delete earlier engines");
    }
    Ok(())
}

fn remove_leftovers(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.metadata()?.modified()?.elapsed().is_ok_and(|age| age > LEFTOVER_AGE) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// False if the file cannot be read.
async fn has_digest(path: &Path, expected: Digest) -> bool {
    let path = path.to_owned();
    matches!(spawn_blocking(move || hash_file(&path)).await, Ok(Ok(digest)) if digest == expected)
}

fn hash_file(path: &Path) -> io::Result<Digest> {
    let mut file = File::open(path)?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 256 << 10];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(Digest(hasher.finalize().into())),
            count => hasher.update(&buffer[..count]),
        }
    }
}

#[cfg(test)]
mod tests;
