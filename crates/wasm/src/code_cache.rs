//! The cache of compiled code on this node's disk.
//!
//! Loading compiled code means trusting it as much as this program, so `unsafe` is needed. The argument for its
//! safety:
//! - The folder has the mode 0700 and the files 0600, and they belong to this user. A process that can write to the
//!   folder can also replace the other data of this node.
//! - This node, or another one of its private cluster, compiled the code from a verified artifact. Code from another
//!   node is accepted only after a key of the cluster has proved its origin
//!   ([`CodePeers`](onrush_runtime::CodePeers)).
//!   Under `dev` and `serve`, it may come from an intact file that only this user can change (`user_cache.rs`).
//! - A checksum is recorded when the code arrives, and verified before each load.
#![allow(unsafe_code, reason = "deserialize_file is unsafe; the module's documentation has the safety argument")]

use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    time::SystemTime,
};

use onrush_runtime::CompiledFile;
use onrush_system::{DiskReserve, DiskSpace, list_surplus, sync_dir};
use onrush_types::Digest;
use sha2::{Digest as _, Sha256};
use tracing::{debug, warn};
use wasmtime::{Engine, Module, Precompiled, component::Component};

use crate::engines::compatibility_hash;

/// Compiled code that is mapped into memory and ready to be linked.
pub(crate) enum LoadedCode {
    Component(Component),
    Module(Module),
}

/// Compiled code by artifact and engine.
pub(crate) struct CodeCache {
    folder: PathBuf,
    max_bytes: u64,
    disk_reserve: DiskReserve,
    /// Reads the space of the disk with the folder.
    read_disk_space: fn(&Path) -> Option<DiskSpace>,
}

impl CodeCache {
    /// Opens or creates the folder, and removes incomplete files that a crash has left.
    pub(crate) fn open(folder: PathBuf, max_bytes: u64, disk_reserve: DiskReserve) -> io::Result<Self> {
        fs::create_dir_all(&folder)?;
        fs::set_permissions(&folder, Permissions::from_mode(0o700))?;
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "new") {
                fs::remove_file(path)?;
            }
        }
        Ok(Self { folder, max_bytes, disk_reserve, read_disk_space: DiskSpace::of })
    }

    /// Prepares for new code of this size. Creates the folder again if an operator has deleted it.
    pub(crate) fn prepare_write(&self, bytes: u64) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        self.check_disk(bytes)
    }

    /// Fails if `bytes` more would take the space that the catalog needs. Old code is not removed for new code here:
    /// while it is loaded, it keeps its space, and after a restart this node could run nothing.
    fn check_disk(&self, bytes: u64) -> io::Result<()> {
        if self.disk_reserve.allows((self.read_disk_space)(&self.folder), bytes) {
            return Ok(());
        }
        let why = "this node's disk is almost out of bytes or inodes, and the rest is for the catalog \
                   ([tune.artifacts] reserve)";
        Err(io::Error::new(io::ErrorKind::StorageFull, why))
    }

    /// The file for the artifact's code, compiled for this engine.
    pub(crate) fn code_path(&self, digest: &Digest, engine: &Engine) -> PathBuf {
        self.folder.join(format!("{digest}-{}.cwasm", compatibility_hash(engine)))
    }

    /// Where the compiler writes new code, before [`CodeCache::commit`].
    pub(crate) fn scratch_path(&self, path: &Path) -> PathBuf {
        path.with_extension("new")
    }

    /// Where a module that is part of this program is written for the compiler process.
    pub(crate) fn source_path(&self, digest: &Digest) -> PathBuf {
        self.folder.join(format!("{digest}.source.new"))
    }

    /// Where code from another node is written, before [`CodeCache::commit`].
    pub(crate) fn download_path(&self, path: &Path) -> PathBuf {
        path.with_extension("peer.new")
    }

    /// Opens the file of this name, for another node. Accepts only names of compiled code.
    pub(crate) fn open_named(&self, name: &str) -> Option<CompiledFile> {
        let is_valid = name.strip_suffix(".cwasm").is_some_and(|stem| {
            !stem.is_empty() && stem.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        });
        if !is_valid {
            return None;
        }
        let path = self.folder.join(name);
        let digest = fs::read_to_string(checksum_path(&path)).ok()?.parse().ok()?;
        Some(CompiledFile { file: File::open(&path).ok()?, digest })
    }

    /// Loads code that passes the checks. A file that does not is removed, so that the code is compiled again.
    pub(crate) fn load(&self, path: &Path, engine: &Engine) -> Option<LoadedCode> {
        if !path.try_exists().unwrap_or(false) {
            return None;
        }
        match verify(path).and_then(|()| map_code(path, engine)) {
            Ok(code) => {
                // The modification time tells when the code was last used.
                if let Ok(file) = File::open(path) {
                    let marked = file.set_modified(SystemTime::now());
                    marked.unwrap_or_else(|error| debug!(%error, "cannot mark compiled code as used"));
                }
                Some(code)
            }
            Err(error) => {
                warn!(path = %path.display(), %error, "removing unusable compiled code");
                self.remove(path);
                None
            }
        }
    }

    /// Adds the code in the scratch file to the cache: records its checksum, syncs everything to disk, then renames
    /// the file.
    pub(crate) fn commit(&self, scratch: &Path, path: &Path) -> io::Result<()> {
        fs::set_permissions(scratch, Permissions::from_mode(0o600))?;
        let file = File::open(scratch)?;
        file.sync_all()?;
        // The code is on the disk already, so it needs no further space.
        if let Err(full) = self.check_disk(0) {
            remove_if_exists(scratch)?;
            return Err(full);
        }
        let checksum = checksum_of(scratch)?;
        let mut checksum_file = create_private(&checksum_path(path))?;
        checksum_file.write_all(checksum.as_bytes())?;
        checksum_file.sync_all()?;
        fs::rename(scratch, path)?;
        sync_dir(&self.folder)?;

        let is_code = |path: &Path| path.extension().is_some_and(|extension| extension == "cwasm");
        // After a step of the clock, the new code may seem old.
        for oldest in list_surplus(&self.folder, self.max_bytes, is_code).iter().filter(|oldest| *oldest != path) {
            self.remove(oldest);
        }
        Ok(())
    }

    fn remove(&self, path: &Path) {
        for path in [path.to_owned(), checksum_path(path)] {
            if let Err(error) = remove_if_exists(&path) {
                warn!(path = %path.display(), %error, "cannot remove compiled code");
            }
        }
    }
}

/// Creates a file that only this user can read.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

pub(crate) fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn checksum_path(path: &Path) -> PathBuf {
    path.with_extension("sum")
}

fn checksum_of(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = file.read(&mut buffer)?;
        if count == 0 {
            break;
        }
        hasher.update(&buffer[..count]);
    }
    let bytes: [u8; 32] = hasher.finalize().into();
    Ok(Digest(bytes).to_string())
}

fn verify(path: &Path) -> Result<(), String> {
    let metadata = fs::metadata(path).map_err(|error| error.to_string())?;
    if metadata.uid() != rustix::process::geteuid().as_raw() || metadata.mode() & 0o077 != 0 {
        return Err("other users can access it".to_owned());
    }
    let recorded = fs::read_to_string(checksum_path(path)).map_err(|error| format!("no checksum: {error}"))?;
    let actual = checksum_of(path).map_err(|error| error.to_string())?;
    if recorded == actual { Ok(()) } else { Err("its checksum is wrong".to_owned()) }
}

fn map_code(path: &Path, engine: &Engine) -> Result<LoadedCode, String> {
    let kind = Engine::detect_precompiled_file(path).map_err(|error| format!("{error:#}"))?;
    let code = match kind.ok_or("it does not contain compiled code")? {
        // SAFETY: see the module's documentation; `verify` has just succeeded.
        Precompiled::Component => unsafe { Component::deserialize_file(engine, path) }.map(LoadedCode::Component),
        // SAFETY: the same.
        Precompiled::Module => unsafe { Module::deserialize_file(engine, path) }.map(LoadedCode::Module),
    };
    code.map_err(|error| format!("{error:#}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engines::{InterruptMethod, World, compiler_engine};

    struct TestCache {
        folder: tempfile::TempDir,
        cache: CodeCache,
        engine: Engine,
    }

    fn test_cache(max_bytes: u64) -> TestCache {
        let folder = tempfile::tempdir().unwrap();
        let cache = CodeCache::open(folder.path().to_owned(), max_bytes, DiskReserve { bytes: 100 }).unwrap();
        let cache = CodeCache { read_disk_space: |_| None, ..cache };
        TestCache { folder, cache, engine: compiler_engine(World::P2, InterruptMethod::Epochs).unwrap() }
    }

    impl TestCache {
        /// Adds an empty component as the code of an artifact.
        fn add(&self, digest: u8) -> PathBuf {
            let wasm = wat::parse_str("(component)").unwrap();
            let path = self.cache.code_path(&Digest([digest; 32]), &self.engine);
            let scratch = self.cache.scratch_path(&path);
            fs::write(&scratch, self.engine.precompile_component(&wasm).unwrap()).unwrap();
            self.cache.commit(&scratch, &path).unwrap();
            path
        }

        fn load(&self, path: &Path) -> Option<LoadedCode> {
            self.cache.load(path, &self.engine)
        }
    }

    #[test]
    fn committed_code_is_loaded_and_private() {
        let test = test_cache(u64::MAX);
        let path = test.add(1);
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert!(test.load(&path).is_some());
    }

    #[test]
    fn other_nodes_can_open_only_compiled_code() {
        let test = test_cache(u64::MAX);
        let path = test.add(1);
        let name = path.file_name().unwrap().to_str().unwrap();
        let opened = test.cache.open_named(name).unwrap();
        assert_eq!(opened.digest.to_string(), checksum_of(&path).unwrap());
        fs::write(test.folder.path().join("secret.txt"), "x").unwrap();
        for other in
            ["secret.txt", "", ".cwasm", "../x.cwasm", "/etc/passwd", &name.replace(".cwasm", ".sum"), "a.cwasm"]
        {
            assert!(test.cache.open_named(other).is_none(), "{other}");
        }
    }

    #[test]
    fn changed_or_exposed_code_is_removed_instead_of_loaded() {
        let test = test_cache(u64::MAX);
        let changed = test.add(1);
        let mut bytes = fs::read(&changed).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(&changed, bytes).unwrap();
        let exposed = test.add(2);
        fs::set_permissions(&exposed, Permissions::from_mode(0o622)).unwrap();
        let without_checksum = test.add(3);
        fs::remove_file(checksum_path(&without_checksum)).unwrap();
        for path in [changed, exposed, without_checksum] {
            assert!(test.load(&path).is_none());
            assert!(!path.try_exists().unwrap());
        }
    }

    #[test]
    fn a_full_cache_evicts_the_oldest_code() {
        let size = fs::metadata(test_cache(u64::MAX).add(1)).unwrap().len();
        let test = test_cache(size * 2);
        let first = test.add(1);
        let second = test.add(2);
        File::open(&second).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let third = test.add(3);
        let exist = [first, second, third].map(|path| path.try_exists().unwrap());
        assert_eq!(exist, [true, false, true]);
    }

    #[test]
    fn new_code_leaves_the_catalog_its_reserve_of_the_disk() {
        let mut test = test_cache(u64::MAX);
        let old = test.add(1);
        test.cache.read_disk_space = |_| Some(DiskSpace { free: 99, total: 10_000, inodes: None });
        let path = test.cache.code_path(&Digest([2; 32]), &test.engine);
        let scratch = test.cache.scratch_path(&path);
        fs::write(&scratch, "code").unwrap();
        let error = test.cache.commit(&scratch, &path).unwrap_err();
        assert!(error.to_string().contains("reserve"), "{error}");
        assert!(!scratch.try_exists().unwrap() && !path.try_exists().unwrap());
        assert!(test.load(&old).is_some(), "existing code still runs");
    }

    #[test]
    fn incomplete_files_are_removed_at_start() {
        let test = test_cache(u64::MAX);
        let incomplete = test.folder.path().join("x.new");
        fs::write(&incomplete, "half").unwrap();
        CodeCache::open(test.folder.path().to_owned(), 1, DiskReserve::default()).unwrap();
        assert!(!incomplete.try_exists().unwrap());
    }
}
