use onrush_types::{DatabaseSpec, EncryptedValue, KeyId, SecretName};

use super::*;

fn url_secret() -> SecretName {
    SecretName::new(label("default"), label("url"))
}

fn with_secret() -> Catalog {
    let mut catalog = formed();
    let value = EncryptedValue { key: KeyId(1), bytes: vec![7; 50].into() };
    catalog.apply(&propose(Command::SetSecret { name: url_secret(), value })).accepted().unwrap();
    catalog
}

impl ReleasePlan {
    fn declaring(mut self, connections: u32) -> Self {
        self.content.bindings.databases.insert(label("db"), DatabaseSpec { secret: label("url"), connections });
        self
    }

    fn listing(mut self, database: &str) -> Self {
        self.content.functions.values_mut().for_each(|spec| spec.databases = vec![database.to_owned()]);
        self
    }
}

fn limits(catalog: &Catalog) -> Vec<u32> {
    catalog.databases.values().map(|spec| spec.connections).collect()
}

fn roll_back(catalog: &mut Catalog, number: usize) {
    let content = catalog.apps[&shop()].releases[number - 1].content();
    let origin = ReleaseOrigin { restores: Some(number as u64), ..ReleaseOrigin::default() };
    release(catalog, ReleasePlan { content, origin, ..plan(0, &[]) }).unwrap();
}

#[test]
fn a_missing_secret_or_database_is_named_once() {
    let why = release(&mut formed(), plan(1, &["web"]).declaring(5).listing("db")).unwrap_err().why;
    assert!(why.contains("onrush secret set url") && why.lines().count() == 1, "{why}");

    let why = release(&mut with_secret(), plan(1, &["web"]).declaring(5).listing("bd")).unwrap_err().why;
    assert!(why.contains("no database \"bd\", only db") && why.lines().count() == 1, "{why}");

    let spec = FunctionSpec { databases: vec!["db".into()], ..spec(1) };
    let put = Command::PutFunction { name: thumbnail(), spec, expected: None };
    assert!(refusal(formed().apply(&propose(put))).why.contains("[database.db]"));
}

#[test]
fn a_rollback_restores_the_limit_and_removes_a_database_that_nothing_lists() {
    let mut catalog = with_secret();
    release(&mut catalog, plan(1, &["web"])).unwrap();
    release(&mut catalog, plan(2, &["web"]).declaring(5).listing("db")).unwrap();
    release(&mut catalog, plan(2, &["web"]).declaring(9).listing("db")).unwrap();
    assert_eq!(limits(&catalog), [9]);

    roll_back(&mut catalog, 2);
    assert_eq!(limits(&catalog), [5]);
    roll_back(&mut catalog, 1);
    assert!(catalog.databases.is_empty());

    roll_back(&mut catalog, 3);
    release(&mut catalog, ReleasePlan { app: None, ..plan(1, &["report"]).listing("db") }).unwrap();
    roll_back(&mut catalog, 1);
    assert_eq!(limits(&catalog), [9], "another function lists it");
}

#[test]
fn a_database_and_its_secret_stay_while_a_function_lists_it() {
    let mut catalog = with_secret();
    let remove_secret = || propose(Command::RemoveSecret { name: url_secret() });
    release(&mut catalog, plan(1, &["web"]).declaring(5).listing("db")).unwrap();
    assert!(refusal(catalog.apply(&remove_secret())).why.contains("web"));
    let pruned = release(&mut catalog, ReleasePlan { prune: true, ..plan(1, &["web"]).listing("db") });
    assert!(pruned.unwrap_err().why.contains("stays while the function web lists it"));

    let mut emptied = catalog.clone();
    release(&mut emptied, ReleasePlan { prune: true, ..plan(1, &[]) }).unwrap();
    assert!(emptied.databases.is_empty());

    release(&mut catalog, plan(1, &["web"])).unwrap();
    catalog.apply(&remove_secret()).accepted().unwrap();
    assert!(catalog.databases.is_empty() && catalog.apps[&shop()].owned.len() == 1);
}
