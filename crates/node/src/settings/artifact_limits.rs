//! One setting limits the size of code. Those that depend on it follow it, unless they are set too.

use super::ComponentSettings;

/// Packages and layers are rarely compressed more than this.
const COMPRESSION_RATIO: u64 = 4;

impl ComponentSettings {
    /// The limit for an unpacked package or image.
    pub(crate) fn max_unpacked(&self) -> u64 {
        let own = self.process.unpacked_bytes;
        if own == onrush_process::Config::default().unpacked_bytes {
            // Released builds accept this much with any `max-artifact`.
            self.artifacts.max_artifact.0.saturating_mul(COMPRESSION_RATIO).max(250 << 20)
        } else {
            own
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_raises_all_limits() {
        for (text, gibibytes) in [
            ("", [1, 4]),
            ("artifacts.max-artifact = '2GiB'", [2, 8]),
            ("artifacts.max-artifact = '2GiB'\nprocess.unpacked-bytes = '5GiB'", [2, 5]),
        ] {
            let tune: ComponentSettings = toml::from_str(text).unwrap();
            assert_eq!([tune.artifacts.max_artifact.0 >> 30, tune.max_unpacked() >> 30], gibibytes, "{text}");
        }
    }
}
