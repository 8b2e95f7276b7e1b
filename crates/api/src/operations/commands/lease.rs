//! A lease on a function's commands: a key that expires unless its holder renews it.
//!
//! It expires only after its command has ended. The holder stops the command [`RENEWAL_DEADLINE`] after its last
//! renewal. If the holder is lost before that, the worker does so after as long again, and kills it 2 s later.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use onrush_kv::{Change, Condition, Consistency, Key, KeyValueStore, StoreError, Write};
use onrush_seams::WallClock;
use onrush_types::{ACME_NAMESPACE, Code, FunctionName, RequestId, StoreName, to_millis};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{Api, ApiError, audit, parse};

const LEASE_TIME: Duration = Duration::from_secs(30);

const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

const RENEWAL_DEADLINE: Duration = Duration::from_secs(12);

/// How long a command waits for the end of another one.
const MAX_WAIT: Duration = Duration::from_mins(15);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The first polls are not reported, because the last command's lease may just be on its way out.
const REPORT_AFTER: Duration = Duration::from_secs(1);

/// Dropping it lets the next command start.
pub(crate) struct CommandLease {
    /// Cancelled when the command must stop.
    pub(super) lost: CancellationToken,
    abandoned: CancellationToken,
    _release: DropGuard,
}

impl CommandLease {
    /// For a command whose end is not known.
    pub(super) fn keep_until_expiry(&self) {
        self.abandoned.cancel();
    }
}

/// The key of a lease, with the value of one holder.
struct LeaseKey {
    keys: Arc<dyn KeyValueStore>,
    clock: Arc<dyn WallClock>,
    store: StoreName,
    key: Key,
    /// An id, a space, and a description for those who wait.
    value: Bytes,
}

enum Claim {
    Held,
    /// By a holder with this description.
    Taken(String),
}

impl Api {
    /// Waits until no other command of the function runs. `kind` names this one for others.
    pub(in crate::operations) async fn acquire_lease(
        &self,
        function: &FunctionName,
        kind: &str,
        report: impl Fn(String) + Send,
    ) -> Result<CommandLease, ApiError> {
        let author = audit::principal().map(|principal| format!(" of {principal}")).unwrap_or_default();
        let lease = LeaseKey {
            keys: Arc::clone(&self.deps.state.keys),
            clock: Arc::clone(&self.deps.clock),
            // No client can use this namespace, and no quota of a client applies to it.
            store: StoreName::new(parse::namespace(ACME_NAMESPACE)?, parse::field("store", "commands")?),
            key: parse::field("key", &function.to_string())?,
            value: format!("{} {kind}{author} through node {}", RequestId::new(), self.deps.node).into(),
        };

        let started = Instant::now();
        let mut is_reported = false;
        loop {
            let claimed_at = Instant::now();
            let Claim::Taken(holder) = lease.claim().await? else { return Ok(lease.hold(claimed_at)) };
            if started.elapsed() > MAX_WAIT {
                let why = format!("another command of {function} is still running: {holder}. Try again after its end");
                return Err(ApiError::new(Code::Conflict, why));
            }
            if !is_reported && started.elapsed() >= REPORT_AFTER {
                report(format!("waiting for another command of {function}: {holder}"));
                is_reported = true;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl LeaseKey {
    /// Takes or renews the lease. It reads first, because an earlier write may have had an unknown outcome.
    async fn claim(&self) -> Result<Claim, StoreError> {
        let condition = match self.read().await? {
            Ok(condition) => condition,
            Err(holder) => return Ok(Claim::Taken(holder)),
        };
        let expires_ms = Some(self.clock.now_ms().saturating_add(to_millis(LEASE_TIME)));
        match self.write(condition, Change::Set { value: self.value.clone(), expires_ms }).await {
            Ok(()) => Ok(Claim::Held),
            Err(StoreError::Conflict(_)) => Ok(Claim::Taken("it has just started".to_owned())),
            Err(error) => Err(error),
        }
    }

    /// The condition under which this holder may change the key, or else the description of another holder.
    async fn read(&self) -> Result<Result<Condition, String>, StoreError> {
        let mut entries = self.keys.get(&self.store, std::slice::from_ref(&self.key), Consistency::Fresh).await?;
        Ok(match entries.pop().flatten() {
            None => Ok(Condition::Absent),
            Some(entry) if entry.value == self.value => Ok(Condition::Revision(entry.revision)),
            Some(entry) => Err(String::from_utf8_lossy(&entry.value).split_once(' ').unwrap_or_default().1.to_owned()),
        })
    }

    async fn write(&self, condition: Condition, change: Change) -> Result<(), StoreError> {
        self.keys.write(&self.store, vec![Write { key: self.key.clone(), condition, change }]).await.map(drop)
    }

    fn hold(self, claimed_at: Instant) -> CommandLease {
        let [lost, abandoned, released] = [(); 3].map(|()| CancellationToken::new());
        let lease =
            CommandLease { lost: lost.clone(), abandoned: abandoned.clone(), _release: released.clone().drop_guard() };
        tokio::spawn(async move {
            self.renew(claimed_at, &released).await;
            lost.cancel();
            released.cancelled().await;
            if !abandoned.is_cancelled()
                && let Ok(Ok(condition @ Condition::Revision(_))) = self.read().await
            {
                // After a failure, it expires.
                self.write(condition, Change::Delete).await.ok();
            }
        });
        lease
    }

    /// Returns when the lease is released or lost. A release does not interrupt a write, which could outlast it.
    async fn renew(&self, mut renewed_at: Instant, released: &CancellationToken) {
        while released.run_until_cancelled(sleep(RENEWAL_INTERVAL)).await.is_some() {
            let now = Instant::now();
            let deadline = renewed_at + RENEWAL_DEADLINE;
            if now >= deadline {
                return;
            }
            match timeout_at(deadline, self.claim()).await {
                Ok(Ok(Claim::Held)) => renewed_at = now,
                Ok(Ok(Claim::Taken(_)) | Err(_)) => {}
                Err(_) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::testing::{Bench, bench};

    /// None if it would have to wait.
    async fn try_acquire(bench: &Bench, name: &str) -> Option<CommandLease> {
        let function = parse::function_name("shop", name).unwrap();
        timeout(REPORT_AFTER, bench.api.acquire_lease(&function, "a test", drop)).await.ok().map(Result::unwrap)
    }

    #[tokio::test(start_paused = true)]
    async fn a_function_has_one_holder_and_others_give_up_in_the_end() {
        let bench = bench();
        let first = try_acquire(&bench, "web").await.unwrap();
        assert!(try_acquire(&bench, "other").await.is_some());
        let function = parse::function_name("shop", "web").unwrap();
        let refusal = bench.api.acquire_lease(&function, "a waiter", drop).await.err().unwrap();
        assert!(refusal.message.contains("a test through node node-1"), "{refusal}");
        assert!(!first.lost.is_cancelled());

        drop(first);
        assert!(try_acquire(&bench, "web").await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_lease_of_a_lost_command_is_free_once_it_expires() {
        let bench = bench();
        try_acquire(&bench, "web").await.unwrap().keep_until_expiry();
        assert!(try_acquire(&bench, "web").await.is_none());
        bench.keys.set_time(bench.api.now_ms() + to_millis(LEASE_TIME));
        assert!(try_acquire(&bench, "web").await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_outlasts_an_election_but_not_the_loss_of_the_quorum() {
        let bench = bench();
        let lease = try_acquire(&bench, "web").await.unwrap();
        bench.keys.set_down(true);
        sleep(RENEWAL_DEADLINE / 2).await;
        bench.keys.set_down(false);
        assert!(timeout(LEASE_TIME, lease.lost.cancelled()).await.is_err());

        bench.keys.set_down(true);
        assert!(timeout(RENEWAL_DEADLINE + POLL_INTERVAL, lease.lost.cancelled()).await.is_ok());
    }
}
