//! The versions whose pages may be open in a browser, and ask another version for their files. Pure.

use std::{collections::BTreeSet, ops::Bound, time::Duration};

use onrush_catalog::{Catalog, Function, FunctionVersion};
use onrush_types::{ArtifactRef, FunctionName, Qualifier, RouteSpec, VersionNumber};

use crate::{
    media_type::{FileKind, file_kind},
    path_pattern::encode_path,
};

/// How long the pages of a version still find its scripts and pictures after the next deploy.
const REPLACED_FILES_TIME: Duration = Duration::from_secs(24 * 3600);

/// Maximum number of earlier versions, and of newer ones, that are searched for a missing file.
const MAX_OTHER_VERSIONS: usize = 10;

/// The archives in which a file that is missing in `own_archive` is searched: those of recently replaced versions, the
/// newest first, and for code those of newer versions that get calls beside it.
pub(crate) fn list_archives(
    catalog: &Catalog,
    name: &FunctionName,
    own_archive: ArtifactRef,
    path: &str,
    now_ms: u64,
) -> Vec<ArtifactRef> {
    let Some(function) = catalog.functions.get(name) else { return Vec::new() };
    let has_own_archive = |version: &FunctionVersion| version.spec.assets == Some(own_archive);
    let targets = list_targets(catalog, function, has_own_archive);
    // The request may have come through any of them.
    let was_served = |version: &FunctionVersion| targets.iter().all(|target| target.has_served(version.number));
    let mut versions = function.versions.values().rev().filter(|it| was_served(it) || has_own_archive(it));
    let Some(own) = versions.find(|version| has_own_archive(version)) else { return Vec::new() };

    let is_code = file_kind(path) == Some(FileKind::Code);
    let mut others = Vec::new();
    let mut replaced_ms = own.created_ms;
    for earlier in versions.take(MAX_OTHER_VERSIONS) {
        // An alias may have left the previous version long after the next one was deployed.
        let is_previous_code = is_code && others.is_empty();
        if !is_previous_code && Duration::from_millis(now_ms.saturating_sub(replaced_ms)) > REPLACED_FILES_TIME {
            break;
        }
        if !has_own_archive(earlier) {
            others.push(earlier);
        }
        replaced_ms = earlier.created_ms;
    }
    if is_code && !targets.is_empty() {
        let newer = function.versions.range((Bound::Excluded(own.number), Bound::Unbounded)).map(|(_, it)| it);
        others.extend(newer.filter(|version| was_served(version)).take(MAX_OTHER_VERSIONS));
    }

    let encoded = encode_path(path);
    others.retain(|version| !catalog.withholds_file(version, &encoded));
    let mut archives: Vec<_> = others.iter().filter_map(|version| version.spec.assets).collect();
    archives.dedup();
    archives
}

/// The versions behind a route or an alias.
#[derive(Default)]
struct RouteTarget {
    /// Those that get calls, and those that its aliases had before.
    versions: BTreeSet<VersionNumber>,
    /// Then each version was served in its time.
    follows_newest: bool,
}

impl RouteTarget {
    fn new(function: &Function, qualifiers: &[Qualifier]) -> Self {
        let mut target = Self::default();
        for qualifier in qualifiers {
            target.follows_newest |= function.follows_newest(qualifier);
            target.versions.extend(function.reachable(qualifier).iter().map(|version| version.number));
            if let Qualifier::Alias(name) = qualifier {
                target.versions.extend(function.aliases.get(name).and_then(|alias| alias.previous));
            }
        }
        target
    }

    fn has_served(&self, version: VersionNumber) -> bool {
        self.follows_newest || self.versions.contains(&version)
    }
}

/// The routes that lead to the requested version or, without any, its aliases.
fn list_targets(catalog: &Catalog, function: &Function, is_own: impl Fn(&FunctionVersion) -> bool) -> Vec<RouteTarget> {
    let reaches_own = |qualifiers: &Vec<Qualifier>| {
        qualifiers.iter().flat_map(|qualifier| function.reachable(qualifier)).any(|version| is_own(version))
    };
    let routes = catalog.routes_to(&function.name).map(|route| list_qualifiers(&route.spec));
    let mut reaching: Vec<_> = routes.filter(reaches_own).collect();
    if reaching.is_empty() {
        let aliases = function.aliases.keys().map(|name| vec![Qualifier::Alias(name.clone())]);
        reaching.extend(aliases.filter(reaches_own));
    }
    reaching.iter().map(|qualifiers| RouteTarget::new(function, qualifiers)).collect()
}

/// The route's own qualifier, and that of a canary which gets a share of all callers.
fn list_qualifiers(route: &RouteSpec) -> Vec<Qualifier> {
    let canary = route.filters.iter().find(|used| used.filter == "canary").and_then(|canary| {
        canary.parameters.get("weight")?.as_f64().filter(|weight| *weight > 0.0)?;
        let to = canary.parameters.get("to")?;
        to.as_str().map_or_else(|| to.to_string(), str::to_owned).parse().ok()
    });
    [route.qualifier.clone()].into_iter().chain(canary).collect()
}
