//! Collects the modules of a JavaScript or TypeScript function into its artifact. The engine links ES modules itself,
//! so nothing is concatenated or renamed. The same project gives the same bytes in any directory.
//!
//! Knows: TypeScript, JSX, CommonJS, how bundlers for Workers resolve imports, and the artifact's format (defined in
//! `crates/js/library/runtime/bundle.js`). Does not know: manifests, uploads, how the artifact is evaluated.
mod artifact; // the JSON that is uploaded
mod bundle_output; // the artifact, with its handlers and variables
mod compile; // one file to JavaScript
mod deno; // calls of its API that cannot work
mod entry; // the first module of a project
mod file_kind; // what an extension means
mod file_urls; // files that code names by their URL
mod graph; // follows the imports
mod lines; // generated positions to source lines
mod link; // imported names against exported names
mod missing; // globals, exports and handlers that the engine lacks
mod names; // module names without machine paths
mod namespaces; // all exports of CommonJS as a namespace
mod options; // the engine, and the project's rules
mod paths; // lexical operations on paths
mod patterns; // imports whose name is a template
mod problems; // errors and warnings with file and line
mod resolve; // a specifier to a file
mod scan; // what a module imports and exports
mod source_map; // the maps of finished bundles
mod steps; // from the entry to the artifact
#[cfg(test)]
mod tests;
mod text; // reads and decodes files
mod unresolved; // whether a failed import refuses the bundle
mod wrong_results; // what only seems to work on the snapshot engine

use std::path::{Path, PathBuf};

pub use self::{
    bundle_output::{Bundle, Handler},
    file_kind::is_script,
    options::{BundleOptions, BundleRules, Engine},
    resolve::json::parse_jsonc,
};

/// Parser and visitors recurse, and generated code has chains of many thousand operators. Only touched pages cost.
const STACK_BYTES: usize = 1 << 30;

/// Why there is no bundle. The text names file and line, and says what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BundleError(String);

/// Bundles a file, or the entry of a project's directory. Packages are also looked up in `NODE_PATH`.
///
/// # Errors
/// See [`BundleError`].
pub fn bundle(source: &Path, options: &BundleOptions) -> Result<Bundle, BundleError> {
    let node_path = std::env::var_os("NODE_PATH").unwrap_or_default();
    let directories = std::env::split_paths(&node_path).filter_map(|path| path.canonicalize().ok()).collect();
    bundle_with_node_path(source, options, directories)
}

fn bundle_with_node_path(
    source: &Path,
    options: &BundleOptions,
    node_path: Vec<PathBuf>,
) -> Result<Bundle, BundleError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("js-bundle".into()).stack_size(STACK_BYTES);
        let running = thread.spawn_scoped(scope, || steps::build(source, options, node_path));
        let running = running.map_err(|error| BundleError(format!("cannot start the bundler's thread: {error}")))?;
        running.join().map_err(|_| BundleError(format!("{}: internal error in the bundler", source.display())))?
    })
}
