//! [`Issuer`]: orders the certificates that are due, while this node leads the catalog.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use onrush_catalog::{Catalog, CatalogStore, Command, NodeControl, Proposal};
use onrush_progress::Progress;
use onrush_seams::WallClock;
use onrush_trust::Vault;
use onrush_types::{RequestId, Revision, SecretName, SecretValue};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::{
    Config,
    authority::{AuthorityClient, OrderError},
    metrics,
    order::{RenewalAdvice, ask_for_renewal, complete_order, create_order},
    records::{AccountRecord, HostRecord, OrderFailure, Records, account_secret, host_secret},
    schedule::{advice_interval, forget_outdated_failure, is_due, next_failure},
    status::{HostPlan, routed_hosts},
};

/// How often the leader looks for orders that are due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Time limit of a try. An order that takes longer continues with the next one.
const ORDER_TIMEOUT: Duration = Duration::from_secs(60);

/// Time limit of a request to the authority outside of an order, and of a request to the cluster.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

const CONCURRENT_ORDERS: usize = 4;

/// What the issuer needs from the node.
pub struct IssuerDependencies {
    /// Has the routes and the records.
    pub store: Arc<dyn CatalogStore>,
    /// Says who leads, and waits for the other nodes.
    pub control: Arc<dyn NodeControl>,
    /// Encrypts the records.
    pub vault: Vault,
    /// The cluster's time.
    pub clock: Arc<dyn WallClock>,
}

/// Orders and renews certificates.
pub struct Issuer {
    config: Config,
    /// The fingerprint of `config`.
    settings: String,
    deps: IssuerDependencies,
    progress: Progress,
}

/// What the leader remembers between two checks.
#[derive(Default)]
struct IssuerState {
    /// The revision that `records` and `plan` are from.
    revision: Option<Revision>,
    records: Records,
    plan: HostPlan,
    /// By host: the authority's time for the renewal, and the expiry of the certificate that it is about.
    suggestions: HashMap<String, Suggestion>,
}

struct Suggestion {
    not_after_ms: u64,
    renew_ms: Option<u64>,
    /// Failed requests in a row.
    failures: u32,
    ask_again: Instant,
}

impl Issuer {
    /// An issuer that does nothing until it runs.
    pub fn new(config: Config, deps: IssuerDependencies) -> Self {
        Self { settings: config.fingerprint(), config, deps, progress: Progress::default() }
    }

    /// The progress of the checks. An order that the authority refuses counts as done: its host has the error.
    pub fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// Runs until `stop` is cancelled.
    pub async fn run(self, stop: CancellationToken) {
        let mut state = IssuerState::default();
        let checks = async {
            loop {
                sleep(CHECK_INTERVAL).await;
                self.progress.start();
                if self.is_leader() {
                    self.progress.allow(ORDER_TIMEOUT + REQUEST_TIMEOUT * 4);
                    self.check(&mut state).await;
                }
                self.progress.finish();
            }
        };
        stop.run_until_cancelled(checks).await;
    }

    fn is_leader(&self) -> bool {
        let status = self.deps.control.status();
        status.quorum && status.leader == Some(status.answered_by) && self.deps.store.watch().borrow().is_converted()
    }

    async fn check(&self, state: &mut IssuerState) {
        let local = self.deps.store.watch().borrow().clone();
        if !self.load(state, &local) {
            return self.progress.fail("the stored certificates cannot be decrypted");
        }
        self.ask_for_suggestion(state).await;
        self.remove_unused(state).await;
        if self.due_hosts(state).is_empty() {
            return;
        }

        // A new leader may not have applied what the previous one has committed.
        let Ok(fresh) = self.deps.store.fresh(REQUEST_TIMEOUT).await else { return };
        if !self.load(state, &fresh) {
            return;
        }
        let due = self.due_hosts(state);
        let account = state.records.account.as_ref().filter(|account| account.directory == self.config.directory);
        // The first order creates the account, and the others wait for it.
        let count = if account.is_some() { CONCURRENT_ORDERS } else { 1 };
        let orders: Vec<_> = due.into_iter().take(count).map(|record| self.renew(record, account)).collect();
        stream::iter(orders).buffer_unordered(CONCURRENT_ORDERS).collect::<()>().await;
    }

    /// Returns false if the records cannot be decrypted.
    fn load(&self, state: &mut IssuerState, catalog: &Catalog) -> bool {
        if state.revision == Some(catalog.revision) {
            return true;
        }
        let Some(mut records) = Records::read(catalog, &self.deps.vault) else { return false };
        for record in records.hosts.values_mut() {
            forget_outdated_failure(record, &self.settings);
        }
        let plan = HostPlan::new(&routed_hosts(catalog), &records, &self.config);
        if plan.over_limit.len() > state.plan.over_limit.len() {
            warn!(hosts = plan.over_limit.len(), "hosts get no certificate: there are too many");
        }

        state.suggestions.retain(|host, _| plan.wanted.contains(host));
        state.revision = Some(catalog.revision);
        state.records = records;
        state.plan = plan;
        true
    }

    /// The records of the hosts that need an order now. Renewals go first.
    fn due_hosts(&self, state: &IssuerState) -> Vec<HostRecord> {
        let now_ms = self.deps.clock.now_ms();
        let new = |host: &String| HostRecord { host: host.clone(), ..HostRecord::default() };
        let records =
            state.plan.wanted.iter().map(|host| state.records.hosts.get(host).cloned().unwrap_or_else(|| new(host)));
        let is_due = |record: &HostRecord| {
            let suggested_ms = state.suggestion_for(record).and_then(|suggestion| suggestion.renew_ms);
            is_due(record, &self.config.directory, suggested_ms, now_ms)
        };
        let mut due: Vec<_> = records.filter(is_due).collect();
        due.sort_by_key(|record| record.issued.as_ref().map_or(u64::MAX, |issued| issued.not_after_ms));
        due
    }

    /// Asks about one certificate per check.
    async fn ask_for_suggestion(&self, state: &mut IssuerState) {
        let is_stale = |record: &&HostRecord| {
            state.suggestion_for(record).is_none_or(|suggestion| suggestion.ask_again <= Instant::now())
        };
        let records = state.plan.wanted.iter().filter_map(|host| state.records.hosts.get(host)).filter(is_stale);
        let stale = records.filter_map(|record| Some((record, record.issued.as_ref()?))).next();
        let Some(((record, issued), account)) = stale.zip(state.records.account.as_ref()) else { return };

        let ask = async {
            let account = AuthorityClient::new(&self.config).ok()?.open_account(account).await.ok()?;
            Some(ask_for_renewal(&account, issued).await)
        };
        let advice = timeout(REQUEST_TIMEOUT, ask).await.ok().flatten().unwrap_or(RenewalAdvice::Unavailable);

        let (renew_ms, failures) = match (advice, state.suggestion_for(record)) {
            (RenewalAdvice::At { renew_ms, .. }, _) => (Some(renew_ms), 0),
            (RenewalAdvice::Unsupported, _) => (None, 0),
            (RenewalAdvice::Unavailable, Some(previous)) => (previous.renew_ms, previous.failures + 1),
            (RenewalAdvice::Unavailable, None) => (None, 1),
        };
        let ask_again = Instant::now() + advice_interval(advice, failures);
        let suggestion = Suggestion { not_after_ms: issued.not_after_ms, renew_ms, failures, ask_again };
        state.suggestions.insert(record.host.clone(), suggestion);
    }

    /// The certificate of a host without routes stays until it expires or another host needs its record, so that a
    /// route that returns needs no order.
    async fn remove_unused(&self, state: &IssuerState) {
        let now_ms = self.deps.clock.now_ms();
        let is_valid = |record: &HostRecord| record.issued.as_ref().is_some_and(|issued| issued.not_after_ms > now_ms);
        let unused = |record: &&HostRecord| !state.plan.wanted.contains(&record.host) && !is_valid(record);
        let expired = state.records.hosts.values().filter(unused).map(|record| &record.host);
        let removed: Vec<_> = state.plan.evicted.iter().chain(expired).take(CONCURRENT_ORDERS).collect();
        for host in removed {
            // Tried again with the next check.
            self.commit(Command::RemoveSecret { name: host_secret(host) }).await.ok();
        }
    }

    /// Tries once to get a certificate, and records the outcome.
    async fn renew(&self, mut record: HostRecord, account: Option<&AccountRecord>) {
        let mut retry_after = Duration::ZERO;
        let outcome = async {
            let client = AuthorityClient::new(&self.config)?;
            let outcome = timeout(ORDER_TIMEOUT, self.order(&client, &mut record, account)).await;
            retry_after = client.retry_after();
            outcome.unwrap_or_else(|_| Err(OrderError::Unreachable("the authority did not finish in time".to_owned())))
        };
        let outcome = outcome.await;

        let host = record.host.clone();
        let why = match outcome {
            Ok(()) => return info!(host, "certificate issued"),
            Err(OrderError::Interrupted(why)) => {
                debug!(host, why, "order of a certificate interrupted");
                return self.progress.fail(why);
            }
            Err(OrderError::Unreachable(why)) => why,
            Err(OrderError::UnknownAccount) => {
                // If this fails, the next order gets the same refusal.
                self.commit(Command::RemoveSecret { name: account_secret() }).await.ok();
                record.order = None;
                "the authority has lost or deactivated the account; the next order creates a new one".to_owned()
            }
            Err(OrderError::Refused(why)) => {
                record.order = None;
                why
            }
        };
        let failure = next_failure(&record, &self.config, &why, retry_after, self.deps.clock.now_ms());
        warn!(host, why = failure.why, failures = failure.count, "order of a certificate failed");
        metrics::count_failure();
        record.failure = Some(OrderFailure { settings: Some(self.settings.clone()), ..failure });
        if self.save_host(&record).await.is_err() {
            self.progress.fail("the outcome of an order cannot be stored");
            // Without a record, nothing else keeps this node from asking the authority every second.
            sleep(self.config.backoff).await;
        }
    }

    async fn order(
        &self,
        client: &AuthorityClient,
        record: &mut HostRecord,
        account: Option<&AccountRecord>,
    ) -> Result<(), OrderError> {
        let account = match account {
            Some(account) => client.open_account(account).await?,
            None => {
                let created = client.create_account(&self.config).await?;
                let revision = self.save(account_secret(), &created).await?;
                // Gateways need the thumbprint before the first challenge.
                self.deps.control.laggards(revision, REQUEST_TIMEOUT).await;
                // An order belongs to its account.
                record.order = None;
                client.open_account(&created).await?
            }
        };

        let pending = match record.order.clone() {
            Some(pending) => pending,
            None => {
                let pending = create_order(&account, &record.host, record.issued.as_ref()).await?;
                metrics::count_order();
                record.order = Some(pending.clone());
                self.save_host(record).await?;
                pending
            }
        };

        let mut issued = complete_order(&account, &record.host, &pending, &self.config.directory).await?;
        issued.obtained_ms = Some(self.deps.clock.now_ms());
        let renewed = HostRecord { host: record.host.clone(), issued: Some(issued), order: None, failure: None };
        self.save_host(&renewed).await.map(drop)
    }

    async fn save_host(&self, record: &HostRecord) -> Result<Revision, OrderError> {
        self.save(host_secret(&record.host), record).await
    }

    async fn save(&self, name: SecretName, record: &(impl Serialize + Sync)) -> Result<Revision, OrderError> {
        let unfit = |why: String| OrderError::Refused(format!("cannot store the certificate: {why}"));
        let json = serde_json::to_string(record).map_err(|error| unfit(error.to_string()))?;
        let value = SecretValue::new(&json).map_err(unfit)?;
        let key = self.deps.store.watch().borrow().keys.current;
        let value =
            self.deps.vault.seal(&name, &value, key).map_err(|error| OrderError::Interrupted(error.to_string()))?;
        self.commit(Command::SetSecret { name, value }).await
    }

    async fn commit(&self, command: Command) -> Result<Revision, OrderError> {
        // A former leader would overwrite what its successor has recorded.
        if !self.is_leader() {
            return Err(OrderError::Interrupted("this node no longer leads".to_owned()));
        }
        let proposal = Proposal { request: RequestId::new(), at_ms: self.deps.clock.now_ms(), command };
        let committed = self.deps.store.commit(proposal, REQUEST_TIMEOUT).await;
        let committed = committed.map_err(|error| OrderError::Interrupted(error.to_string()))?;
        let refused = |refusal| OrderError::Unreachable(format!("the catalog refuses the record: {refusal}"));
        committed.accepted().map(|(revision, _)| revision).map_err(refused)
    }
}

impl IssuerState {
    /// The suggestion for the record's current certificate.
    fn suggestion_for(&self, record: &HostRecord) -> Option<&Suggestion> {
        let not_after_ms = record.issued.as_ref()?.not_after_ms;
        self.suggestions.get(&record.host).filter(|suggestion| suggestion.not_after_ms == not_after_ms)
    }
}
