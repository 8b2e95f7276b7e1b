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
    /// The name of its function in each namespace.
    pub name: Label,
    /// Its spec.
    pub spec: fn() -> FunctionSpec,
    /// Returns a file with its code. May block.
    pub open: Arc<dyn Fn() -> io::Result<PathBuf> + Send + Sync>,
}

impl CachedVersion {
    pub(crate) fn is_built_in(&self) -> bool {
        self.definition.number == BUILT_IN
    }
}

impl VersionCache {
    /// The component's version, if this is its name and number.
    pub(crate) fn find_built_in(&self, function: &FunctionName, number: VersionNumber) -> Option<Arc<CachedVersion>> {
        let component = self.picture_component.get()?;
        (number == BUILT_IN && function.name == component.name).then(|| self.built_in(component, &function.namespace))
    }

    /// The component's version, if this version needs it.
    pub(super) fn built_in_for(&self, version: &FunctionVersion) -> Option<Arc<CachedVersion>> {
        let component = self.picture_component.get().filter(|_| version.spec.pictures.is_some())?;
        Some(self.built_in(component, &version.function.namespace))
    }

    fn built_in(&self, component: &PictureComponent, namespace: &Label) -> Arc<CachedVersion> {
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
