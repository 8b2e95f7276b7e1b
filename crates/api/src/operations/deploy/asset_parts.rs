//! The parts of a large site. A client names only the archive that lists them. The node copies that list into the spec,
//! which makes them artifacts of the version.

use std::collections::HashSet;

use bytesize::ByteSize;
use onrush_catalog::Catalog;
use onrush_types::{ArtifactRef, Code, FunctionName, FunctionSpec, RuntimeKind};
use tokio::time::timeout;

use super::DeployRequest;
use crate::{Api, ApiError};

/// Takes the parts from a version of the function with the same archive, and says whether there is one.
pub(in crate::operations) fn reuse_asset_parts(
    catalog: &Catalog,
    name: &FunctionName,
    spec: &mut FunctionSpec,
) -> bool {
    let Some(function) = catalog.functions.get(name) else { return false };
    let Some(same) = function.versions.values().find(|version| version.spec.assets == spec.assets) else {
        return false;
    };
    spec.asset_parts.clone_from(&same.spec.asset_parts);
    true
}

impl Api {
    pub(in crate::operations) async fn add_asset_parts(
        &self,
        name: &FunctionName,
        spec: &mut FunctionSpec,
    ) -> Result<(), ApiError> {
        if spec.runtime == RuntimeKind::Static {
            self.fill_in_size(spec).await?;
        }
        spec.asset_parts.clear();
        let Some(archive) = spec.assets.filter(|archive| archive.size > 0) else { return Ok(()) };
        let catalog = self.catalog(false).await?;
        if reuse_asset_parts(&catalog, name, spec) {
            return Ok(());
        }

        let listed = timeout(self.config.prepare_timeout, self.parts.assets.list_parts(archive)).await;
        spec.asset_parts = listed.map_err(|_| self.took_too_long())??;
        let size = spec.asset_parts.iter().map(|part| part.size).fold(0, u64::saturating_add);
        if size > self.config.max_artifact {
            let why = format!(
                "{name}: its static files have {}; the limit is {} ([tune.artifacts] max-artifact)",
                ByteSize(size),
                ByteSize(self.config.max_artifact)
            );
            return Err(ApiError::new(Code::TooLarge, why));
        }
        Ok(())
    }

    /// The parts that the newest version does not have. Repair keeps the copies of the others, and to confirm them
    /// each holder would hash the whole site.
    pub(super) async fn list_new_asset_parts(&self, deploy: &DeployRequest) -> Result<Vec<ArtifactRef>, ApiError> {
        let catalog = self.catalog(false).await?;
        let live =
            catalog.functions.get(&deploy.name).map_or(&[][..], |function| &function.latest.spec.asset_parts[..]);
        let live: HashSet<_> = live.iter().collect();
        Ok(deploy.spec.asset_parts.iter().filter(|part| !live.contains(part)).copied().collect())
    }
}
