//! The target of an alias: `latest`, one version (`3`), or several by weight (`3=90,4=10`).

use std::{collections::BTreeSet, fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{Qualifier, VersionNumber};

/// Maximum number of versions of one alias.
const MAX_VERSIONS: usize = 16;

/// Which versions an alias stands for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum AliasTarget {
    /// Always the newest version.
    Latest,
    /// These versions, by weight. The first is the main one.
    Versions(Vec<WeightedVersion>),
}

/// A version's share of an alias's calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WeightedVersion {
    /// The version.
    pub version: VersionNumber,
    /// Its weight relative to the other versions'; 0 means no calls.
    pub weight: u32,
}

impl AliasTarget {
    /// All calls go to one version.
    pub fn at(version: VersionNumber) -> Self {
        Self::Versions(vec![WeightedVersion { version, weight: 1 }])
    }

    /// What is wrong with the target by itself; none means that it may be committed.
    pub fn problem(&self) -> Option<String> {
        let Self::Versions(shares) = self else { return None };
        let different: BTreeSet<_> = shares.iter().map(|share| share.version).collect();
        if shares.is_empty() || shares.len() > MAX_VERSIONS {
            return Some(format!("names 1 to {MAX_VERSIONS} versions, not {}", shares.len()));
        }
        if different.len() < shares.len() {
            return Some("names a version twice".to_owned());
        }
        (total(shares) == 0).then(|| "gives no version any weight".to_owned())
    }

    /// The versions that the target names.
    pub fn versions(&self) -> impl Iterator<Item = VersionNumber> {
        let shares = match self {
            Self::Latest => &[][..],
            Self::Versions(shares) => shares,
        };
        shares.iter().map(|share| share.version)
    }

    /// The version that gets every call, if there is exactly one.
    pub fn only(&self) -> Option<VersionNumber> {
        let Self::Versions(shares) = self else { return None };
        let mut called = shares.iter().filter(|share| share.weight > 0);
        called.next().filter(|_| called.next().is_none()).map(|share| share.version)
    }

    /// Chooses the version for one call by weight. `random` returns a uniformly distributed number; it is called only
    /// if there is a choice.
    pub fn choose(&self, random: impl FnOnce() -> u64) -> Qualifier {
        let shares = match self {
            Self::Latest => return Qualifier::Latest,
            Self::Versions(shares) => shares,
        };
        let all = total(shares);
        let mut left = if shares.len() < 2 || all == 0 { 0 } else { random() % all };
        for share in shares {
            let weight = u64::from(share.weight);
            if left < weight {
                return Qualifier::Version(share.version);
            }
            left -= weight;
        }
        // Reached only for a target with a problem.
        shares.first().map_or(Qualifier::Latest, |share| Qualifier::Version(share.version))
    }
}

fn total(shares: &[WeightedVersion]) -> u64 {
    shares.iter().map(|share| u64::from(share.weight)).sum()
}

impl fmt::Display for AliasTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Versions(shares) => match shares.as_slice() {
                [one] => one.version.fmt(f),
                several => {
                    let written = several.iter().map(|share| format!("{}={}", share.version, share.weight));
                    f.write_str(&written.collect::<Vec<_>>().join(","))
                }
            },
        }
    }
}

impl FromStr for AliasTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.parse::<Qualifier>() == Ok(Qualifier::Latest) {
            return Ok(Self::Latest);
        }
        let wrong =
            || format!("invalid target {text:?}: expected a version (3), weighted versions (3=90,4=10) or latest");
        if let Ok(version) = text.parse() {
            return Ok(Self::at(version));
        }
        let share = |part: &str| {
            let (version, weight) = part.split_once('=')?;
            Some(WeightedVersion { version: version.trim().parse().ok()?, weight: weight.trim().parse().ok()? })
        };
        let shares: Option<Vec<_>> = text.split(',').map(share).collect();
        let target = match shares.ok_or_else(wrong)?.as_slice() {
            // A single version gets all calls, whatever its weight.
            [one] if one.weight > 0 => Self::at(one.version),
            several => Self::Versions(several.to_vec()),
        };
        target.problem().map_or(Ok(target), |why| Err(format!("{text:?} {why}")))
    }
}

impl TryFrom<String> for AliasTarget {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<AliasTarget> for String {
    fn from(target: AliasTarget) -> Self {
        target.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(text: &str) -> AliasTarget {
        text.parse().unwrap()
    }

    #[test]
    fn targets_read_back() {
        for (text, shown) in [
            ("latest", "latest"),
            ("$LATEST", "latest"),
            ("3", "3"),
            ("3=90", "3"),
            ("3=90,4=10", "3=90,4=10"),
            ("4=0, 3=1", "4=0,3=1"),
        ] {
            assert_eq!(target(text).to_string(), shown);
            assert_eq!(target(shown), target(text));
        }
        for bad in ["", "live", "3,4", "3=90,3=10", "3=0", "3=0,4=0", "3=-1", "3=90,", "=1"] {
            assert!(bad.parse::<AliasTarget>().is_err(), "{bad}");
        }
        let many: Vec<_> = (0..=MAX_VERSIONS).map(|n| format!("{n}=1")).collect();
        assert!(many.join(",").parse::<AliasTarget>().is_err());
    }

    #[test]
    fn calls_are_divided_exactly_by_weight() {
        let split = target("3=90,4=10,5=0");
        let got = (0..1_000).map(|random| split.choose(|| random));
        let mut third = 0;
        let mut fourth = 0;
        for qualifier in got {
            match qualifier {
                Qualifier::Version(VersionNumber(3)) => third += 1,
                Qualifier::Version(VersionNumber(4)) => fourth += 1,
                other => panic!("{other}"),
            }
        }
        assert_eq!((third, fourth), (900, 100));
        let never = || panic!("there is no choice to make");
        assert_eq!(target("3").choose(never), Qualifier::Version(VersionNumber(3)));
        assert_eq!(target("latest").choose(never), Qualifier::Latest);
    }

    #[test]
    fn the_only_version_with_calls_is_found() {
        for (text, only) in [("3", Some(3)), ("4=0,3=7", Some(3)), ("3=1,4=1", None), ("latest", None)] {
            assert_eq!(target(text).only(), only.map(VersionNumber), "{text}");
        }
    }
}
