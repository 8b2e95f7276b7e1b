//! Decides whether files that changed during a build need another one.
//!
//! A modification time does not say whether an editor or the build wrote a file. So each change counts as a save,
//! until the file has changed in several builds in a row.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

/// A file that changes during this many builds in a row is an output.
const OUTPUT_STREAK: u32 = 3;

/// The most builds in a series. It ends the loop of a build whose outputs have new names each time.
const MAX_SERIES_BUILDS: u32 = 10;

/// What is known about the files that builds write. A series is the builds that follow a save without a pause.
#[derive(Debug, Default)]
pub(super) struct RebuildRule {
    /// The files whose save started the series. They are sources, however often they change.
    sources: BTreeSet<PathBuf>,
    /// For the files that changed during the last build: in how many builds in a row they did.
    streaks: BTreeMap<PathBuf, u32>,
    outputs: BTreeSet<PathBuf>,
    /// The number of builds in the series.
    builds: u32,
}

/// What the changes during a build mean.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RebuildDecision {
    /// Files that need another build.
    pub(super) saved: Vec<PathBuf>,
    /// Files that are taken for outputs, and were not before.
    pub(super) ignored: Vec<PathBuf>,
}

impl RebuildRule {
    /// These files have changed while no build ran.
    pub(super) fn start_series(&mut self, saved: Vec<PathBuf>) {
        self.sources = saved.into_iter().collect();
        self.outputs.retain(|path| !self.sources.contains(path));
        self.streaks.clear();
        self.builds = 0;
    }

    /// These files have changed during a build.
    pub(super) fn after_build(&mut self, changed: Vec<PathBuf>) -> RebuildDecision {
        self.builds += 1;
        let previous = std::mem::take(&mut self.streaks);
        let mut decision = RebuildDecision::default();
        for path in changed {
            if self.outputs.contains(&path) {
                continue;
            }
            let streak = previous.get(&path).copied().unwrap_or(0) + 1;
            if streak >= OUTPUT_STREAK && !self.sources.contains(&path) {
                self.outputs.insert(path.clone());
                decision.ignored.push(path);
            } else if self.builds >= MAX_SERIES_BUILDS {
                decision.ignored.push(path);
            } else {
                self.streaks.insert(path.clone(), streak);
                decision.saved.push(path);
            }
        }
        decision
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(names: &[&str]) -> Vec<PathBuf> {
        names.iter().map(PathBuf::from).collect()
    }

    #[test]
    fn a_file_that_each_build_writes_is_an_output_until_it_is_saved() {
        let mut rule = RebuildRule::default();
        for _ in 1..OUTPUT_STREAK {
            assert_eq!(rule.after_build(paths(&["out"])).saved, paths(&["out"]));
        }
        assert_eq!(rule.after_build(paths(&["out"])), RebuildDecision { saved: Vec::new(), ignored: paths(&["out"]) });
        rule.start_series(paths(&["main.c"]));
        assert_eq!(rule.after_build(paths(&["other.c", "out"])).saved, paths(&["other.c"]));
        assert_eq!(rule.after_build(paths(&["out"])), RebuildDecision::default());
        rule.start_series(paths(&["out"]));
        assert_eq!(rule.after_build(paths(&["out"])).saved, paths(&["out"]));
    }

    #[test]
    fn a_source_that_is_saved_during_each_build_is_built_again() {
        let mut rule = RebuildRule::default();
        rule.start_series(paths(&["main.c"]));
        for _ in 1..MAX_SERIES_BUILDS {
            assert_eq!(rule.after_build(paths(&["main.c"])).saved, paths(&["main.c"]));
        }
    }

    #[test]
    fn outputs_with_new_names_do_not_cause_endless_builds() {
        let mut rule = RebuildRule::default();
        let last = (1..100_u32).find(|build| rule.after_build(vec![format!("{build}.js").into()]).saved.is_empty());
        assert_eq!(last, Some(MAX_SERIES_BUILDS));
    }
}
