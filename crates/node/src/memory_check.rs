//! Reports at the start if the stores may grow beyond this node's memory. A replica keeps its whole group in memory,
//! and a node that has accepted more than it can hold cannot start again.

use onrush_system::MemoryLimit;
use tracing::warn;

use crate::{Settings, settings::ComponentSettings};

/// The memory of a group as a multiple of its quota: small entries with their indexes, and a snapshot of them.
/// Large values need less, and tiny ones that expire more.
const MEMORY_FACTOR: u64 = 4;

const MIB: u64 = 1 << 20;

/// Logs a warning if the quotas cannot fit. Only nodes with the role `control` hold replicas.
pub(crate) fn warn_of_quotas_beyond_memory(settings: &Settings) {
    let Some(memory_bytes) = MemoryLimit::new().bytes().filter(|_| settings.roles.control) else { return };
    let quota_bytes = total_quota_bytes(&settings.tune);
    let needed_bytes = quota_bytes.saturating_mul(MEMORY_FACTOR);
    if needed_bytes > memory_bytes {
        warn!(
            quota_mib = quota_bytes / MIB,
            needed_mib = needed_bytes / MIB,
            memory_mib = memory_bytes / MIB,
            "quotas of the stores do not fit into this node's memory; lower total-bytes in [tune.stores] and \
             [tune.calls], or add memory"
        );
    }
}

/// The quotas of the three groups: keys, names of objects, and asynchronous calls.
fn total_quota_bytes(tune: &ComponentSettings) -> u64 {
    tune.stores.quota().total_bytes.saturating_mul(2).saturating_add(tune.calls.quota().total_bytes)
}
