use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use async_trait::async_trait;
use onrush_kv::{KeyPage, KeyRange, StoreUsage, fake::FakeKeyValueStore};
use onrush_types::Label;

use super::{
    Evaluation::{Failed, NotModified, Proceed},
    *,
};
use crate::test_client::headers;

const SAME: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
const BEFORE: &str = "Sun, 06 Nov 1994 08:49:36 GMT";

fn current() -> Validators {
    Validators::new("ab", Some(784_111_777_900))
}

#[test]
fn the_conditions_of_a_read_are_evaluated_in_the_order_of_the_standard() {
    for (fields, expected) in [
        (r#"if-match: "ab""#.to_owned(), Proceed),
        ("if-match: ab".to_owned(), Proceed),
        ("if-match: *".to_owned(), Proceed),
        (r#"if-match: "x,y" ,, "ab""#.to_owned(), Proceed),
        ("if-match: \"x\"\nif-match: \"ab\"".to_owned(), Proceed),
        (r#"if-match: "x""#.to_owned(), Failed),
        (r#"if-match: W/"ab""#.to_owned(), Failed),
        (format!("if-unmodified-since: {SAME}"), Proceed),
        (format!("if-unmodified-since: {BEFORE}"), Failed),
        ("if-unmodified-since: Sunday, 06-Nov-94 08:49:36 GMT".to_owned(), Failed),
        ("if-unmodified-since: yesterday".to_owned(), Proceed),
        (format!("if-match: \"ab\"\nif-unmodified-since: {BEFORE}"), Proceed),
        ("if-match: \"x\"\nif-none-match: \"ab\"".to_owned(), Failed),
        (r#"if-none-match: "x", W/"ab""#.to_owned(), NotModified),
        ("if-none-match: *".to_owned(), NotModified),
        (r#"if-none-match: "x,"ab""#.to_owned(), Proceed),
        (format!("if-modified-since: {SAME}"), NotModified),
        (format!("if-modified-since: {BEFORE}"), Proceed),
        (format!("if-modified-since: {SAME}\nif-modified-since: {SAME}"), Proceed),
        (format!("if-none-match: \"x\"\nif-modified-since: {SAME}"), Proceed),
    ] {
        let conditions = Preconditions::for_read(&headers(&fields)).unwrap();
        assert_eq!(conditions.evaluate(Some(&current())), expected, "{fields}");
    }
}

#[test]
fn the_conditions_of_a_write_depend_on_whether_something_exists() {
    for (fields, if_present, if_missing) in [
        ("if-match: *".to_owned(), true, false),
        (r#"if-match: "ab""#.to_owned(), true, false),
        ("if-none-match: *".to_owned(), false, true),
        (r#"if-none-match: "ab""#.to_owned(), false, true),
        (r#"if-none-match: "x""#.to_owned(), true, true),
        (format!("if-unmodified-since: {BEFORE}"), false, true),
        (format!("if-modified-since: {SAME}"), true, true),
    ] {
        let conditions = Preconditions::for_write(&headers(&fields)).unwrap();
        assert_eq!(conditions.permit_write(Some(&current())), if_present, "{fields}");
        assert_eq!(conditions.permit_write(None), if_missing, "{fields}");
    }
}

#[test]
fn a_malformed_tag_is_refused() {
    for value in ["", "yesterday", "\"a", "\"a\" \"b\"", "\"*\"", "*, \"a\"", "w/\"a\""] {
        for name in ["if-match", "if-none-match"] {
            let error = Preconditions::for_write(&headers(&format!("{name}: {value}"))).unwrap_err();
            assert!(error.code() == Code::BadRequest && error.to_string().contains(name), "{value}: {error}");
        }
    }
}

/// Writes the key again after each of the first reads.
struct ContendedStore {
    inner: FakeKeyValueStore,
    interferences: AtomicUsize,
}

#[async_trait]
impl KeyValueStore for ContendedStore {
    async fn get(&self, store: &StoreName, keys: &[Key], how: Consistency) -> Result<Vec<Option<Entry>>, StoreError> {
        let entries = self.inner.get(store, keys, how).await;
        if self.interferences.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok() {
            self.write(store, vec![Write::new(keys[0].clone(), add_one())]).await?;
        }
        entries
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, how: Consistency) -> Result<KeyPage, StoreError> {
        self.inner.list(store, range, how).await
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        self.inner.write(store, writes).await
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        self.inner.stores(namespace).await
    }
}

const fn add_one() -> Change {
    Change::Add { amount: 1, expires_ms: None }
}

#[tokio::test]
async fn conditions_are_evaluated_again_after_a_concurrent_write() {
    let store = StoreName::new("shop".parse().unwrap(), "votes".parse().unwrap());
    let key: Key = "a".parse().unwrap();
    for (field, interferences, expected) in [
        ("if-match: *", 2, Ok(vec![4])),
        (r#"if-match: "1", "9""#, 1, Err(Code::Conflict)),
        ("if-match: *", MAX_ATTEMPTS, Err(Code::Overloaded)),
    ] {
        let keys = ContendedStore { inner: FakeKeyValueStore::default(), interferences: interferences.into() };
        keys.write(&store, vec![Write::new(key.clone(), add_one())]).await.unwrap();
        let conditions = Preconditions::for_write(&headers(field)).unwrap();
        let written =
            conditions.write(&keys, &store, &key, add_one(), |entry| Ok(Validators::new(entry.revision, None)));
        assert_eq!(written.await.map(|written| written.counters).map_err(|error| error.code()), expected, "{field}");
    }
}
