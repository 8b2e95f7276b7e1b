//! The state that a release has made, also after later changes. Pure.

use std::sync::Arc;

use onrush_catalog::{AppName, AppRelease, Catalog, Committed, FunctionVersion, ReleaseContent, ReleasePlan, Route};
use onrush_types::{FunctionName, FunctionSpec, Label, Revision, RouteName};

use super::ReleaseChange;
use crate::{
    ApiError,
    operations::{Change, Deployed, SetRouteOutcome, deploy::function_at, routes::route_at},
};

/// The catalog remembers a summary for each of many requests.
const MAX_SUMMARY_BYTES: usize = 1 << 10;

/// The values of [`ReleaseChange::kind`] and [`ReleaseChange::action`].
const KINDS: [&str; 7] = ["function", "route", "workflow", "database", "schedule", "trigger", "migration"];
const ACTIONS: [&str; 6] = ["added", "changed", "removed", "unchanged", "left", "other"];

/// The state after a release or, for a dry run, the state that it would leave.
#[derive(Debug)]
pub(crate) struct Released {
    /// Of the application's newest release; 0 without an application.
    pub(crate) number: u64,
    /// For a rollback: the release that it restores.
    pub(crate) restores: Option<u64>,
    pub(crate) revision: Revision,
    pub(crate) is_changed: bool,
    pub(crate) changes: Vec<ReleaseChange>,
    pub(crate) functions: Vec<Deployed>,
    pub(crate) routes: Vec<SetRouteOutcome>,
}

/// The part of [`Released`] that needs the catalog from before the release.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ReleaseSummary {
    pub(super) number: u64,
    pub(super) restores: Option<u64>,
    pub(super) is_changed: bool,
    pub(super) changes: Vec<ReleaseChange>,
}

/// The number, what it restores, and the kind, name, action and detail of each change.
type StoredSummary = (u64, Option<u64>, Vec<[String; 4]>);

impl ReleaseSummary {
    /// Keeps as many changes as fit, and prefers those that have an effect.
    pub(super) fn encode(&self) -> String {
        let mut by_weight: Vec<_> = self.changes.iter().enumerate().collect();
        by_weight.sort_by_key(|(_, change)| !ACTIONS[..3].contains(&change.action));
        let mut kept = Vec::new();
        let mut bytes = 0;
        for (index, ReleaseChange { kind, name, action, detail }) in by_weight {
            let row = [*kind, name.as_str(), *action, detail.as_str()];
            bytes += row.iter().map(|text| text.len() + 3).sum::<usize>();
            if bytes > MAX_SUMMARY_BYTES {
                break;
            }
            kept.push((index, row));
        }
        kept.sort_unstable();
        let rows: Vec<_> = kept.into_iter().map(|(_, row)| row).collect();
        serde_json::json!([self.number, self.restores, rows]).to_string()
    }

    fn decode(text: &str, is_changed: bool) -> Option<Self> {
        let (number, restores, rows): StoredSummary = serde_json::from_str(text).ok()?;
        let decode_row = |[kind, name, action, detail]: [String; 4]| {
            let kind = KINDS.into_iter().find(|known| *known == kind)?;
            Some(ReleaseChange { kind, name, action: ACTIONS.into_iter().find(|known| *known == action)?, detail })
        };
        Some(Self { number, restores, is_changed, changes: rows.into_iter().filter_map(decode_row).collect() })
    }
}

/// What a request for a release or a rollback names.
pub(super) struct ReleaseScope<'a> {
    pub(super) namespace: &'a Label,
    pub(super) app: Option<&'a Label>,
    /// None for a repeated rollback, whose content is that of its release.
    pub(super) content: Option<&'a ReleaseContent>,
}

impl<'a> ReleaseScope<'a> {
    pub(super) fn of_plan(plan: &'a ReleasePlan) -> Self {
        Self { namespace: &plan.namespace, app: plan.app.as_ref(), content: Some(&plan.content) }
    }

    /// The reply to a request that was committed before. Without a receipt, it lists no changes.
    pub(super) fn describe_repeated(
        &self,
        catalog: &Catalog,
        change: &Change,
        first: &Committed,
    ) -> Result<Released, ApiError> {
        let recorded = first.receipt.as_ref().and_then(|it| ReleaseSummary::decode(&it.summary, it.is_changed));
        let release = self.find_release(catalog, first.revision);
        let inferred = || ReleaseSummary {
            number: release.map_or(0, |release| release.number),
            restores: release.and_then(|release| release.origin.restores),
            is_changed: release.is_none_or(|release| release.revision == first.revision),
            changes: Vec::new(),
        };
        let released = self.describe(catalog, first.revision, recorded.unwrap_or_else(inferred));
        released.map_err(|lost| change.superseded(first, lost))
    }

    /// The state at a revision. The error names what the catalog no longer has of it.
    pub(super) fn describe(
        &self,
        catalog: &Catalog,
        revision: Revision,
        summary: ReleaseSummary,
    ) -> Result<Released, String> {
        let ReleaseSummary { number, restores, is_changed, changes } = summary;
        let release = self.find_release(catalog, revision).filter(|release| release.number == number);
        let recorded = release.filter(|_| self.content.is_none()).map(|release| release.content());
        let content = self.content.or(recorded.as_ref()).ok_or_else(|| format!("release {number}"))?;

        let mut functions = Vec::new();
        for (label, spec) in &content.functions {
            let name = FunctionName::new(self.namespace.clone(), label.clone());
            let version = find_version(catalog, &name, spec, revision).or_else(|| release?.functions.get(label));
            let version = Arc::clone(version.ok_or_else(|| name.to_string())?);
            let changed = is_changed && version.revision == revision;
            functions.push(Deployed {
                function: function_at(catalog, version),
                revision,
                changed,
                not_ready: Vec::new(),
            });
        }
        let mut routes = Vec::new();
        for (label, sent) in &content.bindings.routes {
            let name = RouteName::new(self.namespace.clone(), label.clone());
            let set =
                Route { name, changed: revision, spec: sent.spec.clone(), needs_idempotence: sent.needs_idempotence };
            let route = route_at(catalog, set);
            let is_equal =
                |it: &ReleaseChange| (it.kind, it.action) == ("route", "unchanged") && it.name == label.as_str();
            let changed = is_changed && route.changed == revision && !changes.iter().any(is_equal);
            routes.push(SetRouteOutcome { route, revision, changed });
        }
        Ok(Released { number, restores, revision, is_changed, changes, functions, routes })
    }

    /// The application's newest release at a revision, if it is retained.
    fn find_release<'c>(&self, catalog: &'c Catalog, revision: Revision) -> Option<&'c Arc<AppRelease>> {
        let name = AppName { namespace: self.namespace.clone(), name: self.app?.clone() };
        catalog.apps.get(&name)?.releases.iter().rfind(|release| release.revision <= revision)
    }
}

/// A function's newest version at a revision. If that was dropped, the code of an older one tells them apart.
fn find_version<'c>(
    catalog: &'c Catalog,
    name: &FunctionName,
    sent: &FunctionSpec,
    revision: Revision,
) -> Option<&'c Arc<FunctionVersion>> {
    let newest = catalog.functions.get(name)?.versions.values().rfind(|version| version.revision <= revision);
    newest.filter(|version| version.spec.artifact.digest == sent.artifact.digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_summary_keeps_the_changes_that_have_an_effect() {
        let route = |name: String, action| ReleaseChange { kind: "route", name, action, detail: String::new() };
        let mut changes: Vec<_> = (0..500).map(|number| route(format!("r{number}"), "unchanged")).collect();
        changes.push(route("old".to_owned(), "removed"));
        let text = ReleaseSummary { number: 7, restores: Some(5), is_changed: true, changes }.encode();
        assert!(text.len() < MAX_SUMMARY_BYTES + 100, "{text}");

        let summary = ReleaseSummary::decode(&text, true).unwrap();
        assert_eq!((summary.number, summary.restores), (7, Some(5)));
        assert_eq!(summary.changes.last(), Some(&route("old".to_owned(), "removed")));
    }
}
