//! Keeps Python's bytecode valid in a package. A `.pyc` file names the time of its source, which a package does not
//! keep. Packages never change, so bytecode that is valid now is marked as needing no check (PEP 552).

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The flags, the source's time and the source's size follow the first four bytes.
const UNCHECKED: [u8; 12] = [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// `a/b.py` for `a/__pycache__/b.cpython-312.pyc`.
pub(super) fn find_source(path: &Path) -> Option<PathBuf> {
    let module = path.file_name()?.to_str()?.strip_suffix(".pyc")?.split('.').next()?;
    let folder = path.parent().filter(|folder| folder.ends_with("__pycache__"))?.parent()?;
    Some(folder.join(format!("{module}.py")))
}

/// The marked content, if the file is bytecode that matches its source.
pub(super) fn mark_unchecked(path: &Path) -> Option<Vec<u8>> {
    let source = fs::metadata(find_source(path)?).ok()?;
    let expected = [0, u32::try_from(source.mtime()).ok()?, u32::try_from(source.len()).ok()?].map(u32::to_le_bytes);

    let mut bytes = fs::read(path).ok()?;
    let header = bytes.get_mut(4..16).filter(|header| *header == expected.as_flattened())?;
    header.copy_from_slice(&UNCHECKED);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytecode_that_matches_its_source_is_marked() {
        let folder = tempfile::tempdir().unwrap();
        let source = folder.path().join("app.py");
        let bytecode = folder.path().join("__pycache__/app.cpython-312.pyc");
        fs::create_dir(bytecode.parent().unwrap()).unwrap();
        fs::write(&source, "A = 1").unwrap();
        let time = u32::try_from(fs::metadata(&source).unwrap().mtime()).unwrap();
        for (time, size, is_marked) in [(time, 5, true), (time - 1, 5, false), (time, 6, false)] {
            fs::write(&bytecode, [7, 0, time, size, 9].map(u32::to_le_bytes).as_flattened()).unwrap();
            let marked = [7_u32, 1, 0, 0, 9].map(u32::to_le_bytes).as_flattened().to_vec();
            assert_eq!(mark_unchecked(&bytecode), is_marked.then_some(marked));
        }
    }
}
