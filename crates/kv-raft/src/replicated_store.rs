//! [`KeyValueStore`] over one Raft group, from any node.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use onrush_kv::{
    Change, Consistency, Entry, Key, KeyPage, KeyRange, KeyValueStore, MAX_WRITES, Outcome, Proposal, Quota,
    StoreError, StoreUsage, Write, Written,
};
use onrush_proto::stores::{StoreOperation, StoreReply};
use onrush_types::{ACME_NAMESPACE, Code, Feature, Label, RequestId, StoreName, USAGE_STORE};

use crate::{
    GroupHost, StoreGroup,
    config::MAX_WRITE_BYTES,
    metrics,
    shared_additions::{Propose, SharedAdditions},
};

/// Space for the platform's own keys: enough for thousands of leases.
const PLATFORM_BYTES: u64 = 4 << 20;

/// Space for the usage of functions.
const USAGE_BYTES: u64 = 512 << 20;

/// The stores of one group.
pub struct ReplicatedStore {
    client: Arc<GroupClient>,
    /// Only for the keys of functions. Asynchronous calls batch their own writes.
    additions: Option<Arc<SharedAdditions<GroupClient>>>,
}

struct GroupClient {
    host: Arc<GroupHost>,
    group: StoreGroup,
    quota: Quota,
}

impl ReplicatedStore {
    /// The stores of this group. It is formed with the first request.
    pub fn new(host: Arc<GroupHost>, group: StoreGroup) -> Arc<Self> {
        let quota = host.config.quota();
        Self::with_quota(host, group, quota)
    }

    /// The same, with a quota of its own for the writes through this value.
    pub fn with_quota(host: Arc<GroupHost>, group: StoreGroup, quota: Quota) -> Arc<Self> {
        let max_waiting = host.config.queue;
        let client = Arc::new(GroupClient { host, group, quota });
        let additions =
            matches!(group, StoreGroup::Keys).then(|| SharedAdditions::new(Arc::clone(&client), max_waiting));
        Arc::new(Self { client, additions })
    }

    async fn read(&self, operation: StoreOperation, consistency: Consistency) -> Result<StoreReply, StoreError> {
        let reply = self.client.host.execute_anywhere(self.client.group.id(), operation, consistency).await;
        self.record_request("read", reply.as_ref().err());
        reply
    }

    fn record_request(&self, kind: &'static str, error: Option<&StoreError>) {
        metrics::record_request(StoreGroup::name(self.client.group.id()), kind, error);
    }
}

impl Propose for GroupClient {
    async fn propose(&self, store: &StoreName, writes: Vec<Write>) -> Result<Outcome, StoreError> {
        self.host.context.wait_until_converted(self.host.config.timeout).await?;
        if writes.iter().any(Write::is_check)
            && !self.host.context.catalog.borrow().level().supports(Feature::KeyChecks)
        {
            let level = Feature::KeyChecks.since();
            let why = format!("check, min and max need level {level}: finish the upgrade (`onrush cluster status`)");
            return Err(StoreError::new(Code::Unavailable, why));
        }
        let proposal = Proposal {
            request: RequestId::new(),
            at_ms: self.host.context.clock.now_ms(),
            stamp: None,
            store: store.clone(),
            writes,
            quota: quota_for(store, self.quota),
            disk_bytes: 0,
        };
        match self.host.execute_anywhere(self.group.id(), StoreOperation::Write(proposal), Consistency::Fresh).await? {
            StoreReply::Outcome(outcome) => Ok(outcome),
            StoreReply::Entries(..) | StoreReply::Stores(_) => Err(unexpected_reply()),
        }
    }
}

#[async_trait]
impl KeyValueStore for ReplicatedStore {
    async fn get(
        &self,
        store: &StoreName,
        keys: &[Key],
        consistency: Consistency,
    ) -> Result<Vec<Option<Entry>>, StoreError> {
        let operation = StoreOperation::Get { store: store.clone(), keys: keys.to_vec() };
        let StoreReply::Entries(found, _) = self.read(operation, consistency).await? else {
            return Err(unexpected_reply());
        };
        let found: BTreeMap<_, _> = found.into_iter().collect();
        Ok(keys.iter().map(|key| found.get(key).cloned()).collect())
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, consistency: Consistency) -> Result<KeyPage, StoreError> {
        let operation = StoreOperation::List { store: store.clone(), range: range.clone() };
        match self.read(operation, consistency).await? {
            StoreReply::Entries(entries, has_more) => Ok(KeyPage { entries, has_more }),
            StoreReply::Stores(_) | StoreReply::Outcome(_) => Err(unexpected_reply()),
        }
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        check_size(&writes)?;
        let outcome = match &self.additions {
            Some(additions) => additions.write(store, writes).await,
            None => self.client.propose(store, writes).await,
        };
        self.record_request("write", outcome.as_ref().err());
        match outcome? {
            // Not part of the outcome, which replicas of all builds store alike.
            Outcome::Refused { code: Code::TooLarge, message } => {
                Err(StoreError::new(Code::TooLarge, format!("{message} ({})", quota_settings(self.client.group))))
            }
            outcome => outcome.into_result(),
        }
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        let operation = StoreOperation::Stores { namespace: namespace.cloned() };
        match self.read(operation, Consistency::Fresh).await? {
            StoreReply::Stores(stores) => Ok(stores),
            StoreReply::Entries(..) | StoreReply::Outcome(_) => Err(unexpected_reply()),
        }
    }
}

/// No client can use the platform's namespace. It has only keys that expire, which must fit into a full group.
fn quota_for(store: &StoreName, configured: Quota) -> Quota {
    match (store.namespace.as_str(), store.name.as_str()) {
        (ACME_NAMESPACE, USAGE_STORE) => Quota::fixed(USAGE_BYTES, u64::MAX, 0),
        (ACME_NAMESPACE, _) => Quota::fixed(PLATFORM_BYTES, u64::MAX, 0),
        _ => configured,
    }
}

const fn quota_settings(group: StoreGroup) -> &'static str {
    match group {
        StoreGroup::Keys => "[tune.stores] namespace-bytes, total-bytes",
        StoreGroup::Objects => "[tune.objects] max-namespace; for names, [tune.stores] namespace-bytes, total-bytes",
        StoreGroup::Calls => "[tune.calls] total-bytes",
    }
}

fn unexpected_reply() -> StoreError {
    StoreError::new(Code::Internal, "unexpected response type from the store's node")
}

/// Refuses what would not fit into a log entry.
fn check_size(writes: &[Write]) -> Result<(), StoreError> {
    if writes.len() > MAX_WRITES {
        let message = format!("{} writes at once; at most {MAX_WRITES} are allowed", writes.len());
        return Err(StoreError::new(Code::TooLarge, message));
    }
    let size = |write: &Write| match &write.change {
        Change::Set { value, .. } | Change::SetReference { value, .. } => value.len(),
        Change::Add { .. } | Change::Delete | Change::Check { .. } => 0,
    };
    let bytes: usize = writes.iter().map(size).sum();
    if bytes > MAX_WRITE_BYTES {
        let message = format!("values of {bytes} bytes; at most {MAX_WRITE_BYTES} are allowed. Store them as objects");
        return Err(StoreError::new(Code::TooLarge, message));
    }
    Ok(())
}
