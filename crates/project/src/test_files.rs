//! Files for tests.

use std::{fs, path::Path};

/// Also creates the folders above the file.
pub(crate) fn write_file(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}
