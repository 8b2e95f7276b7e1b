//! Which versions of programs get the rules of `scratch`: a read-only package, and no data that would vanish. Pure.

use onrush_catalog::Catalog;
use onrush_types::{FunctionName, FunctionSpec, LAMBDA_PREFIX, OPENFAAS_IMAGE, RuntimeKind};

/// Applies the rules to a new version that has no `scratch`.
///
/// A retained version without them stays as it is: a rollback sends its spec again, and so does a manifest in which
/// only other functions have changed. The Lambda and OpenFaaS APIs have no such key, and promise no files.
pub(in crate::operations) fn apply_file_rules(catalog: &Catalog, name: &FunctionName, spec: &mut FunctionSpec) {
    if spec.runtime != RuntimeKind::Process {
        return;
    }
    let is_of_other_api = spec.annotations.keys().any(|key| key.starts_with(LAMBDA_PREFIX) || key == OPENFAAS_IMAGE);
    let mut retained = catalog.functions.get(name).into_iter().flat_map(|function| function.versions.values());
    if !is_of_other_api && !retained.any(|version| version.spec == *spec) {
        spec.process.scratch.get_or_insert_default();
    }
}

#[cfg(test)]
mod tests {
    use onrush_catalog::{CatalogStore as _, Command};
    use onrush_types::{ArtifactRef, Digest};

    use super::*;
    use crate::testing::{bench, commit};

    #[tokio::test]
    async fn only_a_version_that_is_retained_without_the_rules_stays_without_them() {
        let bench = bench();
        let name = FunctionName::new("default".parse().unwrap(), "app".parse().unwrap());
        let program = |size| FunctionSpec::new(RuntimeKind::Process, ArtifactRef { digest: Digest([1; 32]), size });
        commit(&bench, Command::PutFunction { name: name.clone(), spec: program(1), expected: None }).await;

        for (mut spec, scratch) in [(program(1), None), (program(2), Some(Vec::new()))] {
            apply_file_rules(&bench.store.watch().borrow(), &name, &mut spec);
            assert_eq!(spec.process.scratch, scratch);
        }
    }
}
