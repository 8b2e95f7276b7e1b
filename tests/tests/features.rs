//! `./x test CRATE` reuses the build of the whole workspace only while `tests/features` asks for the same features.

use std::{collections::BTreeSet, process::Command};

/// One line for each package that a build of the selection uses: its name, version and features.
fn list_packages(selection: &str) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]", selection]);
    let output = tree.output().expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().filter(|line| !line.is_empty()).map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_tests_of_a_single_crate_have_the_features_of_the_workspace() {
    let workspace = list_packages("--workspace");
    let selected = list_packages("--package=onrush-features");
    assert!(selected.iter().any(|package| package.starts_with("onrush-gateway ")), "{selected:#?}");

    let different: Vec<_> = selected.difference(&workspace).collect();
    assert!(
        different.is_empty(),
        "the workspace gives these packages more features, which `cargo tree --workspace -e features -i NAME` \
         explains. Add what asks for them to tests/features/Cargo.toml: {different:#?}"
    );
}
