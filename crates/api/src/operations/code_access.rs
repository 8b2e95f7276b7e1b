//! Who may deploy which code. Digests are not secret, so the code of another namespace needs a proof of possession: an
//! upload of all its bytes. Otherwise a caller could deploy that code in its own namespace, and read it there.
//!
//! Code that no namespace uses needs no proof, because a client may upload through one node and deploy through another.

use std::collections::HashSet;

use onrush_catalog::Catalog;
use onrush_types::{Code, Digest, FunctionName, FunctionSpec};

use crate::{Api, ApiError, Operation, access::caller_identity};

impl Api {
    /// Adds to specs the parts that their artifacts list, and refuses code and parts that the caller does not own.
    pub(super) async fn admit_code(&self, mut specs: Vec<(FunctionName, &mut FunctionSpec)>) -> Result<(), ApiError> {
        // An artifact is read only for its owner.
        self.allow_code(&specs.iter().map(|(_, spec)| &**spec).collect::<Vec<_>>()).await?;
        for (name, spec) in &mut specs {
            Box::pin(self.add_parts(name, spec)).await?;
        }
        self.allow_code(&specs.iter().map(|(_, spec)| &**spec).collect::<Vec<_>>()).await
    }

    /// Refuses code that only other namespaces use, unless the caller has uploaded it to this node.
    async fn allow_code(&self, specs: &[&FunctionSpec]) -> Result<(), ApiError> {
        let digests = specs.iter().flat_map(|spec| spec.artifacts()).map(|artifact| artifact.digest);
        let Some(digest) = self.find_foreign(digests.collect()).await?.into_iter().min() else { return Ok(()) };
        let node = &self.deps.node;
        let why = format!("artifact {digest} was not uploaded to node {node} with this token; upload it there first");
        Err(ApiError::new(Code::NotFound, why))
    }

    /// The digests for which the caller owes a proof of possession.
    pub(super) async fn find_foreign(&self, mut digests: HashSet<Digest>) -> Result<HashSet<Digest>, ApiError> {
        if self.may(None, Operation::TransferCode) {
            return Ok(HashSet::new());
        }
        let own = self.list_own_code(&*self.catalog(false).await?);
        let uploaded = self.upload_receipts.list(caller_identity().as_deref());
        digests.retain(|digest| !own.contains(digest) && !uploaded.contains(digest));
        if digests.is_empty() {
            return Ok(digests);
        }

        // A node that lags behind would take another namespace's new code for unused.
        let catalog = self.catalog(true).await?;
        let own = self.list_own_code(&catalog);
        let used = catalog.retained_versions().flat_map(|version| version.spec.artifacts()).map(|it| it.digest);
        Ok(used.filter(|digest| digests.contains(digest) && !own.contains(digest)).collect())
    }

    /// Whether an upload may end without its bytes if this node has them.
    pub(super) async fn may_skip_upload(&self, digest: Digest) -> Result<bool, ApiError> {
        Ok(self.may(None, Operation::TransferCode)
            || self.list_own_code(&*self.catalog(false).await?).contains(&digest))
    }

    /// The code of all namespaces in which the caller may deploy.
    fn list_own_code(&self, catalog: &Catalog) -> HashSet<Digest> {
        let versions = catalog.retained_versions();
        let own = versions.filter(|version| self.may(Some(&version.function.namespace), Operation::TransferCode));
        own.flat_map(|version| version.spec.artifacts()).map(|artifact| artifact.digest).collect()
    }
}

#[cfg(test)]
mod tests;
