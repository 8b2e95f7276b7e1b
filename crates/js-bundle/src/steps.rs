//! The steps from the entry of a project to its artifact.

use std::path::{Path, PathBuf};

use crate::{Bundle, BundleError, artifact, entry, graph, link, missing, problems, resolve};

pub(crate) fn build(source: &Path, node_path: Vec<PathBuf>) -> Result<Bundle, BundleError> {
    let resolver = resolve::Resolver::new(node_path);
    let entry = entry::find_entry(source, &resolver).map_err(BundleError)?;
    let mut problems = problems::Problems::default();
    let mut graph = graph::follow_imports(entry, &resolver, &mut problems)?;
    link::link(&mut graph.modules, &mut problems);
    missing::report_missing(&graph.modules, &mut problems);
    for base in resolver.missing_tsconfigs() {
        problems.add_warning(|| {
            format!("tsconfig.json extends {base:?}, which is not installed, so its options do not apply; install it")
        });
    }

    let warnings = problems.into_warnings()?;
    graph.files.extend(resolver.config_files());
    Ok(Bundle { bytes: artifact::write(&graph.modules)?, files: graph.files.into_iter().collect(), warnings })
}
