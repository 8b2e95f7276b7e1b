//! The parts of large code. A client names only their index. The node copies the index into the spec, which makes them
//! artifacts of the version.

use bytesize::ByteSize;
use onrush_catalog::Catalog;
use onrush_types::{ArtifactRef, Code, FunctionName, FunctionSpec, PartIndex, RuntimeKind};
use tokio::time::timeout;

use crate::{Api, ApiError};

/// Takes the parts from a version of the function with the same code, and says whether there is one.
pub(in crate::operations) fn reuse_code_parts(catalog: &Catalog, name: &FunctionName, spec: &mut FunctionSpec) -> bool {
    let mut versions = catalog.functions.get(name).into_iter().flat_map(|function| function.versions.values());
    let same = versions.find(|version| version.spec.artifact == spec.artifact && version.spec.runtime == spec.runtime);
    same.map(|same| spec.code_parts.clone_from(&same.spec.code_parts)).is_some()
}

impl Api {
    pub(in crate::operations) async fn add_code_parts(
        &self,
        name: &FunctionName,
        spec: &mut FunctionSpec,
    ) -> Result<(), ApiError> {
        spec.code_parts.clear();
        if !matches!(spec.runtime, RuntimeKind::Js | RuntimeKind::Process) || spec.is_image() {
            return Ok(());
        }
        self.fill_in_size(spec).await?;
        let catalog = self.catalog(false).await?;
        if spec.artifact.size > PartIndex::MAX_BYTES || reuse_code_parts(&catalog, name, spec) {
            return Ok(());
        }

        let bytes = self.read_small_artifact(spec.artifact).await?;
        let index = PartIndex::parse(&bytes).map_err(|why| ApiError::bad_request(format!("{name}: {why}")))?;
        let Some(index) = index else { return Ok(()) };
        if index.total_size() > self.config.max_artifact {
            let [size, limit] = [index.total_size(), self.config.max_artifact].map(ByteSize);
            let why = format!("{name}: its code has {size}; the limit is {limit} ([tune.artifacts] max-artifact)");
            return Err(ApiError::new(Code::TooLarge, why));
        }
        spec.code_parts = index.parts;
        Ok(())
    }

    /// It may have been uploaded through another node.
    async fn read_small_artifact(&self, artifact: ArtifactRef) -> Result<bytes::Bytes, ApiError> {
        let read = async {
            self.parts.artifacts.open(artifact).await?;
            self.parts.artifacts.read_range(artifact, 0..artifact.size).await
        };
        Ok(timeout(self.config.prepare_timeout, read).await.map_err(|_| self.took_too_long())??)
    }
}
