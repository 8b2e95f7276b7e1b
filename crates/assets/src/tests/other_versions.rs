//! Files that only another version of the function has.

use std::sync::atomic::Ordering;

use onrush_catalog::{Command, ReleaseContent, ReleaseOrigin, ReleasePlan, ReleaseRoute};
use onrush_types::{ClusterVersion, FunctionSettings, RouteName, RouteSpec, RuntimeKind};
use serde_json::{Value, json};

use super::{Fixture, pack_files};
use crate::Requester;

const HOUR_MS: u64 = 3_600_000;

fn route(path: &str, qualifier: &str, filter: &Value) -> RouteSpec {
    let spec = json!({ "path": path, "function": "site", "qualifier": qualifier, "filters": [filter] });
    serde_json::from_value(spec).unwrap()
}

fn public_route(qualifier: &str) -> RouteSpec {
    route("/{*rest}", qualifier, &json!({ "use": "public" }))
}

fn staff_route() -> RouteSpec {
    route("/Staff/{*rest}", "latest", &json!({ "use": "ip-allow", "allow": ["10.0.0.0/8"] }))
}

impl Fixture {
    fn with_newest_level(files: &[&str]) -> Self {
        let site = Self::new(files, "{}");
        site.apply(Command::SetLevel { level: ClusterVersion::NEWEST, held: false });
        site
    }

    fn route_name(&self, name: &str) -> RouteName {
        RouteName::new(self.function.namespace.clone(), name.parse().unwrap())
    }

    fn set_route(&self, name: &str, spec: RouteSpec) {
        self.apply(Command::SetRoute { name: self.route_name(name), spec, needs_idempotence: false, expected: None });
    }

    fn release(&mut self, previous: u64, files: &[&str], routes: Vec<(&str, RouteSpec)>) {
        self.store_packed(&pack_files(files, "{}").unwrap());
        let spec = FunctionSettings::default().into_spec(RuntimeKind::Static, self.archive);
        let mut content = ReleaseContent { functions: [(self.function.name.clone(), spec)].into(), ..<_>::default() };
        for (name, spec) in routes {
            content.bindings.routes.insert(name.parse().unwrap(), ReleaseRoute { spec, needs_idempotence: false });
        }
        self.apply(Command::ApplyRelease(Box::new(ReleasePlan {
            namespace: self.function.namespace.clone(),
            app: Some(self.function.name.clone()),
            content,
            origin: ReleaseOrigin { author: String::new(), commit: String::new(), restores: None },
            prune: true,
            may_use_any_host: true,
            expected: previous,
        })));
    }

    async fn expect_only(&self, served: &[&str], missing: &[&str]) {
        for path in served {
            self.expect(&[(path, &format!("200 {path}"))]).await;
        }
        for path in missing {
            self.expect(&[(path, "404 Not Found")]).await;
        }
    }
}

#[tokio::test]
async fn pages_of_a_replaced_version_find_its_hashed_files_for_a_day() {
    let removed = ["/app.js", "/export.json", "/1-a1b2c3d4.html", "/1-a1b2c3d4.pdf"];
    let mut site = Fixture::new(&[&removed[..], &["/1-a1b2c3d4.js", "/1-a1b2c3d4.png"]].concat(), "{}");
    site.store.now_ms.store(1_000 * HOUR_MS, Ordering::SeqCst);
    site.deploy(&["/2-a1b2c3d4.js", "/2-a1b2c3d4.png"], "{}");
    site.deploy(&["/index.html"], r#"{"not-found": "single-page-application"}"#);
    site.expect_only(&["/1-a1b2c3d4.js", "/1-a1b2c3d4.png", "/2-a1b2c3d4.js"], &removed).await;

    site.store.now_ms.store(1_025 * HOUR_MS, Ordering::SeqCst);
    site.expect_only(&["/2-a1b2c3d4.js"], &["/1-a1b2c3d4.js", "/2-a1b2c3d4.png"]).await;
}

#[tokio::test]
async fn files_that_are_ignored_now_or_were_behind_code_are_gone() {
    let gone = ["/app-a1b2c3d4.js.map", "/drafts/a/b-a1b2c3d4.png", "/members/a1b2c3d4.js"];
    let kept = ["/app-a1b2c3d4.js", "/keep-a1b2c3d4.js.map"];
    let mut site = Fixture::new(&[&gone[..], &kept].concat(), r#"{"function-first": ["/members/*"]}"#);
    site.deploy(&["/index.html", ".assetsignore=*.map\n/drafts/\n!keep-*"], "{}");
    site.expect_only(&kept, &gone).await;
    site.requester = Requester::Function;
    site.expect_only(&kept, &gone).await;
}

#[tokio::test]
async fn a_file_that_is_removed_with_its_guard_stays_private() {
    let files = ["/app-a1b2c3d4.js", "/staff/pay-a1b2c3d4.json"];
    let mut site = Fixture::with_newest_level(&files);
    site.set_route("all", public_route("latest"));
    site.set_route("staff", staff_route());
    site.deploy(&["/index.html"], "{}");
    site.expect_only(&files, &[]).await;
    site.apply(Command::RemoveRoute { name: site.route_name("staff") });
    site.expect_only(&files[..1], &files[1..]).await;

    for level in [ClusterVersion(9), ClusterVersion::NEWEST] {
        let mut site = Fixture::new(&["/index.html"], "{}");
        site.apply(Command::SetLevel { level, held: false });
        site.release(0, &files, vec![("all", public_route("latest")), ("staff", staff_route())]);
        site.release(1, &["/new.html"], vec![("all", public_route("latest"))]);
        site.expect_only(&files[..1], &files[1..]).await;
        let has_record = !site.catalog.borrow().functions[&site.function].withheld_files.is_empty();
        assert_eq!(has_record, level == ClusterVersion::NEWEST, "older nodes must get the same catalog");
    }
}

#[tokio::test]
async fn the_first_route_does_not_publish_what_was_removed_before() {
    let mut site = Fixture::with_newest_level(&["/1-a1b2c3d4.js"]);
    site.deploy(&["/2-a1b2c3d4.js"], "{}");
    site.set_route("all", public_route("latest"));
    site.deploy(&["/index.html"], "{}");
    site.expect_only(&["/2-a1b2c3d4.js"], &["/1-a1b2c3d4.js"]).await;
}

#[tokio::test]
async fn only_versions_that_the_route_has_served_are_searched() {
    let files = ["/1-a1b2c3d4.js", "/2-a1b2c3d4.js", "/3-a1b2c3d4.js", "/4-a1b2c3d4.js"];
    let mut site = Fixture::with_newest_level(&files[..1]);
    site.set_route("all", public_route("latest"));
    let mut archives = vec![site.archive];
    for file in &files[1..] {
        site.deploy(&[file], "{}");
        archives.push(site.archive);
        site.apply(Command::Publish { name: site.function.clone(), annotations: <_>::default(), expected: None });
    }
    let set_live = |site: &Fixture, target: &str| {
        let (name, alias, target) = (site.function.clone(), "live".parse().unwrap(), target.parse().unwrap());
        site.apply(Command::SetAlias { name, alias, target, annotations: None, expected: None });
    };
    set_live(&site, "2");
    site.set_route("all", public_route("live"));
    site.archive = archives[1];
    site.expect_only(&[], &[files[0], files[2], files[3]]).await;

    let mut with_canary = route("/{*rest}", "live", &json!({ "use": "canary", "to": 4, "weight": 5 }));
    with_canary.filters.extend(public_route("live").filters);
    site.set_route("all", with_canary);
    site.expect_only(&[files[3]], &[files[0], files[2]]).await;

    site.set_route("all", public_route("live"));
    set_live(&site, "4");
    site.archive = archives[3];
    site.expect_only(&[files[1]], &[files[0], files[2]]).await;
}
