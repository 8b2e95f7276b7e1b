//! The interface of object stores: named bytes of any size.

use std::{fmt, ops::Range, sync::Arc};

use async_trait::async_trait;
use onrush_invoke::Body;
use onrush_kv::{Consistency, Key, KeyRange, StoreError};
use onrush_types::{Digest, StoreName};
use tokio_util::sync::CancellationToken;

use crate::{ObjectHeaders, Preconditions, Validators};

/// An object's full name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectName {
    /// The store.
    pub store: StoreName,
    /// The key in the store, such as `photos/cat.jpg`.
    pub key: Key,
}

/// What is known about a stored object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectInfo {
    /// The sha256 of its bytes, which is also its entity tag.
    pub digest: Digest,
    /// The number of bytes.
    pub size: u64,
    /// The media type.
    pub content_type: String,
    /// The other headers of its downloads.
    pub headers: ObjectHeaders,
    /// When it was stored, in milliseconds since 1970.
    pub modified_ms: u64,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
}

impl ObjectInfo {
    /// What conditions are compared with.
    pub fn validators(&self) -> Validators {
        Validators::new(self.digest, Some(self.modified_ms))
    }
}

/// An object that is to be stored.
#[derive(Debug)]
pub struct NewObject {
    /// The media type.
    pub content_type: String,
    /// The other headers of its downloads.
    pub headers: ObjectHeaders,
    /// The bytes.
    pub body: Body,
    /// The largest size that is accepted, beside the store's own limit.
    pub max_bytes: Option<u64>,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Cancelled when the client has gone, if the upload runs in a task of its own. Unlike a dropped upload, it then
    /// tells whether it may have stored the object.
    pub abandoned: CancellationToken,
}

impl NewObject {
    /// A permanent object without further headers, and without a size limit of its own.
    pub fn new(content_type: impl Into<String>, body: Body) -> Self {
        let content_type = content_type.into();
        let abandoned = CancellationToken::new();
        Self { content_type, headers: ObjectHeaders::default(), body, max_bytes: None, expires_ms: None, abandoned }
    }
}

/// Some objects of a store, in the order of their keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ObjectPage {
    /// The keys with their objects.
    pub objects: Vec<(Key, ObjectInfo)>,
    /// Whether there are further objects.
    pub has_more: bool,
}

/// A key that signs the URLs of a store's objects. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq)]
pub struct UrlKey(pub [u8; 32]);

impl fmt::Debug for UrlKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UrlKey(..)")
    }
}

/// All object stores of a cluster. A store exists as long as it has objects.
#[async_trait]
pub trait ObjectStore: Send + Sync + 'static {
    /// Stores an object or replaces it. When this returns, it survives the loss of as many nodes as Raft does.
    ///
    /// # Errors
    /// [`StoreError`]; with `too_large`, nothing was stored.
    async fn put(&self, name: &ObjectName, object: NewObject) -> Result<ObjectInfo, StoreError> {
        self.put_if(name, object, &Preconditions::default()).await
    }

    /// Like [`put`](Self::put), if the conditions hold once all bytes have arrived.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if they do not hold; nothing was stored then.
    async fn put_if(
        &self,
        name: &ObjectName,
        object: NewObject,
        conditions: &Preconditions,
    ) -> Result<ObjectInfo, StoreError>;

    /// What is known about an object; none if it does not exist or has expired.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn head(&self, name: &ObjectName, consistency: Consistency) -> Result<Option<ObjectInfo>, StoreError>;

    /// The bytes of an object, or a range of them, which must lie within its size.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn read(&self, object: &ObjectInfo, range: Option<Range<u64>>) -> Result<Body, StoreError>;

    /// Deletes an object; false if there is none.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn delete(&self, name: &ObjectName) -> Result<bool, StoreError> {
        self.delete_if(name, &Preconditions::default()).await
    }

    /// Like [`delete`](Self::delete), if the conditions hold. They do not count if there is no such object.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if they do not hold; nothing was deleted then.
    async fn delete_if(&self, name: &ObjectName, conditions: &Preconditions) -> Result<bool, StoreError>;

    /// Some objects of a store, in the order of their keys.
    ///
    /// # Errors
    /// [`StoreError`].
    async fn list(
        &self,
        store: &StoreName,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<ObjectPage, StoreError>;

    /// The keys that sign URLs of a store's objects: the first one signs, and all are accepted. The same on every node.
    /// None if there are no signed URLs.
    fn url_keys(&self, _store: &StoreName) -> Vec<UrlKey> {
        Vec::new()
    }

    /// The same stores for a caller that this many calls have led to, so that loops of triggers end. None if changes
    /// start no calls.
    fn at_depth(&self, _depth: u32) -> Option<Arc<dyn ObjectStore>> {
        None
    }
}
