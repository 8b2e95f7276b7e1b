//! The parts of large code and of large sites. A client names only the artifact that lists them. The node copies that
//! list into the spec, which makes them artifacts of the version.

use bytesize::ByteSize;
use onrush_catalog::{ArtifactError, Catalog};
use onrush_types::{ArtifactRef, Code, FunctionName, FunctionSpec, PartIndex, RuntimeKind};
use tokio::time::timeout;

use crate::{Api, ApiError};

/// Takes the parts from versions of the function with the same code or the same site. Without one, there are none.
pub(in crate::operations) fn reuse_parts(catalog: &Catalog, name: &FunctionName, spec: &mut FunctionSpec) {
    let versions = catalog.functions.get(name).into_iter().flat_map(|function| function.versions.values());
    let known: Vec<_> = versions.map(|version| &version.spec).collect();
    let same_code = known.iter().find(|known| known.artifact == spec.artifact && known.runtime == spec.runtime);
    spec.code_parts = same_code.map(|known| known.code_parts.clone()).unwrap_or_default();
    let same_site = known.iter().find(|known| known.assets == spec.assets);
    spec.asset_parts = same_site.map(|known| known.asset_parts.clone()).unwrap_or_default();
}

impl Api {
    pub(in crate::operations) async fn add_parts(
        &self,
        name: &FunctionName,
        spec: &mut FunctionSpec,
    ) -> Result<(), ApiError> {
        let is_divisible = matches!(spec.runtime, RuntimeKind::Js | RuntimeKind::Process) && !spec.is_image();
        if is_divisible || spec.runtime == RuntimeKind::Static {
            self.fill_in_size(spec).await?;
        }
        reuse_parts(&*self.catalog(false).await?, name, spec);

        if is_divisible && spec.code_parts.is_empty() && spec.artifact.size <= PartIndex::MAX_BYTES {
            spec.code_parts = self.read_parts(name, "code", self.list_code_parts(name, spec.artifact)).await?;
        }
        if let Some(archive) = spec.assets.filter(|archive| archive.size > 0 && spec.asset_parts.is_empty()) {
            spec.asset_parts = self.read_parts(name, "site", self.deps.assets.list_parts(archive)).await?;
        }
        Ok(())
    }

    /// The limit of an artifact applies to all its parts together.
    async fn read_parts(
        &self,
        name: &FunctionName,
        noun: &str,
        list: impl Future<Output = Result<Vec<ArtifactRef>, ArtifactError>>,
    ) -> Result<Vec<ArtifactRef>, ApiError> {
        let parts = timeout(self.config.prepare_timeout, list).await.map_err(|_| self.took_too_long())??;
        let size = parts.iter().map(|part| part.size).fold(0, u64::saturating_add);
        if size > self.config.max_artifact {
            let [size, limit] = [size, self.config.max_artifact].map(ByteSize);
            let why = format!("{name}: its {noun} has {size}; the limit is {limit} ([tune.artifacts] max-artifact)");
            return Err(ApiError::new(Code::TooLarge, why));
        }
        Ok(parts)
    }

    async fn list_code_parts(&self, name: &FunctionName, code: ArtifactRef) -> Result<Vec<ArtifactRef>, ArtifactError> {
        // It may have been uploaded through another node.
        self.deps.artifacts.open(code).await?;
        let bytes = self.deps.artifacts.read_range(code, 0..code.size).await?;
        let index = PartIndex::parse(&bytes).map_err(|why| ArtifactError::Rejected(format!("{name}: {why}")))?;
        Ok(index.map(|index| index.parts).unwrap_or_default())
    }
}
