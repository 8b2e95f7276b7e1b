//! The files beside the database: the snapshot and the watermark.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use onrush_system::{replace_file, sync_dir};

use super::{
    disk::{Durability, FileStore},
    watermark::Watermark,
};

const SNAPSHOT: &str = "snapshot";
const DAMAGED_SNAPSHOT: &str = "snapshot.damaged";
const WATERMARK: &str = "watermark";

pub(crate) struct FileDirectory {
    dir: PathBuf,
    watermark: File,
}

impl FileDirectory {
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join(WATERMARK);
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let watermark = options.open(path)?;
        sync_dir(dir)?;
        Ok(Self { dir: dir.to_owned(), watermark })
    }
}

impl FileStore for FileDirectory {
    fn read_snapshot(&self) -> io::Result<Option<Bytes>> {
        match fs::read(self.dir.join(SNAPSHOT)) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn replace_snapshot(&self, snapshot: &Bytes) -> io::Result<()> {
        replace_file(&self.dir.join(SNAPSHOT), snapshot)
    }

    fn set_snapshot_aside(&self) -> io::Result<()> {
        fs::rename(self.dir.join(SNAPSHOT), self.dir.join(DAMAGED_SNAPSHOT))?;
        sync_dir(&self.dir)
    }

    fn read_watermark(&self) -> io::Result<Option<Watermark>> {
        Ok(Watermark::newest(&fs::read(self.dir.join(WATERMARK))?))
    }

    fn write_watermark(&self, watermark: &Watermark, durability: Durability) -> io::Result<()> {
        self.watermark.write_all_at(&watermark.encode(), watermark.position())?;
        match durability {
            Durability::Synced => self.watermark.sync_all(),
            Durability::Ordered => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_page_leaves_one_of_the_last_two_watermarks() {
        const PAGE_BYTES: usize = 4_096;
        let dir = tempfile::tempdir().unwrap();
        let files = FileDirectory::open(dir.path()).unwrap();
        for count in [1, 2] {
            let watermark = Watermark { count, ..Watermark::default() };
            files.write_watermark(&watermark, Durability::Ordered).unwrap();
        }
        let written = fs::read(dir.path().join(WATERMARK)).unwrap();
        for page in 0..2 {
            let mut torn = written.clone();
            torn.iter_mut().skip(page * PAGE_BYTES).take(PAGE_BYTES).for_each(|byte| *byte = 0);
            assert!(Watermark::newest(&torn).is_some(), "page {page}");
        }
    }
}
