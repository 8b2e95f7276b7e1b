//! Which versions of programs get the rules of `scratch`: a read-only package and image, and no data that would vanish.
//! Pure.

use onrush_catalog::Catalog;
use onrush_types::{Feature, FunctionName, FunctionSpec, LAMBDA_PREFIX, OPENFAAS_IMAGE, RuntimeKind};

/// Applies the rules that every node knows to a new version. Clients can state none of them.
///
/// A spec that differs from a retained version only by these rules gets that version's rules: a rollback sends the
/// spec again, and so does a manifest in which only other functions have changed. The Lambda and OpenFaaS APIs have no
/// key `scratch`, and promise no files.
pub(in crate::operations) fn apply_file_rules(catalog: &Catalog, name: &FunctionName, spec: &mut FunctionSpec) {
    if spec.runtime != RuntimeKind::Process {
        return;
    }
    if is_of_other_api(spec) {
        spec.process.read_only_image = false;
        return;
    }

    if let Some(retained) = find_retained(catalog, name, spec) {
        spec.process = retained.process.clone();
        return;
    }
    spec.process.scratch.get_or_insert_default();
    spec.process.read_only_image = spec.process.image.is_some() && catalog.level().supports(Feature::ReadOnlyImages);
}

/// Whether the rules for new versions apply to this one.
pub(in crate::operations) fn gets_new_rules(catalog: &Catalog, name: &FunctionName, spec: &FunctionSpec) -> bool {
    !is_of_other_api(spec) && find_retained(catalog, name, spec).is_none()
}

fn is_of_other_api(spec: &FunctionSpec) -> bool {
    spec.annotations.keys().any(|key| key.starts_with(LAMBDA_PREFIX) || key == OPENFAAS_IMAGE)
}

fn find_retained<'c>(catalog: &'c Catalog, name: &FunctionName, spec: &FunctionSpec) -> Option<&'c FunctionSpec> {
    let stated = without_rules(spec);
    let versions = catalog.functions.get(name)?.versions.values();
    versions.map(|version| &version.spec).rfind(|retained| without_rules(retained) == stated)
}

/// The spec as a client states it.
fn without_rules(spec: &FunctionSpec) -> FunctionSpec {
    let mut stated = spec.clone();
    stated.process.scratch.take_if(|paths| paths.is_empty());
    stated.process.read_only_image = false;
    stated
}

#[cfg(test)]
mod tests {
    use onrush_catalog::{CatalogStore as _, Command};
    use onrush_types::{ArtifactRef, ClusterVersion, Digest, ImageRef};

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

    #[tokio::test]
    async fn a_new_image_is_read_only_from_version_11_on_and_a_rollback_keeps_its_rule() {
        let bench = bench();
        let name = FunctionName::new("default".parse().unwrap(), "app".parse().unwrap());
        let image = |size| {
            let config = ArtifactRef { digest: Digest([1; 32]), size };
            let mut spec = FunctionSpec::new(RuntimeKind::Process, config);
            spec.process.image = Some(Box::new(ImageRef { reference: "a".into(), config, layers: vec![config] }));
            spec
        };
        for (level, size, is_read_only) in [(10, 1, false), (11, 2, true), (11, 1, false), (11, 2, true)] {
            let mut catalog = Catalog::clone(&bench.store.watch().borrow());
            catalog.cluster.as_mut().unwrap().level = Some(ClusterVersion(level));
            let mut spec = image(size);
            apply_file_rules(&catalog, &name, &mut spec);
            assert_eq!(spec.process.read_only_image, is_read_only, "image {size} at {level}");
            commit(&bench, Command::PutFunction { name: name.clone(), spec, expected: None }).await;
        }
    }
}
