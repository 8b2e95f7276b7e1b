//! One setting limits the size of code. Those that depend on it follow it, unless they are set too.

use super::ComponentSettings;

/// Packages and layers are rarely compressed more than this.
const COMPRESSION_RATIO: u64 = 4;

impl ComponentSettings {
    /// `max-artifact`, from `[tune.artifacts]` or `[tune.api]`. If both are set, the lower one.
    pub(crate) fn max_artifact(&self) -> u64 {
        let default = onrush_blobs::Config::default().max_artifact.0;
        let limits = [self.artifacts.max_artifact.0, self.api.max_artifact].into_iter();
        limits.filter(|limit| *limit != default).min().unwrap_or(default)
    }

    /// The limit for an unpacked package or image.
    pub(crate) fn max_unpacked(&self) -> u64 {
        let own = self.process.unpacked_bytes;
        if own == onrush_process::Config::default().unpacked_bytes {
            // Released builds accept this much with any `max-artifact`.
            self.max_artifact().saturating_mul(COMPRESSION_RATIO).max(250 << 20)
        } else {
            own
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_key_raises_all_limits() {
        for (text, gibibytes) in [
            ("", [1, 4]),
            ("artifacts.max-artifact = '2GiB'", [2, 8]),
            ("api.max-artifact = '2GiB'", [2, 8]),
            ("api.max-artifact = '3GiB'\nartifacts.max-artifact = '2GiB'\nprocess.unpacked-bytes = '5GiB'", [2, 5]),
        ] {
            let tune: ComponentSettings = toml::from_str(text).unwrap();
            assert_eq!([tune.max_artifact() >> 30, tune.max_unpacked() >> 30], gibibytes, "{text}");
        }
    }
}
