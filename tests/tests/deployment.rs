//! Static checks of the systemd unit and the Dockerfile, for what the scripts in `tests/checks/` cannot run: the boot
//! of a machine, and the stage `build`, which needs a registry.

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

#[test]
fn the_dockerfile_has_no_syntax_that_needs_buildkit() {
    for line in read_lines("deploy/Dockerfile") {
        for syntax in ["--mount=", "--network=", "--security=", "--link", "--chmod=", "--parents", "--exclude=", "<<"] {
            assert!(!line.contains(syntax), "the classic builder does not know {syntax}: {line}");
        }
    }
}

/// The classic builder also runs the stages that its target does not need.
#[test]
fn every_stage_copies_from_the_repository_or_from_an_earlier_stage() {
    let dockerfile = read_lines("deploy/Dockerfile");
    let mut stages: Vec<&str> = Vec::new();
    for line in &dockerfile {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["FROM", .., "AS", stage] => stages.push(*stage),
            ["COPY", arguments @ .., _destination] => {
                if let Some(stage) = arguments.iter().find_map(|word| word.strip_prefix("--from=")) {
                    assert!(stages.contains(&stage), "{line}");
                    continue;
                }
                for source in arguments.iter().filter(|word| !word.starts_with("--")) {
                    assert!(root().join(source).try_exists().unwrap(), "{line}");
                }
            }
            _ => {}
        }
    }
    assert_eq!(stages.last(), Some(&"runtime"), "the last stage is the default target");
}

#[test]
fn the_build_stage_has_the_compiler_and_the_files_that_cargo_needs() {
    let image = concat!("FROM rust:", env!("CARGO_PKG_RUST_VERSION"), "-");
    assert!(read_lines("deploy/Dockerfile").iter().any(|line| line.starts_with(image)), "expected {image}...");
    let ignored = read_lines(".dockerignore");
    // Cargo reads the manifests of all members, also of those in `tests`. `onrush new` embeds examples.
    let inputs = [
        ".cargo/config.toml",
        "Cargo.lock",
        "Cargo.toml",
        "bin",
        "clients/rust",
        "crates",
        "examples",
        "proto",
        "tests",
    ];
    for input in inputs {
        assert!(root().join(input).try_exists().unwrap(), "{input}");
        for pattern in &ignored {
            let name = pattern.trim_start_matches("**/").trim_matches('/');
            let is_ignored = match name.strip_prefix('*') {
                Some(suffix) => input.ends_with(suffix),
                None => Path::new(input).starts_with(name),
            };
            assert!(!is_ignored, ".dockerignore: {pattern} excludes {input}");
        }
    }
}
