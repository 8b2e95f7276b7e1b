//! An open object store and its operations. `wasi:blobstore` calls it a container.

use std::sync::Arc;

use onrush_kv::{Consistency, KeyRange, MAX_PAGE_KEYS, StoreError};
use onrush_store_api::{NewObject, ObjectInfo, ObjectName, ObjectStore};
use onrush_types::{Code, StoreName};
use tokio::sync::Mutex;

use super::{bucket::parse_key, incoming_value::IncomingValue};

/// An open object store.
#[derive(Clone)]
pub(crate) struct Container {
    pub(super) objects: Arc<dyn ObjectStore>,
    store: StoreName,
}

impl Container {
    pub(super) fn new(objects: Arc<dyn ObjectStore>, store: StoreName) -> Self {
        Self { objects, store }
    }

    pub(super) fn name(&self) -> String {
        self.store.name.to_string()
    }

    pub(super) fn object(&self, key: &str) -> Result<ObjectName, StoreError> {
        Ok(ObjectName { store: self.store.clone(), key: parse_key(key)? })
    }

    pub(super) async fn has_object(self, key: String) -> Result<bool, StoreError> {
        Ok(self.objects.head(&self.object(&key)?, Consistency::Fresh).await?.is_some())
    }

    pub(super) async fn find(&self, key: &str) -> Result<ObjectInfo, StoreError> {
        let found = self.objects.head(&self.object(key)?, Consistency::Fresh).await?;
        let missing = || StoreError::new(Code::NotFound, format!("container {} has no object {key:?}", self.name()));
        found.ok_or_else(missing)
    }

    /// The bytes from `start` to `end`, both included, as far as the object has them.
    pub(super) async fn get_data(self, key: String, start: u64, end: u64) -> Result<IncomingValue, StoreError> {
        let object = self.find(&key).await?;
        let end = end.saturating_add(1).min(object.size);
        Ok(IncomingValue { objects: self.objects, range: start.min(end)..end, object })
    }

    /// Succeeds for objects that do not exist.
    pub(super) async fn delete_objects(self, keys: Vec<String>) -> Result<(), StoreError> {
        for key in keys {
            self.objects.delete(&self.object(&key)?).await?;
        }
        Ok(())
    }

    /// Deletes all objects.
    pub(super) async fn clear(self) -> Result<(), StoreError> {
        let names = ObjectNames::new(self.clone());
        loop {
            let (keys, is_last) = names.clone().read(MAX_PAGE_KEYS as u64).await?;
            self.clone().delete_objects(keys).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Copies an object to another container or key.
    pub(super) async fn copy(self, key: String, target: Self, target_key: String) -> Result<(), StoreError> {
        let object = self.find(&key).await?;
        let body = self.objects.read(&object, None).await?;
        let ObjectInfo { content_type, headers, expires_ms, .. } = object;
        let copy = NewObject { headers, expires_ms, ..NewObject::new(content_type, body) };
        target.objects.put(&target.object(&target_key)?, copy).await.map(drop)
    }

    /// Copies an object, then deletes the original.
    pub(super) async fn rename(self, key: String, target: Self, target_key: String) -> Result<(), StoreError> {
        if self.store == target.store && key == target_key {
            return self.find(&key).await.map(drop);
        }
        self.clone().copy(key.clone(), target, target_key).await?;
        self.delete_objects(vec![key]).await
    }
}

/// The names of a container's objects, which a guest reads step by step.
#[derive(Clone)]
pub(crate) struct ObjectNames {
    container: Container,
    /// What comes next.
    range: Arc<Mutex<KeyRange>>,
}

impl ObjectNames {
    pub(super) fn new(container: Container) -> Self {
        Self { container, range: Arc::default() }
    }

    /// Up to `count` further names, and whether they are the last ones. There may be fewer although others follow.
    pub(super) async fn read(self, count: u64) -> Result<(Vec<String>, bool), StoreError> {
        let mut range = self.range.lock().await;
        range.limit = usize::try_from(count).unwrap_or(MAX_PAGE_KEYS).min(MAX_PAGE_KEYS);
        if range.limit == 0 {
            return Ok((Vec::new(), false));
        }
        let page = self.container.objects.list(&self.container.store, &range, Consistency::Fresh).await?;
        if let Some((last, _)) = page.objects.last() {
            range.after = Some(last.clone());
        }
        Ok((page.objects.iter().map(|(key, _)| key.to_string()).collect(), !page.has_more))
    }

    /// Skips names. Returns how many, and whether they were the last ones.
    pub(super) async fn skip(self, count: u64) -> Result<(u64, bool), StoreError> {
        let mut skipped = 0;
        while skipped < count {
            let (names, is_last) = self.clone().read(count - skipped).await?;
            skipped += names.len() as u64;
            if is_last {
                return Ok((skipped, true));
            }
        }
        Ok((skipped, false))
    }
}

#[cfg(test)]
mod tests {
    use onrush_invoke::Body;
    use onrush_store_api::fake::FakeObjectStore;

    use super::*;

    fn container(name: &str) -> Container {
        let store = StoreName::new("shop".parse().unwrap(), name.parse().unwrap());
        Container::new(Arc::new(FakeObjectStore::default()), store)
    }

    async fn put(container: &Container, key: &str, content: &'static str) {
        let object = NewObject::new("text/plain", Body::from(content));
        container.objects.put(&container.object(key).unwrap(), object).await.unwrap();
    }

    async fn read(container: &Container, key: &str, start: u64, end: u64) -> Vec<u8> {
        container.clone().get_data(key.to_owned(), start, end).await.unwrap().read_whole().await.unwrap()
    }

    #[tokio::test]
    async fn a_range_includes_its_last_byte() {
        let container = container("photos");
        put(&container, "a", "0123456789").await;
        for (start, end, expected) in [(0, u64::MAX, "0123456789"), (2, 3, "23"), (9, 20, "9"), (10, 20, "")] {
            assert_eq!(read(&container, "a", start, end).await, expected.as_bytes(), "{start}-{end}");
        }
        let missing = container.get_data("b".to_owned(), 0, 1).await.err().unwrap();
        assert_eq!(missing.code(), Code::NotFound);
    }

    #[tokio::test]
    async fn names_are_read_skipped_and_cleared() {
        let container = container("photos");
        for key in ["a", "b", "c", "d"] {
            put(&container, key, "x").await;
        }
        let names = ObjectNames::new(container.clone());
        assert_eq!(names.clone().read(1).await, Ok((vec!["a".to_owned()], false)));
        assert_eq!(names.clone().skip(2).await, Ok((2, false)));
        assert_eq!(names.read(9).await, Ok((vec!["d".to_owned()], true)));
        container.clone().clear().await.unwrap();
        assert_eq!(ObjectNames::new(container).read(9).await, Ok((Vec::new(), true)));
    }

    #[tokio::test]
    async fn an_object_is_copied_and_moved() {
        let container = container("photos");
        put(&container, "a", "x").await;
        container.clone().copy("a".to_owned(), container.clone(), "b".to_owned()).await.unwrap();
        container.clone().rename("b".to_owned(), container.clone(), "c".to_owned()).await.unwrap();
        container.clone().rename("c".to_owned(), container.clone(), "c".to_owned()).await.unwrap();
        let names = ObjectNames::new(container.clone()).read(9).await.unwrap().0;
        assert_eq!(names, ["a", "c"]);
        assert_eq!(container.find("c").await.unwrap().content_type, "text/plain");
    }
}
