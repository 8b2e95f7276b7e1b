use onrush_types::{RouteSpec, WorkflowName};
use serde_json::json;

use super::*;
use crate::{APP_RELEASES_KEPT, AppName, ReleaseContent, ReleaseOrigin, ReleasePlan, ReleaseRoute};

mod databases;
mod owners;

/// A plan for the application `shop`, whose functions have the code `seed`.
fn plan(seed: u8, functions: &[&str]) -> ReleasePlan {
    let functions = functions.iter().map(|name| (label(name), spec(seed))).collect();
    ReleasePlan {
        namespace: label("default"),
        app: Some(label("shop")),
        content: ReleaseContent { functions, ..ReleaseContent::default() },
        origin: ReleaseOrigin::default(),
        prune: false,
        may_use_any_host: true,
        expected: 0,
    }
}

impl ReleasePlan {
    fn with_route(mut self, name: &str, host: &str, function: &str) -> Self {
        let spec: RouteSpec = serde_json::from_value(json!({"host": host, "path": "/", "function": function})).unwrap();
        self.content.bindings.routes.insert(label(name), ReleaseRoute { spec, needs_idempotence: false });
        self
    }

    fn with_trigger(mut self, function: &str, trigger: serde_json::Value) -> Self {
        let triggers = [(label("nightly"), serde_json::from_value(trigger).unwrap())].into();
        self.content.bindings.triggers.insert(label(function), triggers);
        self
    }

    fn with_schedule(self, function: &str) -> Self {
        self.with_trigger(function, json!({"schedule": {"every": "1h"}}))
    }

    fn with_workflow(mut self, step: &str) -> Self {
        let spec = serde_json::from_value(json!({"steps": [step]})).unwrap();
        self.content.bindings.workflows.insert(label("order"), spec);
        self
    }
}

fn shop() -> AppName {
    AppName { namespace: label("default"), name: label("shop") }
}

fn release(catalog: &mut Catalog, mut plan: ReleasePlan) -> Result<(), CodedError> {
    let name = plan.app.clone().map(|name| AppName { namespace: plan.namespace.clone(), name });
    plan.expected = name.and_then(|name| catalog.apps.get(&name)).map_or(0, |app| app.release_number());
    catalog.apply(&propose(Command::ApplyRelease(Box::new(plan)))).accepted().map(drop)
}

/// Each function with the number of its triggers, then the routes and the workflows.
fn live(catalog: &Catalog) -> String {
    let functions = catalog.functions.values().map(|it| format!("{}:{}", it.name.name, it.triggers.len()));
    let routes = catalog.routes.keys().map(|route| format!("/{}", route.name));
    let workflows = catalog.workflows.keys().map(|WorkflowName { name, .. }| format!("~{name}"));
    functions.chain(routes).chain(workflows).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_release_with_problems_changes_nothing_and_names_them_all() {
    let mut catalog = formed();
    release(&mut catalog, plan(1, &["jobs", "web"])).unwrap();
    let before = catalog.clone();

    let mut next = plan(2, &["jobs", "web"]).with_route("site", "shop.test", "web").with_workflow("gone");
    next = next.with_trigger("jobs", json!({"webhook": {"secret": "hook-key"}}));
    next.content.functions.get_mut(&label("web")).unwrap().secrets = vec!["first".into(), "second".into()];
    next.may_use_any_host = false;
    let why = release(&mut catalog, next).unwrap_err().why;

    let expected = ["\"first\"", "\"second\"", "host grant shop.test", "hook-key", "no function gone"];
    assert_eq!(why.lines().count(), expected.len(), "{why}");
    assert!(why.lines().zip(expected).all(|(line, part)| line.contains(part)), "{why}");
    assert_eq!(
        (catalog.revision, &catalog.functions, &catalog.apps),
        (before.revision, &before.functions, &before.apps)
    );
}

#[test]
fn a_renamed_function_loses_its_schedule_and_route_and_goes_with_prune() {
    let mut catalog = formed();
    let with = |name| plan(1, &[name]).with_schedule(name).with_route(name, "shop.test", name);
    release(&mut catalog, with("billing").with_workflow("billing")).unwrap();
    catalog.apply(&propose(put(1, None))).accepted().unwrap();

    release(&mut catalog, with("invoices")).unwrap();
    assert_eq!(live(&catalog), "billing:0 invoices:1 thumbnail:0 /invoices ~order");
    release(&mut catalog, ReleasePlan { prune: true, ..with("invoices") }).unwrap();
    assert_eq!(live(&catalog), "invoices:1 thumbnail:0 /invoices");
}

#[test]
fn without_an_application_nothing_else_is_stopped() {
    let mut catalog = formed();
    release(&mut catalog, ReleasePlan { app: None, ..plan(1, &["billing"]).with_schedule("billing") }).unwrap();
    release(&mut catalog, ReleasePlan { app: None, prune: true, ..plan(1, &["invoices"]) }).unwrap();
    assert_eq!((live(&catalog).as_str(), catalog.apps.len()), ("billing:1 invoices:0", 0));
}

#[test]
fn an_equal_release_is_not_recorded_and_a_concurrent_one_is_refused() {
    let mut catalog = formed();
    let same = || plan(1, &["web"]).with_schedule("web").with_route("site", "shop.test", "web").with_workflow("web");
    release(&mut catalog, same()).unwrap();
    let revision = catalog.revision;
    release(&mut catalog, ReleasePlan { may_use_any_host: false, ..same() }).unwrap();
    assert_eq!(catalog.revision, revision);

    let late = refusal(catalog.apply(&propose(Command::ApplyRelease(Box::new(plan(2, &["web"]))))));
    assert!(late.code == Code::Conflict && late.why.contains("release 1 of shop.default"), "{late}");
}

#[test]
fn a_rollback_restores_what_was_pruned_and_removes_what_was_added() {
    let mut catalog = formed();
    release(&mut catalog, plan(1, &["old", "web"]).with_schedule("old")).unwrap();
    let second = plan(2, &["new", "web"]).with_route("beta", "beta.test", "new").with_workflow("new");
    release(&mut catalog, ReleasePlan { prune: true, ..second }).unwrap();
    assert!(catalog.retained_versions().any(|version| version.function.name == label("old")), "its code is kept");

    let content = catalog.apps[&shop()].releases[0].content();
    let origin = ReleaseOrigin { restores: Some(1), ..ReleaseOrigin::default() };
    release(&mut catalog, ReleasePlan { content, origin, ..plan(0, &[]) }).unwrap();
    assert_eq!(live(&catalog), "old:1 web:0");
    assert!(catalog.functions.values().all(|function| function.latest.spec == spec(1)));
}

#[test]
fn only_the_last_releases_are_retained() {
    let mut catalog = formed();
    (1..=12).for_each(|seed| release(&mut catalog, plan(seed, &["web"])).unwrap());
    let releases = &catalog.apps[&shop()].releases;
    assert_eq!((releases.len(), releases[0].number), (APP_RELEASES_KEPT, 3));
}

#[test]
fn a_resource_belongs_to_one_application_and_to_none_after_its_removal() {
    let mut catalog = formed();
    let blog = || ReleasePlan { app: Some(label("blog")), ..plan(1, &["web"]) };
    release(&mut catalog, plan(1, &["thumbnail", "web"])).unwrap();
    assert!(release(&mut catalog, blog()).unwrap_err().why.contains("belongs to the application shop.default"));

    release(&mut catalog, plan(1, &["api"])).unwrap();
    release(&mut catalog, blog()).unwrap();
    catalog.apply(&propose(Command::RemoveFunction { name: thumbnail(), with_routes: false })).accepted().unwrap();
    catalog.apply(&propose(put(1, None))).accepted().unwrap();
    release(&mut catalog, ReleasePlan { prune: true, ..plan(1, &["api"]) }).unwrap();
    assert_eq!(live(&catalog), "api:0 thumbnail:0 web:0");
}

#[test]
fn a_namespace_sets_routes_only_on_its_hosts_and_is_never_told_to_remove_another_one() {
    let mut catalog = formed();
    release(&mut catalog, plan(1, &["web"]).with_route("site", "www.shop.test", "web")).unwrap();
    for (host, namespace) in [("*.shop.test", "staging"), ("admin.shop.test", "default")] {
        let grant = Command::GrantHost { host: host.to_owned(), namespace: Some(label(namespace)) };
        catalog.apply(&propose(grant)).accepted().unwrap();
    }

    let staging = label("staging");
    let hosts = ["a.shop.test", "*.shop.test", "www.shop.test", "admin.shop.test", "b.a.shop.test", "shop.test"];
    let granted = hosts.map(|host| catalog.is_host_granted(&staging, Some(host)));
    assert_eq!(granted, [true, true, false, false, false, false]);
    assert!(!catalog.is_host_granted(&staging, None));

    let same_host = ReleasePlan { namespace: staging, ..plan(1, &["web"]).with_route("site", "www.shop.test", "web") };
    let why = release(&mut catalog, same_host).unwrap_err().why;
    assert!(why.contains("a host of its own") && !why.contains("route remove"), "{why}");
}
