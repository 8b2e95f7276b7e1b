//! Restores a backup of the catalog, the keys and the calls as a new cluster of one node, with the steps of
//! `onrush backup` and `onrush restore`. The clients' history goes on, so the new cluster must answer as the old one.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::TryStreamExt as _;
use onrush_async_calls::{calls_store, hold_calls};
use onrush_catalog::{Catalog, CatalogStore as _};
use onrush_catalog_raft::DataDir;
use onrush_kv::{KeyRange, KeySpace};
use onrush_kv_raft::{StoppedGroup, StoreGroup};
use onrush_workflows::{ACCOUNTING, hold_runs};
use parking_lot::Mutex;

use super::{MachineState, OperatorRun, membership::MembershipChecker};
use crate::{
    invariants::InvariantChecker, running_node::RunningNode, simulated_cluster::SimulatedMachine,
    simulated_stores::simulated_disk, store_clients::KEYS,
};

const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the restored cluster is watched before its calls are released.
const HOLD_TIME: Duration = Duration::from_millis(1_500);
/// The revisions of the new cluster start this far above those of the backup.
const REVISION_GAP: u64 = 1 << 32;

struct Backup {
    catalog: Arc<Catalog>,
    keys: Vec<Bytes>,
    calls: Vec<Bytes>,
}

async fn take_backup(node: &RunningNode) -> Option<Backup> {
    let encode = async |group| node.stores.backup(group, &node.snapshots).await.ok()?.try_collect().await.ok();
    let catalog = node.consensus.fresh(READ_TIMEOUT).await.ok()?;
    Some(Backup { catalog, calls: encode(StoreGroup::Calls).await?, keys: encode(StoreGroup::Keys).await? })
}

fn decode_group(parts: &[Bytes]) -> anyhow::Result<KeySpace> {
    let mut group = StoppedGroup::default();
    parts.iter().try_for_each(|part| group.add_part(part))?;
    Ok(group.state)
}

/// Writes the first node of the new cluster to an unused machine.
fn install_backup(machine: &SimulatedMachine, backup: &Backup, calls: &KeySpace) -> anyhow::Result<()> {
    let mut catalog = Catalog::clone(&backup.catalog);
    let store = calls_store();
    let mut held = StoppedGroup::in_memory(calls.clone());
    held.write(&store, hold_calls(calls.reader(), &store, &catalog).0.chain(hold_runs(calls.reader()).0))?;
    held.charge(ACCOUNTING)?;

    let disk = simulated_disk(&machine.disk, machine.write_latency());
    for (group, mut state) in [(StoreGroup::Keys, decode_group(&backup.keys)?), (StoreGroup::Calls, held.state)] {
        state.revision += REVISION_GAP;
        disk.install_group(catalog.last_node.next(), group, state, &mut catalog)?;
    }
    Ok(DataDir::open(&machine.dir)?.restore_in_memory(&machine.disk.catalog, catalog, machine.name.parse()?)?)
}

impl OperatorRun {
    pub(super) fn restore(&mut self) -> anyhow::Result<()> {
        self.wait_for_end_of_accident()?;
        self.correct_clocks();
        if !self.cluster.time_ledger().is_time_right {
            self.start_stopped_nodes()?;
            self.wait_for("the true time", |run| run.cluster.time_ledger().is_time_right)?;
        }
        self.cluster.pace.set_suspended(true);
        let backup = self.take_complete_backup()?;
        self.destroy_cluster()?;

        let calls = decode_group(&backup.calls)?;
        self.forget_attempts_after(&calls);
        install_backup(&self.cluster.machines[0], &backup, &calls)?;
        self.install(0, &[0]);
        self.check_held()?;

        self.repeat_until_done("the release of held calls", |node| async move {
            node.workflows.release_held(u64::MAX).await.is_ok()
        })?;
        self.cluster.pace.set_suspended(false);
        self.cluster.count_event("restores");
        self.probe_any_node()
    }

    /// A backup may lack what was acknowledged after its start. So it is repeated until there was nothing.
    fn take_complete_backup(&mut self) -> anyhow::Result<Backup> {
        let latest = Arc::new(Mutex::new(None));
        loop {
            let acknowledged = self.count_acknowledged();
            let result = Arc::clone(&latest);
            self.repeat_until_done("a backup", |node| async move {
                let backup = take_backup(&node).await;
                *result.lock() = backup;
                result.lock().is_some()
            })?;
            if self.count_acknowledged() == acknowledged {
                return latest.lock().take().context("there is no backup");
            }
        }
    }

    fn count_acknowledged(&self) -> usize {
        let expiring = self.cluster.expiry_ledger().write_count();
        let operations = self.cluster.history().success_count(0..KEYS.end);
        operations
            + expiring
            + self.cluster.call_ledger().accepted_calls().len()
            + self.cluster.run_ledger().started_runs().len()
    }

    fn destroy_cluster(&mut self) -> anyhow::Result<()> {
        for machine in self.members().into_iter().chain(self.machines_in(&[MachineState::Removed])) {
            self.destroy(machine)?;
        }
        // Attempts that ran during the backup are lost with their nodes.
        self.accidents.record(self.now());
        self.invariants = InvariantChecker::default();
        self.membership = MembershipChecker::default();
        self.cluster.time_ledger().forget_credentials();
        self.cluster.expiry_ledger().record_leader_change(self.now());
        Ok(())
    }

    /// The old cluster went on after the backup, and the new one does not know what it did.
    fn forget_attempts_after(&self, calls: &KeySpace) {
        let range = KeyRange { prefix: "c/".to_owned(), after: None, limit: 0 };
        for (key, _) in calls.reader().list(&calls_store(), &range, 0).entries {
            if let Some(id) = key.as_str().strip_prefix("c/").and_then(|id| id.parse().ok()) {
                self.cluster.call_ledger().forget_attempts(id);
            }
        }
        self.cluster.run_ledger().record_restore();
    }

    fn check_held(&mut self) -> anyhow::Result<()> {
        let count_executions = |run: &Self| run.cluster.coverage().get("asynchronous attempts");
        let before = count_executions(self);
        self.wait_until_ready(&[0])?;
        self.advance(HOLD_TIME)?;
        ensure!(count_executions(self) == before, "a restored cluster ran calls before they were released");
        Ok(())
    }
}
