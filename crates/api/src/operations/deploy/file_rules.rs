//! Which versions of programs get the rules of `scratch`: a read-only package, and no data that would vanish. Pure.

use onrush_catalog::Catalog;
use onrush_types::{Feature, FunctionName, FunctionSpec, LAMBDA_PREFIX, OPENFAAS_IMAGE, RuntimeKind};

/// Applies the rules to a new version that has no `scratch`, once every node knows them.
///
/// A retained version without them stays as it is: a rollback sends its spec again, and so does a manifest in which
/// only other functions have changed. The Lambda and OpenFaaS APIs have no such key, and promise no files.
pub(in crate::operations) fn apply_file_rules(catalog: &Catalog, name: &FunctionName, spec: &mut FunctionSpec) {
    if spec.runtime != RuntimeKind::Process || !catalog.level().supports(Feature::SafeDefaults) {
        return;
    }
    let is_of_other_api = spec.annotations.keys().any(|key| key.starts_with(LAMBDA_PREFIX) || key == OPENFAAS_IMAGE);
    let mut retained = catalog.functions.get(name).into_iter().flat_map(|function| function.versions.values());
    if !is_of_other_api && !retained.any(|version| version.spec == *spec) {
        spec.process.scratch.get_or_insert_default();
    }
}
