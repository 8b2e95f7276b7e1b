//! Reads from the layers of a base image what the wheels for its Python must fit.

use std::{
    io::{self, BufRead, Read as _},
    path::Path,
};

use crate::layer::Compression;

/// Maximum number of bytes that are read from one file.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// What the layers have shown so far.
#[derive(Debug, Default)]
pub struct PythonImage {
    version: Option<String>,
    glibc: Option<String>,
    has_musl: bool,
}

impl PythonImage {
    /// Reads the next layer, for the Python with this name, such as `python3.12`. Blocks.
    ///
    /// # Errors
    /// The layer is damaged.
    pub fn add_layer(&mut self, mut bytes: impl BufRead, python: &str) -> io::Result<()> {
        let header = Path::new(python).join("patchlevel.h");
        let mut archive = tar::Archive::new(Compression::detect(&mut bytes)?.decode(bytes)?);
        for entry in archive.entries()? {
            let entry = entry?;
            let path = entry.path()?.into_owned();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            self.has_musl |= name.starts_with("ld-musl-");

            let is_glibc = (name == "libc.so.6" || name.starts_with("libc-2.")) && is_system_library(&path);
            if is_glibc {
                self.glibc = find_version(entry, b"release version ")?.or(self.glibc.take());
            } else if path.ends_with(&header) {
                self.version = find_version(entry, b"#define PY_VERSION ")?;
            }
        }
        Ok(())
    }

    /// Such as `3.12.4`. None if the image lacks Python's headers.
    pub fn version(&self) -> Option<&str> {
        self.version.as_deref()
    }

    /// `musl`, or such as `glibc 2.36`. Distributions with glibc have a package with musl too.
    pub fn c_library(&self) -> Option<String> {
        self.glibc.as_ref().map(|version| format!("glibc {version}")).or(self.has_musl.then(|| "musl".to_owned()))
    }
}

/// Whether a library is where the loader looks by default, and not in a toolchain or a compatibility package.
fn is_system_library(path: &Path) -> bool {
    let folder = path.parent().unwrap_or(path).to_string_lossy();
    let folder = folder.trim_start_matches(['.', '/']).trim_start_matches("usr/");
    ["lib", "lib64"].contains(&folder) || folder == format!("lib/{}-linux-gnu", std::env::consts::ARCH)
}

/// The dotted number after a label.
fn find_version(file: impl io::Read, label: &[u8]) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    let Some(start) = bytes.windows(label.len()).position(|window| window == label) else { return Ok(None) };

    let rest = bytes[start + label.len()..].iter().map(|byte| char::from(*byte));
    let number =
        rest.skip_while(|sign| " \t\"".contains(*sign)).take_while(|sign| sign.is_ascii_digit() || *sign == '.');
    Ok(Some(number.collect::<String>().trim_end_matches('.').to_owned()).filter(|number| !number.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::FakeLayer;

    fn read(layers: &[&[(&str, &str)]]) -> PythonImage {
        let mut image = PythonImage::default();
        for files in layers {
            let layer = files.iter().fold(FakeLayer::default(), |layer, (name, text)| layer.file(name, text));
            image.add_layer(&layer.finish()[..], "python3.12").unwrap();
        }
        image
    }

    #[test]
    fn the_c_library_is_the_newest_one_of_the_system() {
        let old = ("./usr/lib64/libc-2.26.so", "\0GNU C Library (GNU libc) stable release version 2.26, by");
        let new = ("lib64/libc.so.6", "\0GNU C Library (Debian GLIBC 2.36-9) stable release version 2.36.\n");
        let musl = ("lib/ld-musl-x86_64.so.1", "");
        assert_eq!(read(&[&[old, musl]]).c_library().unwrap(), "glibc 2.26");
        assert_eq!(read(&[&[old], &[new]]).c_library().unwrap(), "glibc 2.36");
        assert_eq!(read(&[&[musl, ("usr/glibc-compat/lib/libc.so.6", new.1)]]).c_library().unwrap(), "musl");
        assert_eq!(read(&[&[]]).c_library(), None);
    }

    #[test]
    fn the_version_is_in_the_headers_of_the_requested_python() {
        let own = ("usr/local/include/python3.12/patchlevel.h", "#define PY_VERSION              \"3.12.4\"\n");
        let other = ("usr/include/python3.9/patchlevel.h", "#define PY_VERSION \"3.9.2\"\n");
        assert_eq!(read(&[&[own, other]]).version(), Some("3.12.4"));
    }
}
