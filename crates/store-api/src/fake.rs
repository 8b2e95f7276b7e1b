//! Object stores in memory, and a clock that tests set.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, AtomicU64, Ordering::SeqCst},
    },
};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_invoke::Body;
use onrush_kv::{Conflict, Consistency, KeyRange, MAX_PAGE_KEYS, StoreError};
use onrush_seams::WallClock;
use onrush_types::{Code, Digest, StoreName};
use sha2::{Digest as _, Sha256};

use crate::{NewObject, ObjectInfo, ObjectName, ObjectPage, ObjectStore, Preconditions, UrlKey};

/// A clock that stands still until a test sets it, in milliseconds since 1970.
#[derive(Default)]
pub struct FakeClock(pub AtomicU64);

impl FakeClock {
    /// A clock that shows this time.
    pub fn at(now_ms: u64) -> Self {
        Self(AtomicU64::new(now_ms))
    }
}

impl WallClock for FakeClock {
    fn now_ms(&self) -> u64 {
        self.0.load(SeqCst)
    }
}

/// Object stores in memory. None expires.
#[derive(Default)]
pub struct FakeObjectStore {
    objects: Mutex<BTreeMap<ObjectName, (ObjectInfo, Bytes)>>,
    last_depth: AtomicU32,
    now_ms: AtomicU64,
}

impl FakeObjectStore {
    /// The depth that a caller has named last.
    pub fn last_depth(&self) -> u32 {
        self.last_depth.load(SeqCst)
    }

    /// Sets the time of the next objects, which is 0 at first.
    pub fn set_time(&self, now_ms: u64) {
        self.now_ms.store(now_ms, SeqCst);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ObjectName, (ObjectInfo, Bytes)>> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl ObjectStore for FakeObjectStore {
    async fn put_if(
        &self,
        name: &ObjectName,
        object: NewObject,
        conditions: &Preconditions,
    ) -> Result<ObjectInfo, StoreError> {
        let limit = object.max_bytes.map_or(usize::MAX, |max| usize::try_from(max).unwrap_or(usize::MAX));
        let bytes = object.body.collect(limit).await;
        let bytes = bytes.map_err(|error| StoreError::new(error.code, error.message))?;
        if object.abandoned.is_cancelled() {
            return Err(StoreError::new(Code::BadRequest, "the client has disconnected"));
        }
        let info = ObjectInfo {
            digest: Digest(Sha256::digest(&bytes).into()),
            size: bytes.len() as u64,
            content_type: object.content_type,
            headers: object.headers,
            modified_ms: self.now_ms.load(SeqCst),
            expires_ms: object.expires_ms,
        };
        let mut objects = self.lock();
        if !conditions.permit_write(objects.get(name).map(|(current, _)| current.validators()).as_ref()) {
            return Err(Conflict { key: name.key.clone(), revision: None }.into());
        }
        objects.insert(name.clone(), (info.clone(), bytes));
        Ok(info)
    }

    async fn head(&self, name: &ObjectName, _: Consistency) -> Result<Option<ObjectInfo>, StoreError> {
        Ok(self.lock().get(name).map(|(info, _)| info.clone()))
    }

    async fn read(&self, object: &ObjectInfo, range: Option<Range<u64>>) -> Result<Body, StoreError> {
        let objects = self.lock();
        let bytes = objects.values().find(|(info, _)| info.digest == object.digest).map(|(_, bytes)| bytes.clone());
        let bytes = bytes.unwrap_or_default();
        let position = |at: u64| usize::try_from(at).unwrap_or(usize::MAX);
        Ok(Body::whole(
            range.map_or_else(|| bytes.clone(), |range| bytes.slice(position(range.start)..position(range.end))),
        ))
    }

    async fn delete_if(&self, name: &ObjectName, conditions: &Preconditions) -> Result<bool, StoreError> {
        let mut objects = self.lock();
        if objects.get(name).is_some_and(|(current, _)| !conditions.permit_write(Some(&current.validators()))) {
            return Err(Conflict { key: name.key.clone(), revision: None }.into());
        }
        Ok(objects.remove(name).is_some())
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, _: Consistency) -> Result<ObjectPage, StoreError> {
        let objects = self.lock();
        let is_listed = |name: &ObjectName| {
            let is_after = range.after.as_ref().is_none_or(|after| name.key > *after);
            name.store == *store && is_after && name.key.as_str().starts_with(&range.prefix)
        };
        let listed = objects.iter().filter(|(name, _)| is_listed(name));
        let mut listed: Vec<_> = listed.map(|(name, (info, _))| (name.key.clone(), info.clone())).collect();
        let limit = if range.limit == 0 { MAX_PAGE_KEYS } else { range.limit };
        let has_more = listed.len() > limit;
        listed.truncate(limit);
        Ok(ObjectPage { objects: listed, has_more })
    }

    fn at_depth(&self, depth: u32) -> Option<Arc<dyn ObjectStore>> {
        self.last_depth.store(depth, SeqCst);
        None
    }

    fn url_keys(&self, _: &StoreName) -> Vec<UrlKey> {
        vec![UrlKey([7; 32])]
    }
}
