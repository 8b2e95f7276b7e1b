//! How much a group may store.

/// The unit of a share of the disk is this part of it.
const SHARE_UNITS: u64 = 1_024;

/// The share of the disk that a group gets by default. There are three groups; a replica that is replaced by a snapshot
/// exists twice for a while, and the rest is for logs, code and objects.
const DEFAULT_SHARE: u32 = 128;

/// How much the proposer lets a namespace and a whole group store, in bytes. Part of the proposal, so that all replicas
/// decide alike whatever their settings are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// For the stores of one namespace.
    pub namespace_bytes: u64,
    /// For all stores of the group.
    pub total_bytes: u64,
    /// For the content that the values of one namespace name.
    pub content_bytes: u64,
    /// Raises `namespace_bytes` to this many 1024ths of the smallest voter's disk, once the group is on disk.
    pub namespace_share: u32,
    /// The same for `total_bytes`.
    pub total_share: u32,
}

impl Quota {
    /// Limits that do not depend on the disk.
    pub const fn fixed(namespace_bytes: u64, total_bytes: u64, content_bytes: u64) -> Self {
        Self { namespace_bytes, total_bytes, content_bytes, namespace_share: 0, total_share: 0 }
    }

    /// The quota for the settings `namespace-bytes` and `total-bytes`. By default a group gets an eighth of the disk
    /// and a namespace half of its group, and neither gets less than `minimum`.
    pub fn from_settings(namespace_bytes: Option<u64>, total_bytes: Option<u64>, minimum: Self) -> Self {
        let total = total_bytes.unwrap_or_else(|| minimum.total_bytes.max(namespace_bytes.unwrap_or_default()));
        let total_share = if total_bytes.is_some() { 0 } else { DEFAULT_SHARE };
        let default_namespace = total_bytes.map_or(0, |total| total / 2).max(minimum.namespace_bytes).min(total);
        Self {
            namespace_bytes: namespace_bytes.unwrap_or(default_namespace),
            total_bytes: total,
            content_bytes: minimum.content_bytes,
            namespace_share: if namespace_bytes.is_some() { 0 } else { total_share / 2 },
            total_share,
        }
    }

    /// The limits in a group with these [`disk_bytes`](crate::KeySpace::disk_bytes).
    #[must_use]
    pub fn on_disk(self, disk_bytes: u64) -> Self {
        let part = |share: u32| (disk_bytes / SHARE_UNITS).saturating_mul(share.into());
        let namespace_bytes = self.namespace_bytes.max(part(self.namespace_share));
        Self::fixed(namespace_bytes, self.total_bytes.max(part(self.total_share)), self.content_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn only_quotas_that_are_not_configured_follow_the_disk() {
        let minimum = Quota::fixed(64 * MIB, 256 * MIB, 0);
        for (namespace_mib, total_mib, disk_mib, expected_mib) in [
            (None, None, 0, (64, 256)),
            (None, None, 1_000, (64, 256)),
            (None, None, 80_000, (5_000, 10_000)),
            (Some(1), None, 80_000, (1, 10_000)),
            (Some(20_000), None, 80_000, (20_000, 20_000)),
            (None, Some(1_000), 80_000, (500, 1_000)),
            (None, Some(10), 80_000, (10, 10)),
            (Some(1), Some(2), 80_000, (1, 2)),
        ] {
            let to_bytes = |mib: Option<u64>| mib.map(|mib| mib * MIB);
            let quota = Quota::from_settings(to_bytes(namespace_mib), to_bytes(total_mib), minimum);
            let quota = quota.on_disk(disk_mib * MIB);
            assert_eq!((quota.namespace_bytes / MIB, quota.total_bytes / MIB), expected_mib);
        }
    }
}
