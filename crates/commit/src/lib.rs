//! The commit from which the binary is built.
//!
//! A macro, so that a new commit rebuilds only the target that calls it. A build script would also rebuild all
//! integration tests of its package.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use proc_macro::TokenStream;

/// `git archive` replaces this by the commit, see `.gitattributes`.
const ARCHIVED_COMMIT: &str = "$Format:%H$";

/// The first 12 digits of the commit as a `&str`, or `"unknown"` without git's data. For crates that are two levels
/// below the root of the repository.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let root = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("../..");
    let commit = match ARCHIVED_COMMIT.starts_with('$') {
        true => git(&root, &["rev-parse", "HEAD"]),
        false => Some(ARCHIVED_COMMIT.to_owned()),
    };
    let commit = commit.as_deref().and_then(|commit| commit.get(..12)).unwrap_or("unknown");

    // Cargo watches included files. One of these changes with each commit and checkout.
    let branch = git(&root, &["symbolic-ref", "--quiet", "HEAD"]);
    let mut includes = String::new();
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        if let Some(path) = git(&root, &["rev-parse", "--git-path", name]).map(|path| root.join(path))
            && path.is_file()
            && let Some(path) = path.to_str()
        {
            includes.push_str(&format!("const _: &[u8] = include_bytes!({path:?});"));
        }
    }
    format!("{{ {includes} {commit:?} }}").parse().expect("the expansion is valid Rust")
}

/// The output of a successful command. The explicit directory keeps git from using a repository that contains the root.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(root).arg("--git-dir=.git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
