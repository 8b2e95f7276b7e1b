//! The owner of the folder. Only one cluster may write there, because the content of any other looks unused to it and
//! would be deleted. The file `cluster` has the owner's id.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{ArtifactError, Catalog};
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};
use tracing::{info, warn};

use super::content::S3Content;

pub(super) struct FolderOwner {
    catalog: watch::Receiver<Arc<Catalog>>,
    /// The cluster that the operator allows this one to replace as the owner.
    take_over: Option<String>,
    last_check: Mutex<Option<OwnerCheck>>,
}

struct OwnerCheck {
    owner: String,
    started: Instant,
}

impl FolderOwner {
    pub(super) fn new(catalog: watch::Receiver<Arc<Catalog>>, take_over: Option<String>) -> Self {
        Self { catalog, take_over, last_check: Mutex::default() }
    }

    /// Whether this cluster owned the folder less than `max_age` ago. Claims a folder without an owner.
    pub(super) async fn is_this_cluster(&self, service: &S3Content, max_age: Duration) -> Result<bool, ArtifactError> {
        let cluster = self.catalog.borrow().cluster.as_ref().map(|cluster| cluster.id.to_string());
        let cluster = cluster.ok_or_else(|| ArtifactError::Unavailable("the cluster is not formed yet".to_owned()))?;
        let called = Instant::now();
        if let Some(check) = &*self.last_check.lock()
            && called.duration_since(check.started) < max_age
        {
            return Ok(check.owner == cluster);
        }

        // Without the lock, so that uploads do not fail one after the other while the service is down.
        let owner = self.find_or_claim(service, &cluster).await?;
        let is_owner = owner == cluster;
        let previous = self.last_check.lock().replace(OwnerCheck { owner: owner.clone(), started: called });
        if !is_owner && previous.is_none_or(|check| check.owner != owner) {
            warn!(
                owner,
                "the folder in the S3 bucket belongs to another cluster, so uploads are refused: \
                 set another `folder` in [tune.objects.s3], or, once that cluster has stopped for good, \
                 take-over = {owner:?}"
            );
        }
        Ok(is_owner)
    }

    async fn find_or_claim(&self, service: &S3Content, cluster: &str) -> Result<String, ArtifactError> {
        match service.read_owner().await {
            Ok(Some(owner)) if owner != cluster && self.take_over.as_ref() == Some(&owner) => {
                service.write_owner(cluster).await?;
                info!(previous = owner, "folder in the S3 bucket taken over");
            }
            Ok(Some(owner)) => return Ok(owner),
            Ok(None) => {
                // Some services have no conditional writes.
                if service.create_owner(cluster).await.is_err() && service.read_owner().await?.is_none() {
                    service.write_owner(cluster).await?;
                }
            }
            // Without the permission to list, a missing file is reported as forbidden.
            Err(error @ ArtifactError::Rejected(_)) => {
                service.create_owner(cluster).await.map_err(|_| ArtifactError::Unavailable(error.to_string()))?;
            }
            Err(error) => return Err(error),
        }
        // Another cluster may have been faster.
        let owner = service.read_owner().await.map_err(|error| ArtifactError::Unavailable(error.to_string()))?;
        owner.ok_or_else(|| ArtifactError::Unavailable("the S3 service has not stored the folder's owner".to_owned()))
    }
}
