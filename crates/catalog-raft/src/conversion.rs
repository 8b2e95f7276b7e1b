//! A cluster below [`ClusterVersion::OLDEST`] is converted after a full stop (docs/internals/design/consensus.md).
//!
//! The leader raises the version as soon as all members run (`version_upgrade.rs`). Until then, changes wait, and a
//! node ends if it finds a member with an old build.

use std::{collections::BTreeSet, future::pending, sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_catalog::{Catalog, CatalogStore as _};
use onrush_proto::{
    internal::{HelloReply, HelloRequest, join_client::JoinClient},
    peers::dial,
};
use onrush_seams::Network;
use onrush_types::{ClusterVersion, ClusterView};
use tokio::time::{sleep, timeout};
use tonic::{Response, metadata::MetadataValue};

use crate::{Consensus, join_messages::write_cluster};

/// Metadata of a response to `Hello`: the version to which the node's build converts older clusters. Release 0.3.0
/// sends 1, and earlier ones nothing.
const CONVERTS_KEY: &str = "onrush-converts";

/// Time limit for a response to `Hello`. Gossip reveals the old members that are slower.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// A member runs a build that cannot share an old cluster with this one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name} runs an older onrush at level {level}, and this one needs at least {}: stop all nodes, then start them all \
     with this onrush. Or start this node with its old executable, and raise the level first: `onrush cluster upgrade \
     --finalize`",
    ClusterVersion::OLDEST
)]
pub struct OldMember {
    name: String,
    level: ClusterVersion,
}

pub(crate) fn mark_as_converting_build(response: &mut Response<HelloReply>) {
    response.metadata_mut().insert(CONVERTS_KEY, MetadataValue::from(u16::from(ClusterVersion::OLDEST.0)));
}

fn is_converting_build(response: &Response<HelloReply>) -> bool {
    let version = response.metadata().get(CONVERTS_KEY).and_then(|value| value.to_str().ok()?.parse().ok());
    version.is_some_and(|version| ClusterVersion(version) >= ClusterVersion::OLDEST)
}

/// If the stored catalog is not converted, asks its members and the seeds for their builds. A node does this before it
/// stores anything, so that its old executable can start again.
///
/// # Errors
/// [`OldMember`]: the process must exit.
pub async fn refuse_old_members(
    catalog: &Catalog,
    seeds: &[String],
    network: &Arc<dyn Network>,
) -> Result<(), OldMember> {
    let Some(cluster) = catalog.cluster.as_ref().filter(|_| !catalog.is_converted()) else { return Ok(()) };
    let addresses: BTreeSet<_> = catalog.nodes.values().map(|node| &node.peer).chain(seeds).collect();
    let responses = join_all(addresses.into_iter().map(|address| request_hello(network, address))).await;

    let is_old_member = |response: &Response<HelloReply>| {
        response.get_ref().cluster == write_cluster(cluster.id) && !is_converting_build(response)
    };
    match responses.into_iter().flatten().find(is_old_member) {
        Some(response) => Err(OldMember { name: response.into_inner().name, level: catalog.level() }),
        None => Ok(()),
    }
}

async fn request_hello(network: &Arc<dyn Network>, address: &str) -> Option<Response<HelloReply>> {
    let mut client = JoinClient::new(dial(network, address, None, HELLO_TIMEOUT).ok()?);
    timeout(HELLO_TIMEOUT, client.hello(HelloRequest::default())).await.ok()?.ok()
}

fn find_old_member(catalog: &Catalog, view: &ClusterView) -> Option<OldMember> {
    let mut members = view.alive().filter(|node| !catalog.is_converted() && catalog.nodes.contains_key(&node.id));
    let old = members.find(|node| node.levels.is_of_older_build())?;
    Some(OldMember { name: old.name.to_string(), level: catalog.level() })
}

impl Consensus {
    /// Returns when gossip shows an old member, which has started later than this node or did not respond in time.
    pub(crate) async fn wait_for_old_member(&self) -> OldMember {
        let mut view = self.view.clone();
        loop {
            let catalog = self.catalog.borrow().clone();
            if find_old_member(&catalog, &view.borrow_and_update()).is_none() {
                if view.changed().await.is_err() {
                    return pending().await;
                }
                continue;
            }

            // A node that joins the previous release passes through old versions while it replays the log.
            let fresh = self.fresh(HELLO_TIMEOUT).await;
            if let Some(old) = fresh.ok().and_then(|catalog| find_old_member(&catalog, &view.borrow())) {
                return old;
            }
            sleep(self.config.membership_interval).await;
        }
    }

    /// The conversion takes only seconds once all members run. After `limit`, the error says what it waits for.
    pub(crate) async fn wait_until_converted(&self, limit: Duration) -> Result<(), String> {
        let mut catalog = self.catalog.clone();
        if timeout(limit, catalog.wait_for(|catalog| catalog.is_converted())).await.is_ok() {
            return Ok(());
        }
        let catalog = self.catalog.borrow().clone();
        catalog.check_converted(&self.view.borrow())
    }
}

#[cfg(test)]
mod tests;
