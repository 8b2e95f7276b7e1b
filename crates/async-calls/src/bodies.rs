//! Request and response bodies. Small bodies are stored inline with the call, large ones in the object store.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use onrush_invoke::{Body, BodyError};
use onrush_kv::StoreError;
use onrush_types::{Code, InvocationId, Label};

use crate::{
    CallQueue, Pressure,
    record::{EndedCall, LargeBody, StoredBody, StoredRequest},
};

/// Maximum size of an inline body.
pub(crate) const MAX_INLINE_BYTES: usize = 64 << 10;

/// Maximum size of an inline body in a namespace that is far above its share.
const MAX_INLINE_BYTES_IF_OVERFULL: usize = 256;

/// Distinguishes the two bodies of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BodyPart {
    /// The request body.
    Request,
    /// The response body.
    Reply,
}

/// Identifies a large body in the object store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BodyName {
    /// The namespace whose quota the body counts against.
    pub namespace: Label,
    /// The call that owns the body. A body of a workflow run has an id of its own.
    pub id: InvocationId,
    /// A call can have one large body in each direction.
    pub part: BodyPart,
}

/// Stores large bodies. The object store implements it.
#[async_trait]
pub trait BodyStore: Send + Sync + 'static {
    /// Stores or replaces a body until `expires_ms`, in milliseconds since the Unix epoch. Returns once a majority has
    /// it on disk.
    ///
    /// # Errors
    /// `too_large` above `max_bytes`, or the object store is unavailable.
    async fn put(&self, name: &BodyName, body: Body, max_bytes: u64, expires_ms: u64) -> Result<LargeBody, StoreError>;

    /// Reads a body that has not expired.
    ///
    /// # Errors
    /// `not_found` if the body is gone, or the object store is unavailable.
    async fn read(&self, body: &LargeBody) -> Result<Body, StoreError>;

    /// Deletes a body before it expires.
    ///
    /// # Errors
    /// The object store is unavailable.
    async fn delete(&self, name: &BodyName) -> Result<(), StoreError>;
}

/// `None` on a node without an object store.
pub(crate) type Bodies = Option<Arc<dyn BodyStore>>;

/// Reads a body. Returns a small body inline, and writes a large one to the object store.
pub(crate) async fn store_body(
    bodies: &Bodies,
    name: &BodyName,
    mut body: Body,
    max_bytes: u64,
    expires_ms: u64,
) -> Result<StoredBody, StoreError> {
    let (prefix, is_complete) = read_prefix(&mut body).await.map_err(to_store_error)?;
    if is_complete {
        if prefix.len() as u64 > max_bytes {
            return Err(StoreError::new(Code::TooLarge, format!("the body is larger than {max_bytes} bytes")));
        }
        return Ok(StoredBody::Inline(prefix));
    }

    let Some(bodies) = bodies else {
        let why = format!("the body is larger than {MAX_INLINE_BYTES} bytes, and this node has no object store");
        return Err(StoreError::new(Code::TooLarge, why));
    };
    bodies.put(name, join(prefix, body), max_bytes, expires_ms).await.map(StoredBody::Object)
}

/// Opens a stored body, whether it is inline or in the object store.
pub(crate) async fn load_body(bodies: &Bodies, body: &StoredBody) -> Result<Body, StoreError> {
    match (body, bodies) {
        (StoredBody::Inline(bytes), _) => Ok(Body::whole(bytes.clone())),
        (StoredBody::Object(large), Some(bodies)) => bodies.read(large).await,
        (StoredBody::Object(_), None) => Err(StoreError::new(Code::Unavailable, "this node has no object store")),
        (StoredBody::TooLarge, _) => Err(StoreError::new(Code::TooLarge, "the body was too large to be stored")),
    }
}

/// The large bodies of an ended call that nothing else refers to. A callback, a destination or a later step of a
/// workflow may still need its response.
pub(crate) fn unshared_bodies(id: InvocationId, ended: &EndedCall, request: Option<&StoredRequest>) -> Vec<BodyName> {
    let policy = &ended.call.policy;
    let is_shared = policy.callback.is_some() || policy.owner.is_some() || ended.destination().is_some();
    let response = ended.answer.as_ref().filter(|_| !is_shared);
    let parts = [
        (BodyPart::Request, request.map(|request| &request.body)),
        (BodyPart::Reply, response.map(|response| &response.body)),
    ];
    let large = parts.into_iter().filter(|(_, body)| matches!(body, Some(StoredBody::Object(_))));
    large.map(|(part, _)| BodyName { namespace: ended.call.function.namespace.clone(), id, part }).collect()
}

impl CallQueue {
    /// Stores a body that belongs to accepted work and therefore cannot be refused. While the namespace is overfull,
    /// all but the smallest bodies become objects, so that its usage of the call store stops growing.
    pub(crate) async fn store_needed_body(
        &self,
        name: &BodyName,
        body: Body,
        max_bytes: u64,
        expires_ms: u64,
    ) -> Result<StoredBody, StoreError> {
        let stored = store_body(&self.deps.bodies, name, body, max_bytes, expires_ms).await?;
        if let (StoredBody::Inline(bytes), Some(bodies)) = (&stored, &self.deps.bodies)
            && bytes.len() > MAX_INLINE_BYTES_IF_OVERFULL
            && self.check_space(&name.namespace, Pressure::Overfull).await.is_err()
        {
            match bodies.put(name, Body::whole(bytes.clone()), max_bytes, expires_ms).await {
                Err(error) if error.code() != Code::TooLarge => tracing::debug!(%error, "body stays in its row"),
                object => return object.map(StoredBody::Object),
            }
        }
        Ok(stored)
    }

    /// Deletes large bodies that are no longer needed. If that fails, they expire.
    pub(crate) async fn delete_bodies(&self, names: &[BodyName]) {
        let Some(bodies) = &self.deps.bodies else { return };
        for name in names {
            if let Err(error) = bodies.delete(name).await {
                tracing::debug!(id = %name.id, %error, "body of a call was not deleted and expires later");
            }
        }
    }
}

/// Reads until the body ends or exceeds the inline limit. Returns the bytes and whether they are the whole body. A
/// large body that is already in memory is left untouched.
async fn read_prefix(body: &mut Body) -> Result<(Bytes, bool), BodyError> {
    if let Some(whole) = body.as_whole() {
        let is_small = whole.len() <= MAX_INLINE_BYTES;
        // Copied, because the slice would keep the connection's much larger buffer alive.
        return Ok(if is_small { (Bytes::copy_from_slice(&whole), true) } else { (Bytes::new(), false) });
    }

    let mut prefix = BytesMut::new();
    while prefix.len() <= MAX_INLINE_BYTES {
        let Some(frame) = body.frame().await else { return Ok((prefix.freeze(), true)) };
        if let Ok(data) = frame?.into_data() {
            prefix.extend_from_slice(&data);
        }
    }
    Ok((prefix.freeze(), false))
}

fn join(prefix: Bytes, rest: Body) -> Body {
    if prefix.is_empty() {
        return rest;
    }
    let first = stream::iter([Ok::<_, BodyError>(Frame::data(prefix))]);
    Body::stream(StreamBody::new(first.chain(BodyStream::new(rest))))
}

pub(crate) fn to_store_error(error: BodyError) -> StoreError {
    StoreError::new(error.code, error.message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::FakeBodies;

    fn name() -> BodyName {
        BodyName { namespace: "shop".parse().unwrap(), id: InvocationId::new(), part: BodyPart::Request }
    }

    fn chunks(count: usize, size: usize) -> Body {
        let frames = (0..count).map(move |_| Ok::<_, BodyError>(Frame::data(Bytes::from(vec![7; size]))));
        Body::stream(StreamBody::new(stream::iter(frames)))
    }

    #[tokio::test]
    async fn small_bodies_are_part_of_the_call_and_large_ones_are_objects() {
        let bodies: Bodies = Some(Arc::new(FakeBodies::default()));
        for (body, size, is_inline) in [
            (Body::empty(), 0, true),
            (Body::whole(vec![7; MAX_INLINE_BYTES]), MAX_INLINE_BYTES, true),
            (Body::whole(vec![7; MAX_INLINE_BYTES + 1]), MAX_INLINE_BYTES + 1, false),
            (chunks(3, 10), 30, true),
            (chunks(30, 5_000), 150_000, false),
        ] {
            let stored = store_body(&bodies, &name(), body, 1 << 20, 9).await.unwrap();
            assert_eq!(matches!(stored, StoredBody::Inline(_)), is_inline, "{size}");
            let read = load_body(&bodies, &stored).await.unwrap().collect(1 << 20).await.unwrap();
            assert!(read.len() == size && read.iter().all(|byte| *byte == 7), "{size}");
        }
    }

    #[tokio::test]
    async fn a_body_over_the_limit_is_refused() {
        let bodies: Bodies = Some(Arc::new(FakeBodies::default()));
        for (body, bodies) in [(chunks(3, 10), &bodies), (chunks(30, 5_000), &bodies), (chunks(30, 5_000), &None)] {
            let refused = store_body(bodies, &name(), body, 20, 9).await.unwrap_err();
            assert_eq!(refused.code(), Code::TooLarge, "{refused}");
        }
    }
}
