//! A function in the catalog: its versions, releases and aliases.

use std::sync::Arc;

use imbl::OrdMap;
use onrush_types::{
    AliasTarget, Annotations, Code, CodedError, FunctionName, FunctionSpec, Label, Qualifier, ReleaseNumber, Revision,
    TriggerSpec, VersionNumber,
};

/// A function with its versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    /// The name.
    pub name: FunctionName,
    /// The revision that added the newest version. Publishing, aliases, caps and annotations do not count.
    pub changed: Revision,
    /// All retained versions by number; never empty.
    pub versions: OrdMap<VersionNumber, Arc<FunctionVersion>>,
    /// The newest version.
    pub latest: Arc<FunctionVersion>,
    /// Published versions, which are retained until the release is removed.
    pub releases: OrdMap<ReleaseNumber, Arc<Release>>,
    /// The highest release number that was ever used.
    pub last_release: ReleaseNumber,
    /// Aliases by name.
    pub aliases: OrdMap<Label, Arc<Alias>>,
    /// Maximum concurrent calls in the whole cluster, over all versions; overrides the versions' own limits. 0 refuses
    /// all calls.
    pub cap: Option<u32>,
    /// Annotations of the function, independent of its versions.
    pub annotations: Arc<Annotations>,
    /// Schedules and other triggers by name. No other function of the namespace has one with the same name.
    pub triggers: OrdMap<Label, Arc<Trigger>>,
    /// By a route's path: the last version whose static files there were less public than that path is now. See
    /// [`Catalog::withholds_file`](crate::Catalog::withholds_file).
    pub withheld_files: OrdMap<String, VersionNumber>,
}

impl Function {
    /// Maximum concurrent calls of this version in the whole cluster; none means no limit.
    pub fn cap_of(&self, version: Option<&Arc<FunctionVersion>>) -> Option<u32> {
        self.cap.or_else(|| version?.spec.limits.concurrency)
    }
}

/// An immutable version of a function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FunctionVersion {
    /// The function.
    pub function: FunctionName,
    /// The version number: 1, 2, 3...
    pub number: VersionNumber,
    /// The revision that created it.
    pub revision: Revision,
    /// Creation time in milliseconds since the epoch, by the proposer's clock.
    pub created_ms: u64,
    /// The spec.
    pub spec: FunctionSpec,
}

/// A published version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The version.
    pub version: VersionNumber,
    /// The revision that published it.
    pub revision: Revision,
    /// Data that the publisher wants to read back.
    pub annotations: Annotations,
}

/// A name for one version, or for several by weight.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias {
    /// The target. The versions that it names are published.
    pub target: AliasTarget,
    /// The last version that had all of the alias's calls before the present target: where a rollback leads.
    pub previous: Option<VersionNumber>,
    /// The revision that last changed the alias.
    pub changed: Revision,
    /// Data that the client wants to read back.
    pub annotations: Annotations,
}

/// A schedule or another trigger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trigger {
    /// What starts the function, and with which request.
    pub spec: TriggerSpec,
    /// The revision that last changed the trigger.
    pub changed: Revision,
    /// When that was, in milliseconds since the epoch, by the proposer's clock. A schedule counts from then on.
    pub changed_ms: u64,
}

impl Function {
    /// A function with its first version.
    pub fn new(first: Arc<FunctionVersion>) -> Self {
        Self {
            name: first.function.clone(),
            changed: first.revision,
            versions: OrdMap::unit(first.number, Arc::clone(&first)),
            latest: first,
            releases: OrdMap::new(),
            last_release: ReleaseNumber::default(),
            aliases: OrdMap::new(),
            cap: None,
            annotations: Arc::default(),
            triggers: OrdMap::new(),
            withheld_files: OrdMap::new(),
        }
    }

    /// Chooses the version for one call. `random` returns a uniformly distributed number; it is called only if an
    /// alias leaves a choice.
    pub fn resolve(&self, qualifier: &Qualifier, random: impl FnOnce() -> u64) -> Option<&Arc<FunctionVersion>> {
        match qualifier {
            Qualifier::Latest => Some(&self.latest),
            Qualifier::Version(number) => self.versions.get(number),
            Qualifier::Alias(name) => match self.aliases.get(name)?.target.choose(random) {
                Qualifier::Latest => Some(&self.latest),
                Qualifier::Version(number) => self.versions.get(&number),
                Qualifier::Alias(_) => None,
            },
        }
    }

    /// Whether it has aliases or published versions, which no release of an application records.
    pub fn is_published(&self) -> bool {
        !self.releases.is_empty() || !self.aliases.is_empty()
    }

    /// All versions that calls with this qualifier can get; empty if there is no such version or alias.
    pub fn reachable(&self, qualifier: &Qualifier) -> Vec<&Arc<FunctionVersion>> {
        match qualifier {
            Qualifier::Latest => vec![&self.latest],
            Qualifier::Version(number) => self.versions.get(number).into_iter().collect(),
            Qualifier::Alias(name) => match self.aliases.get(name).map(|alias| &alias.target) {
                None => Vec::new(),
                Some(AliasTarget::Latest) => vec![&self.latest],
                Some(target @ AliasTarget::Versions(_)) => {
                    target.versions().filter_map(|number| self.versions.get(&number)).collect()
                }
            },
        }
    }

    /// Whether this qualifier always means the newest version.
    pub fn follows_newest(&self, qualifier: &Qualifier) -> bool {
        match qualifier {
            Qualifier::Latest => true,
            Qualifier::Version(_) => false,
            Qualifier::Alias(name) => self.aliases.get(name).is_some_and(|alias| alias.target == AliasTarget::Latest),
        }
    }

    /// The release number of a version.
    pub fn release_of(&self, version: VersionNumber) -> Option<ReleaseNumber> {
        self.releases.iter().find(|(_, release)| release.version == version).map(|(number, _)| *number)
    }

    /// The version with this release number.
    pub fn released(&self, number: ReleaseNumber) -> Option<&Arc<FunctionVersion>> {
        self.versions.get(&self.releases.get(&number)?.version)
    }

    /// The refusal for all calls if the cap is 0. Each component that accepts calls has to check it.
    pub fn paused(&self) -> Option<CodedError> {
        let why = || {
            format!(
                "function {} accepts no calls: its reserved concurrency is 0, as set through the Lambda API \
                (PutFunctionConcurrency); DeleteFunctionConcurrency removes that limit",
                self.name
            )
        };
        (self.cap == Some(0)).then(|| CodedError { code: Code::RateLimited, why: why() })
    }
}
