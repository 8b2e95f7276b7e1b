//! Static checks of the systemd unit and the Dockerfile, for what the scripts in `deploy/` cannot run: the boot of a
//! machine, and the stage `build`, which needs a registry.

use std::{
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The lines of a file, without comments and empty lines.
fn read_lines(file: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join(file)).expect("a file of the repository");
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

#[test]
fn the_service_starts_after_the_network_is_up_and_the_clock_is_set() {
    let unit = read_lines("deploy/onrush.service");
    // `After=` only orders units. Without `Wants=`, these targets may not be started at all.
    for key in ["Wants=", "After="] {
        let values = unit.iter().filter_map(|line| line.strip_prefix(key));
        let units: Vec<&str> = values.flat_map(str::split_whitespace).collect();
        assert!(units.contains(&"network-online.target") && units.contains(&"time-sync.target"), "{key}{units:?}");
    }
}
