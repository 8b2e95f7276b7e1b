//! What an application or a namespace cannot take from another, and what the upgrade leaves to each.

use super::*;

fn commit(catalog: &mut Catalog, command: Command) -> Result<(), CodedError> {
    catalog.apply(&propose(command)).accepted().map(drop)
}

fn at_version(mut catalog: Catalog, version: u8) -> Catalog {
    commit(&mut catalog, Command::SetLevel { level: ClusterVersion(version), held: false }).unwrap();
    catalog
}

fn claim(app: &str, is_shared: bool) -> Command {
    Command::ClaimNamespace { name: AppName { name: label(app), ..shop() }, is_shared }
}

fn grant(namespace: &str, is_granted: bool) -> Command {
    Command::GrantStream { stream: "ORDERS".to_owned(), namespace: label(namespace), is_granted }
}

/// By a token for this namespace alone.
fn reading(namespace: &str, subject: &str) -> ReleasePlan {
    let plan = plan(1, &["web"]).with_trigger("web", json!({"nats": {"stream": "ORDERS", "subject": subject}}));
    ReleasePlan { namespace: label(namespace), may_use_any_host: false, ..plan }
}

#[test]
fn a_namespace_belongs_to_its_first_application_until_that_is_forgotten() {
    let mut catalog = at_version(formed(), 10);
    commit(&mut catalog, claim("shop", false)).unwrap();
    assert!(commit(&mut catalog, claim("blog", false)).unwrap_err().why.contains("belongs to the application shop"));
    release(&mut catalog, plan(1, &["web"])).unwrap();
    commit(&mut catalog, claim("shop", false)).unwrap();
    assert_eq!(catalog.apps[&shop()].release_number(), 1);

    commit(&mut catalog, Command::ForgetApp { name: shop() }).unwrap();
    commit(&mut catalog, claim("blog", false)).unwrap();
    commit(&mut catalog, claim("wiki", true)).unwrap();
}

#[test]
fn applications_that_share_a_namespace_at_the_upgrade_all_own_it() {
    let mut catalog = at_version(formed(), 9);
    release(&mut catalog, plan(1, &["web"])).unwrap();
    release(&mut catalog, ReleasePlan { app: Some(label("blog")), ..plan(1, &["posts"]) }).unwrap();

    let mut catalog = at_version(catalog, 10);
    let claims = ["shop", "blog", "wiki"].map(|app| commit(&mut catalog, claim(app, false)).is_ok());
    assert_eq!(claims, [true, true, false]);
}

#[test]
fn a_release_removes_its_former_routes_but_not_those_that_were_set_by_hand() {
    for (version, expected) in [(9, "web:0 /added /demo /edited"), (10, "web:0 /added /edited")] {
        let mut catalog = at_version(formed(), version);
        let first = plan(1, &["web"]).with_route("demo", "demo.test", "web").with_route("edited", "a.test", "web");
        release(&mut catalog, first).unwrap();
        for name in ["added", "edited"] {
            let spec = serde_json::from_value(json!({"path": format!("/{name}"), "function": "web"})).unwrap();
            let name = onrush_types::RouteName::new(label("default"), label(name));
            commit(&mut catalog, Command::SetRoute { name, spec, needs_idempotence: false, expected: None }).unwrap();
        }

        release(&mut catalog, plan(2, &["web"])).unwrap();
        assert_eq!(live(&catalog), expected);
    }
}

#[test]
fn a_trigger_needs_a_grant_of_its_stream_and_ends_with_it() {
    let mut catalog = at_version(formed(), 10);
    let refused = release(&mut catalog, reading("other", "a")).unwrap_err();
    assert!(refused.code == Code::Forbidden && refused.why.contains("stream grant ORDERS -n other"), "{refused}");

    // The operator's trigger stays through the namespace's deploys, but cannot be widened.
    release(&mut catalog, ReleasePlan { may_use_any_host: true, ..reading("other", "a") }).unwrap();
    release(&mut catalog, reading("other", "a")).unwrap();
    release(&mut catalog, reading("other", ">")).unwrap_err();

    commit(&mut catalog, grant("shop", true)).unwrap();
    release(&mut catalog, reading("shop", ">")).unwrap();
    release(&mut catalog, ReleasePlan { may_use_any_host: true, ..reading("staging", "a") }).unwrap_err();
    commit(&mut catalog, grant("shop", false)).unwrap();
    assert_eq!((live(&catalog).as_str(), catalog.streams.len()), ("web:1 web:0", 0));
    assert_eq!(commit(&mut catalog, grant("shop", false)).unwrap_err().code, Code::NotFound);
}

#[test]
fn the_upgrade_turns_triggers_into_grants_once() {
    let mut catalog = at_version(formed(), 9);
    release(&mut catalog, reading("other", "a")).unwrap();
    release(&mut catalog, reading("shop", "a")).unwrap();
    assert!(catalog.streams.is_empty());

    let mut catalog = at_version(catalog, 10);
    assert_eq!(catalog.streams["ORDERS"], [label("other"), label("shop")].into());
    release(&mut catalog, reading("shop", ">")).unwrap();
    commit(&mut catalog, grant("other", false)).unwrap();
    assert_eq!(at_version(catalog, 10).streams["ORDERS"], [label("shop")].into());
}

#[test]
fn a_catalog_of_version_9_keeps_its_streams_when_it_is_restored() {
    let mut catalog = at_version(formed(), 9);
    commit(&mut catalog, Command::ApplyRelease(Box::new(reading("shop", "a")))).unwrap();
    let only = NodeRecord::clone(catalog.nodes.values().next().unwrap());
    catalog.reset_cluster(onrush_types::ClusterId::new(), only);
    assert_eq!(catalog.level(), ClusterVersion::OLDEST);
    assert!(catalog.streams["ORDERS"].contains(&label("shop")));
}
