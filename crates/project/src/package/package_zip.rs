//! The zip of a package, or of one of its parts. It is written to a temporary file, and only if it is needed: the
//! digests of earlier zips are in a [`LocalCache`], by the metadata of their files and by their content.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Cursor, Read, Write as _},
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use onrush_types::{ArtifactRef, Code, Digest};
use sha2::{Digest as _, Sha256};
use tempfile::{NamedTempFile, TempPath};
use zip::{ZipWriter, write::SimpleFileOptions};

use super::{bytecode, file_stamp::FileStamp};
use crate::{
    ProjectError, ScratchDirectory,
    artifact::{CHUNK_BYTES, MAX_ARTIFACT_BYTES, identify},
    local_cache::LocalCache,
};

/// Starts each key. Another release may write other zips for the same files.
const FORMAT: &str = concat!("1 ", env!("CARGO_PKG_VERSION"));

/// An entry of a package.
#[derive(Debug)]
pub(super) struct PackageFile {
    /// The path in the package.
    pub(super) name: String,
    pub(super) source: FileSource,
}

#[derive(Debug)]
pub(super) enum FileSource {
    Disk(PathBuf, FileStamp),
    /// The target, relative to the folder of the link.
    Link(String),
    /// What the deploy adds.
    Text(String),
}

impl PackageFile {
    pub(super) const fn size(&self) -> u64 {
        match &self.source {
            FileSource::Disk(_, stamp) => stamp.size,
            FileSource::Link(text) | FileSource::Text(text) => text.len() as u64,
        }
    }

    pub(super) const fn is_generated(&self) -> bool {
        matches!(self.source, FileSource::Text(_))
    }

    /// False if it was changed or replaced after it was listed.
    fn has_same_stamp(&self) -> bool {
        let FileSource::Disk(path, stamp) = &self.source else { return true };
        fs::metadata(path).is_ok_and(|metadata| FileStamp::of(&metadata) == *stamp)
    }

    /// Adds all but the content of a file on disk to the input of a digest.
    fn append_head(&self, bytes: &mut Vec<u8>) {
        let (kind, permissions, text) = match &self.source {
            FileSource::Disk(_, stamp) => (0, stamp.permissions, ""),
            FileSource::Link(target) => (1, 0, target.as_str()),
            FileSource::Text(text) => (2, 0, text.as_str()),
        };
        let numbers = [kind, permissions.into(), self.name.len() as u64, text.len() as u64];
        bytes.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        bytes.extend_from_slice(self.name.as_bytes());
        bytes.extend_from_slice(text.as_bytes());
    }
}

/// What the zips of one package share.
#[derive(Debug)]
pub(super) struct ZipContext {
    pub(super) cache: LocalCache,
    /// Not later than the stamps of the files were read.
    listed_at: SystemTime,
    /// Created for the first zip that is written.
    folder: OnceLock<ScratchDirectory>,
}

impl ZipContext {
    pub(super) fn new(cache: LocalCache, listed_at: SystemTime) -> Arc<Self> {
        Arc::new(Self { cache, listed_at, folder: OnceLock::new() })
    }

    fn create_file(&self) -> io::Result<NamedTempFile> {
        if let Some(folder) = self.folder.get() {
            return NamedTempFile::new_in(folder.path());
        }
        let created = ScratchDirectory::new("package")?;
        NamedTempFile::new_in(self.folder.get_or_init(|| created).path())
    }
}

/// A zip whose digest is known. The same files result in the same bytes.
#[derive(Debug)]
pub(crate) struct PackageZip {
    pub(crate) id: ArtifactRef,
    files: Vec<PackageFile>,
    /// `None` if the cache had the digest.
    written: Option<TempPath>,
    context: Arc<ZipContext>,
}

/// A zip, and the digest of what was read for it.
struct WrittenZip {
    path: TempPath,
    id: ArtifactRef,
    content_key: Digest,
}

impl PackageZip {
    /// Reads no file if the cache knows their metadata, and compresses none if it knows their content.
    pub(super) fn new(files: Vec<PackageFile>, context: &Arc<ZipContext>) -> io::Result<Self> {
        let cache = &context.cache;
        let stamp_key = hash_stamps(&files, context.listed_at);
        if let Some(id) = stamp_key.and_then(|key| cache.find_id(key)) {
            return Ok(Self { id, files, written: None, context: Arc::clone(context) });
        }

        // A build or a checkout writes the same content again.
        let content_key = read_files(&files, None)?;
        let (id, written) = match cache.find_id(content_key) {
            Some(id) => (id, None),
            None => {
                // A file may have changed since it was hashed.
                let WrittenZip { path, id, content_key } = write_zip(&files, context)?;
                cache.store_id(content_key, id);
                (id, Some(path))
            }
        };
        if let Some(key) = stamp_key.filter(|_| files.iter().all(PackageFile::has_same_stamp)) {
            cache.store_id(key, id);
        }
        Ok(Self { id, files, written, context: Arc::clone(context) })
    }

    /// Writes the zip without asking the cache, so that its files may be deleted afterwards.
    pub(super) fn write(files: Vec<PackageFile>) -> io::Result<Self> {
        let context = ZipContext::new(LocalCache::new(None, 0), SystemTime::UNIX_EPOCH);
        let WrittenZip { path, id, .. } = write_zip(&files, &context)?;
        Ok(Self { id, files, written: Some(path), context })
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|file| file.name.as_str())
    }

    /// The bytes that `id` stands for.
    pub(crate) fn open(&self) -> Result<File, ProjectError> {
        if let Some(path) = &self.written {
            return Ok(File::open(path)?);
        }
        let changed = |detail: String| {
            ProjectError::new(Code::Conflict, format!("files have changed during the deploy{detail}; deploy again"))
        };
        let written = write_zip(&self.files, &self.context).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => changed(format!(" ({error})")),
            _ => error.into(),
        })?;
        if written.id != self.id {
            // If another build compresses differently, all records are wrong.
            self.context.cache.clear();
            return Err(changed(String::new()));
        }
        Ok(File::open(&written.path)?)
    }
}

/// `None` if a file could still change without a trace in its metadata.
fn hash_stamps(files: &[PackageFile], listed_at: SystemTime) -> Option<Digest> {
    let mut hasher = Sha256::new_with_prefix(format!("stamps {FORMAT}\0"));
    let mut bytes = Vec::new();
    for file in files {
        bytes.clear();
        file.append_head(&mut bytes);
        if let FileSource::Disk(path, stamp) = &file.source {
            // Bytecode is marked only while it matches its source, which may be in another part.
            let source = bytecode::find_source(path).and_then(|source| fs::metadata(source).ok());
            for stamp in [Some(*stamp), source.as_ref().map(FileStamp::of)].into_iter().flatten() {
                stamp.is_settled_at(listed_at).then(|| stamp.append_to(&mut bytes))?;
            }
        }
        hasher.update((bytes.len() as u64).to_le_bytes());
        hasher.update(&bytes);
    }
    Some(Digest(hasher.finalize().into()))
}

fn write_zip(files: &[PackageFile], context: &ZipContext) -> io::Result<WrittenZip> {
    let (file, path) = context.create_file()?.into_parts();
    let mut zip = ZipWriter::new(BufWriter::with_capacity(CHUNK_BYTES, file));
    let content_key = read_files(files, Some(&mut zip))?;
    zip.finish()?.flush()?;
    Ok(WrittenZip { id: identify(File::open(&path)?)?, path, content_key })
}

/// The digest of the names and the content of these files.
pub(super) fn hash_content(files: &[PackageFile]) -> io::Result<Digest> {
    read_files(files, None)
}

/// The digest of all that decides the zip's bytes. Adds the files to `zip` in the same pass.
fn read_files(files: &[PackageFile], mut zip: Option<&mut ZipWriter<BufWriter<File>>>) -> io::Result<Digest> {
    let mut hasher = Sha256::new_with_prefix(format!("content {FORMAT}\0"));
    let mut head = Vec::new();
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut total = 0;
    for file in files {
        head.clear();
        file.append_head(&mut head);
        hasher.update(&head);
        if let Some(zip) = &mut zip {
            start_entry(zip, file)?;
        }
        let FileSource::Disk(path, _) = &file.source else { continue };

        let name_error = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", file.name));
        let mut content: Box<dyn Read> = match bytecode::mark_unchecked(path) {
            Some(marked) => Box::new(Cursor::new(marked)),
            None => Box::new(File::open(path).map_err(name_error)?),
        };
        let mut content_hasher = Sha256::new();
        while let count @ 1.. = content.read(&mut buffer).map_err(name_error)? {
            // A file may be endless.
            total += count as u64;
            if total >= MAX_ARTIFACT_BYTES {
                return Err(io::Error::other("its files are larger than any node accepts"));
            }
            content_hasher.update(&buffer[..count]);
            if let Some(zip) = &mut zip {
                zip.write_all(&buffer[..count])?;
            }
        }
        hasher.update(content_hasher.finalize());
    }
    Ok(Digest(hasher.finalize().into()))
}

/// Writes all but the content of a file on disk.
fn start_entry(zip: &mut ZipWriter<BufWriter<File>>, file: &PackageFile) -> io::Result<()> {
    let name = file.name.as_str();
    let options = SimpleFileOptions::default();
    match &file.source {
        FileSource::Disk(_, stamp) => zip.start_file(name, options.unix_permissions(stamp.permissions))?,
        FileSource::Link(target) => zip.add_symlink(name, target, options)?,
        FileSource::Text(text) => {
            zip.start_file(name, options.unix_permissions(0o644))?;
            zip.write_all(text.as_bytes())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{path::Path, time::Duration};

    use super::*;

    /// Packs the file `a` as if it had been written `age` seconds ago.
    fn pack(home: &Path, age: u64) -> PackageZip {
        let path = home.join("a");
        let stamp = FileStamp::of(&fs::metadata(&path).unwrap());
        let cache = LocalCache::new(Some(home.join("cache")), 1 << 20);
        let context = ZipContext::new(cache, SystemTime::now() + Duration::from_secs(age));
        PackageZip::new(vec![PackageFile { name: "a".into(), source: FileSource::Disk(path, stamp) }], &context)
            .unwrap()
    }

    #[test]
    fn known_files_are_compressed_only_when_their_zip_is_needed() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("a"), "one").unwrap();
        let first = pack(home.path(), 60);
        assert!(first.written.is_some());
        // Only the record of the stamps is left.
        let content_key = read_files(&first.files, None).unwrap();
        let record = home.path().join("cache").join(content_key.to_string());
        fs::rename(&record, home.path().join("record")).unwrap();
        let by_stamp = pack(home.path(), 60);
        fs::rename(home.path().join("record"), record).unwrap();
        assert_eq!((by_stamp.id, by_stamp.written.is_some()), (first.id, false));

        fs::write(home.path().join("b"), "one").unwrap();
        fs::rename(home.path().join("b"), home.path().join("a")).unwrap();
        let by_content = pack(home.path(), 60);
        assert_eq!((by_content.id, by_content.written.is_some()), (first.id, false));
        assert_eq!(identify(by_content.open().unwrap()).unwrap(), first.id);
    }

    #[test]
    fn an_edit_that_keeps_the_size_and_the_time_is_noticed() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("a");
        let write = |text: &str| {
            fs::write(&path, text).unwrap();
            File::open(&path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
            FileStamp::of(&fs::metadata(&path).unwrap())
        };
        let stamp = write("one");
        assert!(!stamp.is_settled_at(SystemTime::now() - Duration::from_secs(1)));
        let first = pack(home.path(), 60);
        // Until the clock of the file system has ticked, as it has for a settled file.
        while write("two") == stamp {}
        assert_ne!(pack(home.path(), 60).id, first.id);
    }

    #[test]
    fn a_file_that_changes_before_its_upload_fails_the_deploy() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("a"), "one").unwrap();
        pack(home.path(), 60);
        let known = pack(home.path(), 60);
        fs::write(home.path().join("a"), "other").unwrap();
        assert!(known.open().unwrap_err().to_string().contains("deploy again"));
    }
}
