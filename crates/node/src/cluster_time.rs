//! Starts and keeps this node's time of the cluster. The file `time` holds its latest value for the next process.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use onrush_catalog::{Catalog, CatalogStore};
use onrush_catalog_raft::{DataDir, NodeIdentity};
use onrush_clock::{ClockSync, ClusterClock, HelloTimeSource, StoredTime, TimeMark, record_rewinds};
use onrush_seams::{Network, SystemClock};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::{
    name_cache::NameCache,
    node_base::NodeBase,
    supervisor::{Stage, Supervisor},
};

pub(crate) const MARK_FILE: &str = "time";
const MARK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a process may have run after its last mark, if it was killed.
const MARK_LAG_MS: u64 = 750;

/// The clock of all components. It shows the system's time until [`synchronize_clock`].
pub(crate) fn open_clock(dir: &DataDir) -> Arc<ClusterClock> {
    let mut mark = read_mark(&dir.path().join(MARK_FILE));
    if let Some(StoredTime { seen, .. }) = &mut mark {
        seen.latest_ms = seen.latest_ms.saturating_add(MARK_LAG_MS);
    }
    ClusterClock::new(Arc::new(SystemClock), mark)
}

/// Takes the time from the members in `catalog`, and keeps doing so in the background.
pub(crate) async fn synchronize_clock(
    base: &NodeBase,
    identity: &NodeIdentity,
    catalog: watch::Receiver<Arc<Catalog>>,
    supervisor: &mut Supervisor,
) {
    let network: Arc<dyn Network> = match &base.trust {
        Some(trust) => NameCache::new(trust.for_time_requests()),
        None => Arc::clone(&base.network),
    };
    let source = HelloTimeSource::new(identity.cluster, network, base.settings.seeds.clone());
    let config = base.settings.tune.clock.clone();
    let sync = ClockSync::new(config, Arc::clone(&base.cluster_clock), catalog, identity.node, source);
    sync.synchronize().await;

    let stop = supervisor.stop_of(Stage::Membership);
    supervisor.spawn(Stage::Membership, "cluster time", async move {
        stop.run_until_cancelled(sync.run()).await;
        Ok(())
    });
}

/// Starts the tasks that keep expired credentials expired when the time goes back, while the node runs or not.
pub(crate) fn start_time_records(base: &NodeBase, catalog: Arc<dyn CatalogStore>, supervisor: &mut Supervisor) {
    let rewinds = record_rewinds(Arc::clone(&base.cluster_clock), catalog);
    let stop = supervisor.stop_of(Stage::Work);
    supervisor.spawn(Stage::Work, "steps of the time", async move {
        stop.run_until_cancelled(rewinds).await;
        Ok(())
    });

    let file = base.dir.path().join(MARK_FILE);
    let marks = write_marks(Arc::clone(&base.cluster_clock), file, supervisor.stop_of(Stage::Work));
    supervisor.spawn(Stage::Work, "latest time", marks);
}

async fn write_marks(clock: Arc<ClusterClock>, file: PathBuf, stop: CancellationToken) -> anyhow::Result<()> {
    loop {
        let is_last = stop.run_until_cancelled(sleep(MARK_INTERVAL)).await.is_none();
        let mark = clock.mark();
        let file = file.clone();
        if let Err(error) = spawn_blocking(move || write_mark(&file, mark)).await? {
            debug!(%error, "latest time not stored");
        }
        if is_last {
            return Ok(());
        }
    }
}

/// Overwrites the file in place and does not sync it, so an idle node causes almost no disk writes. After a power cut
/// the mark may be older or missing.
fn write_mark(file: &Path, StoredTime { seen, agreed }: StoredTime) -> io::Result<()> {
    let text = [seen, agreed].map(|mark| format!("{:020} {:020}\n", mark.era, mark.latest_ms)).concat();
    OpenOptions::new().write(true).create(true).truncate(false).open(file)?.write_all_at(text.as_bytes(), 0)
}

fn read_mark(file: &Path) -> Option<StoredTime> {
    let text = fs::read_to_string(file).ok()?;
    let parse = |line: &str| {
        let (era, latest_ms) = line.split_once(' ')?;
        Some(TimeMark { era: era.parse().ok()?, latest_ms: latest_ms.parse().ok()? })
    };
    let (seen, agreed) = text.strip_suffix('\n')?.split_once('\n')?;
    Some(StoredTime { seen: parse(seen)?, agreed: parse(agreed)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_reads_back_and_a_missing_or_damaged_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(MARK_FILE);
        assert_eq!(read_mark(&file), None);
        for seen in [TimeMark { era: 12, latest_ms: u64::MAX }, TimeMark { era: 13, latest_ms: 5 }] {
            let mark = StoredTime { seen, agreed: TimeMark { era: 12, latest_ms: 4 } };
            write_mark(&file, mark).unwrap();
            assert_eq!(read_mark(&file), Some(mark));
        }
        fs::write(&file, [0; 84]).unwrap();
        assert_eq!(read_mark(&file), None);
    }
}
