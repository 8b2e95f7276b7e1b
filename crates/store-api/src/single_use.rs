//! Uploads whose signed URL works once in the whole cluster.
//!
//! The URL has a nonce. An upload first creates a key with that name, which only one can do, and deletes the key again
//! if it has certainly stored nothing. The key outlasts the URL, so deleting the object does not renew the URL.

use bytes::Bytes;
use http::Response;
use onrush_invoke::Body;
use onrush_kv::{Change, Condition, KeyValueStore, StoreError, Write};
use onrush_seams::{Entropy as _, OsEntropy};
use onrush_types::{Code, Label, StoreName};

use crate::{
    query::parse_key,
    signed_url::{UrlGrant, forbidden},
};

/// The key-value store in each namespace with the nonces of its used URLs.
const USED_URLS_STORE: &str = "onrush-uploads";

/// How long a key outlasts its URL, in case a gateway's clock is behind.
const MARGIN_SECONDS: u64 = 3_600;

pub(crate) fn new_nonce() -> String {
    format!("{:016x}{:016x}", OsEntropy.next_u64(), OsEntropy.next_u64())
}

/// Runs `upload`, unless another request with this nonce has succeeded or is running. If this future is dropped, the
/// URL stays used.
pub(crate) async fn upload_once(
    keys: &dyn KeyValueStore,
    grant: &UrlGrant,
    nonce: &str,
    upload: impl Future<Output = Result<Response<Body>, StoreError>>,
) -> Result<Response<Body>, StoreError> {
    let store = USED_URLS_STORE.parse::<Label>().map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
    let store = StoreName::new(grant.name.store.namespace.clone(), store);
    let key = parse_key(nonce)?;
    let expires_ms = Some(grant.until.saturating_add(MARGIN_SECONDS).saturating_mul(1_000));
    let change = Change::Set { value: Bytes::new(), expires_ms };
    let claimed = match keys.write(&store, vec![Write { key: key.clone(), condition: Condition::Absent, change }]).await
    {
        Err(StoreError::Conflict(_)) => {
            return Err(forbidden("this URL permits one upload, which has happened or is running: request a new one"));
        }
        written => written?,
    };

    let outcome = upload.await;
    let may_have_stored = match &outcome {
        Ok(response) => response.status().is_success(),
        Err(error) => matches!(error.code(), Code::OutcomeUnknown | Code::Internal),
    };
    if !may_have_stored {
        let release = Write { key, condition: Condition::Revision(claimed.revision), change: Change::Delete };
        // After a failure the URL stays used, which is safe.
        keys.write(&store, vec![release]).await.ok();
    }
    outcome
}
