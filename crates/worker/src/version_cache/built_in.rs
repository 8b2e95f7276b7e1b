//! The picture component, which is part of the binary. It runs as version 0 of a function in each namespace that uses
//! it, so its calls are admitted, scheduled and measured like any other. Clients cannot call it: versions start at 1.

use std::{io, path::PathBuf, sync::Arc};

use onrush_catalog::{ArtifactError, FunctionVersion};
use onrush_types::{FunctionName, FunctionSpec, Label, Revision, VersionNumber};

use super::{CachedVersion, VersionCache};

const BUILT_IN: VersionNumber = VersionNumber(0);

/// Code that the versions with `pictures` need.
#[derive(Clone)]
pub struct PictureComponent {
    /// The function that draws.
    pub drawing: BuiltInFunction,
    /// The function that sets text, with the same code.
    pub text: BuiltInFunction,
    /// Returns a file with its code. May block.
    pub open: Arc<dyn Fn() -> io::Result<PathBuf> + Send + Sync>,
}

/// A function that each namespace has.
#[derive(Clone)]
pub struct BuiltInFunction {
    /// Its name.
    pub name: Label,
    /// Its spec.
    pub spec: fn() -> FunctionSpec,
}

impl CachedVersion {
    pub(crate) fn is_built_in(&self) -> bool {
        self.definition.number == BUILT_IN
    }
}

impl VersionCache {
    /// The component's version, if this is its name and number.
    pub(crate) fn find_built_in(&self, function: &FunctionName, number: VersionNumber) -> Option<Arc<CachedVersion>> {
        let PictureComponent { drawing, text, .. } = self.picture_component.get().filter(|_| number == BUILT_IN)?;
        let found = [drawing, text].into_iter().find(|built_in| built_in.name == function.name)?;
        Some(self.built_in(found, &function.namespace))
    }

    /// The component's versions that this version needs.
    pub(super) fn built_ins_for(&self, version: &FunctionVersion) -> Vec<Arc<CachedVersion>> {
        let Some((component, pictures)) = self.picture_component.get().zip(version.spec.pictures.as_ref()) else {
            return Vec::new();
        };
        let text = (!pictures.fonts.is_empty()).then_some(&component.text);
        [&component.drawing].into_iter().chain(text).map(|it| self.built_in(it, &version.function.namespace)).collect()
    }

    fn built_in(&self, component: &BuiltInFunction, namespace: &Label) -> Arc<CachedVersion> {
        let function = FunctionName::new(namespace.clone(), component.name.clone());
        self.get(&function, BUILT_IN).unwrap_or_else(|| {
            let spec = (component.spec)();
            let definition = FunctionVersion { function, number: BUILT_IN, revision: Revision(0), created_ms: 0, spec };
            self.insert(CachedVersion::new(Arc::new(definition), Revision(0)))
        })
    }

    pub(super) async fn open_built_in(&self) -> Result<PathBuf, ArtifactError> {
        let open = self.picture_component.get().map(|component| Arc::clone(&component.open));
        let opened = tokio::task::spawn_blocking(move || open.ok_or(io::ErrorKind::NotFound)?());
        let opened = opened.await.unwrap_or_else(|error| Err(error.into()));
        opened.map_err(|error| ArtifactError::Internal(format!("cannot write the picture component: {error}")))
    }
}
