//! Reads sources into memory, within a budget that all requests of a node share.

use std::sync::Arc;

use bytes::Bytes;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use moka::sync::Cache;
use onrush_invoke::{Body, InvokeError};
use onrush_system::{ByteBudget, ByteLease};
use onrush_types::{Code, Label};
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::{PictureError, Refusal, internal};

/// The component's own limit.
const MAX_SOURCE_BYTES: usize = 64 << 20;

/// For the sources of all namespaces.
const BUDGET_BYTES: u64 = 256 << 20;

/// How many sources each namespace may hold beyond the budget. With these, readers that have a part of their source
/// never wait for each other, and slow ones delay only their own namespace.
const SOURCES_BEYOND_BUDGET: usize = 4;

/// Concurrent downloads of each namespace.
const DOWNLOADS: usize = 32;

/// Larger sources are hashed off the threads that serve sockets.
const MAX_INLINE_HASH_BYTES: usize = 512 << 10;

/// What identifies a source, wherever it comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SourceId {
    /// The BLAKE3 hash of its content.
    pub(crate) digest: [u8; 32],
    /// Its results also depend on the function's fonts.
    pub(crate) is_svg: bool,
    /// It can only be served as it is.
    #[serde(default)]
    pub(crate) is_avif: bool,
}

pub(crate) fn is_svg(content: &[u8]) -> bool {
    let is_utf16 = matches!(content, [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..]);
    is_utf16 || content.trim_prefix("\u{feff}".as_bytes()).trim_ascii_start().starts_with(b"<")
}

impl SourceId {
    pub(crate) async fn of(content: &Bytes) -> Result<Self, InvokeError> {
        // The component reads no other file of this family either.
        let is_avif = content.get(4..8) == Some(b"ftyp");
        let hash = if content.len() <= MAX_INLINE_HASH_BYTES {
            blake3::hash(content)
        } else {
            let content = content.clone();
            tokio::task::spawn_blocking(move || blake3::hash(&content)).await.map_err(internal)?
        };
        Ok(Self { digest: hash.into(), is_svg: is_svg(content), is_avif })
    }
}

/// Bounds the memory of the sources on a node.
pub struct SourceReader {
    budget: Arc<ByteBudget>,
    namespaces: Cache<Label, NamespaceLimits>,
}

#[derive(Clone)]
struct NamespaceLimits {
    beyond_budget: Arc<Semaphore>,
    downloads: Arc<Semaphore>,
}

/// Content that counts until its last reference is dropped.
struct CountedContent {
    bytes: Vec<u8>,
    share: ByteLease,
    beyond_budget: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for CountedContent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl SourceReader {
    /// A node has one.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { budget: ByteBudget::named("picture_sources", BUDGET_BYTES), namespaces: Cache::new(10_000) })
    }

    /// A body that is in memory already is neither copied nor counted. `announced` is its `content-length`.
    pub(crate) async fn read(
        &self,
        namespace: &Label,
        body: Body,
        announced: Option<u64>,
    ) -> Result<Bytes, PictureError> {
        let expected = usize::try_from(announced.unwrap_or(0).max(body.size_hint().lower())).unwrap_or(usize::MAX);
        check_size(expected)?;
        let content = match body.as_whole() {
            Some(bytes) => bytes,
            None => Bytes::from_owner(self.read_stream(namespace, body, expected).await?),
        };
        if content.is_empty() {
            return Err(Refusal::not_a_picture("the source is empty").into());
        }
        Ok(content)
    }

    async fn read_stream(
        &self,
        namespace: &Label,
        mut body: Body,
        expected: usize,
    ) -> Result<CountedContent, PictureError> {
        // Pages that are not written yet are not resident.
        let mut content = CountedContent {
            bytes: Vec::with_capacity(expected),
            share: self.budget.empty_lease(),
            beyond_budget: None,
        };
        while let Some(frame) = body.frame().await {
            let incomplete = |error| InvokeError::interrupted(Code::Unavailable, format!("incomplete source: {error}"));
            let Ok(data) = frame.map_err(incomplete)?.into_data() else { continue };
            check_size(content.bytes.len() + data.len())?;
            if content.beyond_budget.is_none() && !content.share.try_grow(data.len() as u64) {
                content.beyond_budget = self.limits(namespace).beyond_budget.acquire_owned().await.ok();
            }
            content.bytes.extend_from_slice(&data);
        }
        Ok(content)
    }

    /// Waits until the namespace may start another download.
    pub(crate) async fn admit_download(&self, namespace: &Label) -> Option<OwnedSemaphorePermit> {
        self.limits(namespace).downloads.acquire_owned().await.ok()
    }

    fn limits(&self, namespace: &Label) -> NamespaceLimits {
        self.namespaces.get_with_by_ref(namespace, || NamespaceLimits {
            beyond_budget: Arc::new(Semaphore::new(SOURCES_BEYOND_BUDGET)),
            downloads: Arc::new(Semaphore::new(DOWNLOADS)),
        })
    }
}

fn check_size(bytes: usize) -> Result<(), Refusal> {
    if bytes > MAX_SOURCE_BYTES {
        return Err(Refusal::of_code(
            Code::TooLarge,
            format!("the source is larger than {} MiB", MAX_SOURCE_BYTES >> 20),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn beyond_the_budget_a_namespace_waits_only_for_its_own_sources() {
        let reader = SourceReader { budget: ByteBudget::new(5), namespaces: Cache::new(10) };
        let [busy, quiet]: [Label; 2] = ["busy", "quiet"].map(|name| name.parse().unwrap());
        let read = |namespace| reader.read(namespace, Body::stream(Body::from("photo")), None).now_or_never();

        let mut held: Vec<_> = (0..=SOURCES_BEYOND_BUDGET).map(|_| read(&busy).unwrap().unwrap()).collect();
        assert!(read(&busy).is_none());
        assert!(read(&quiet).is_some());
        held.remove(0);
        assert!(read(&busy).is_some());
    }

    #[tokio::test]
    async fn an_announced_size_is_refused_before_the_body_is_read() {
        let endless =
            http_body_util::StreamBody::new(futures::stream::pending::<Result<http_body::Frame<Bytes>, InvokeError>>());
        let refused = SourceReader::new().read(&Label::default_namespace(), Body::stream(endless), Some(1 << 30)).await;
        assert_matches!(refused, Err(PictureError::Refused(Refusal { status: 413, .. })));
    }
}
