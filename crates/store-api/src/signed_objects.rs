//! Answers requests with signed URLs. The signature is the permission, so these requests need no token.

use std::sync::Arc;

use http::{
    HeaderMap, Method, Request, Response, StatusCode, Uri,
    header::{CACHE_CONTROL, CONTENT_DISPOSITION},
    request::Parts,
};
use onrush_invoke::Body;
use onrush_kv::{Consistency, KeyValueStore, StoreError};
use onrush_seams::WallClock;
use onrush_types::Code;
use tokio_util::sync::CancellationToken;

use crate::{
    ObjectInfo, ObjectStore,
    object_headers::{CUSTOM_METADATA, attachment},
    object_response::{is_cacheable, object_response, set_header},
    objects::{UploadTerms, not_found, upload},
    query::bad_request,
    refuse_internal_store,
    selection::Selection,
    signed_url::{UrlAction, UrlGrant, is_signed},
    single_use::upload_once,
};

/// Serves the objects of a cluster to requests with signed URLs.
#[derive(Clone)]
pub struct SignedObjects {
    objects: Arc<dyn ObjectStore>,
    keys: Arc<dyn KeyValueStore>,
    clock: Arc<dyn WallClock>,
}

impl SignedObjects {
    /// Serves these objects. `keys` records which single-use URLs were used.
    pub fn new(objects: Arc<dyn ObjectStore>, keys: Arc<dyn KeyValueStore>, clock: Arc<dyn WallClock>) -> Self {
        Self { objects, keys, clock }
    }

    /// Whether a URL is signed. Other paths below `/objects/` belong to the routes.
    pub fn is_signed(uri: &Uri) -> bool {
        is_signed(uri)
    }

    /// What a request with a signed URL may do. Needs neither its body nor I/O.
    ///
    /// # Errors
    /// `forbidden`, with the reason: the URL was altered, has expired, or is for an internal store.
    pub fn authorize(&self, method: &Method, uri: &Uri) -> Result<UrlGrant, StoreError> {
        let latest_seconds = |era| self.clock.latest_ms_since(era) / 1_000;
        let grant = UrlGrant::verify(method, uri, latest_seconds, |store| self.objects.url_keys(store))?;
        // Older builds sign such URLs.
        refuse_internal_store(grant.name.store.name.as_str())?;
        Ok(grant)
    }

    /// Does what the URL permits.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn answer(&self, grant: &UrlGrant, request: Request<Body>) -> Result<Response<Body>, StoreError> {
        let (parts, body) = request.into_parts();
        match (grant.action, &grant.nonce) {
            (UrlAction::Get, _) => self.download(grant, &parts).await,
            (UrlAction::Put, None) => self.upload(grant, &parts.headers, body, CancellationToken::new()).await,
            (UrlAction::Put, Some(nonce)) => {
                // In a task, so that an upload whose client disconnects still frees its URL.
                let abandoned = CancellationToken::new();
                let _waiting = abandoned.clone().drop_guard();
                let upload = self.clone().upload_once(grant.clone(), nonce.clone(), parts.headers, body, abandoned);
                let task = tokio::spawn(upload);
                task.await.map_err(|_| StoreError::new(Code::OutcomeUnknown, "the node stopped during the upload"))?
            }
        }
    }

    async fn upload_once(
        self,
        grant: UrlGrant,
        nonce: String,
        headers: HeaderMap,
        body: Body,
        abandoned: CancellationToken,
    ) -> Result<Response<Body>, StoreError> {
        upload_once(&*self.keys, &grant, &nonce, self.upload(&grant, &headers, body, abandoned)).await
    }

    async fn download(&self, grant: &UrlGrant, request: &Parts) -> Result<Response<Body>, StoreError> {
        let object = self.find(grant, request).await?;
        let mut response = object_response(&*self.objects, &object, request).await?;
        if is_cacheable(&response) {
            let end = object.expires_ms.map_or(grant.until, |expires_ms| grant.until.min(expires_ms / 1_000));
            let cache_control = object.headers.limit_caching(end.saturating_sub(self.now_seconds()));
            set_header(response.headers_mut(), CACHE_CONTROL, &cache_control);
            if let Some(filename) = &grant.filename {
                set_header(response.headers_mut(), CONTENT_DISPOSITION, &attachment(filename));
            }
        }
        Ok(response)
    }

    /// Reads this node's copy of the metadata, which costs no message. It may miss the latest writes, so an object that
    /// is not there, or fails the request's conditions, is looked up again. One that was replaced a moment ago may be
    /// read: clients and caches keep their copies for as long as the URL is valid.
    async fn find(&self, grant: &UrlGrant, request: &Parts) -> Result<ObjectInfo, StoreError> {
        if let Ok(Some(object)) = self.objects.head(&grant.name, Consistency::Local).await
            && Selection::new(request, &object.validators(), object.size)? != Selection::Failed
        {
            return Ok(object);
        }
        self.objects.head(&grant.name, Consistency::Fresh).await?.ok_or_else(|| not_found(&grant.name))
    }

    async fn upload(
        &self,
        grant: &UrlGrant,
        headers: &HeaderMap,
        body: Body,
        abandoned: CancellationToken,
    ) -> Result<Response<Body>, StoreError> {
        if headers.contains_key(CUSTOM_METADATA) {
            return Err(bad_request(format!("a signed URL cannot set {CUSTOM_METADATA}; remove that header")));
        }
        let terms = UploadTerms {
            media_type: grant.media_type.as_deref(),
            max_bytes: grant.max_bytes,
            expires_ms: grant.ttl_seconds.map(|ttl| self.clock.now_ms().saturating_add(ttl.saturating_mul(1_000))),
            abandoned,
        };
        let mut response = upload(&*self.objects, &grant.name, terms, headers, body).await?;
        if response.status() == StatusCode::NO_CONTENT {
            // Clients that were written for the presigned URLs of S3 expect 200.
            *response.status_mut() = StatusCode::OK;
        }
        Ok(response)
    }

    fn now_seconds(&self) -> u64 {
        self.clock.now_ms() / 1_000
    }
}

impl UrlGrant {
    /// The maximum size of the upload that it permits.
    pub const fn max_bytes(&self) -> Option<u64> {
        self.max_bytes
    }
}

#[cfg(test)]
mod tests;
