//! Key-value stores.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use onrush_proto::v1::{
    DeleteKeyRequest, GetKeyReply, GetKeyRequest, ListKeysRequest, SetKeyRequest, StoredKey, set_key_request::Condition,
};
use onrush_types::{Code, StoreName};
use reqwest::Body;
use serde_json::{Value, json};

use crate::{
    ApiClient, ClientError,
    rest::{key_path, new_request, parse_store},
};

/// A key-value store, from [`ApiClient::keys`].
#[derive(Clone)]
pub struct KeysClient {
    client: ApiClient,
    store: StoreName,
}

/// Options of [`KeysClient::put`].
#[derive(Debug, Clone, Default)]
pub struct KeyOptions {
    /// The time after which the key expires.
    pub ttl: Option<Duration>,
    /// The write is refused with `conflict` unless this holds.
    pub condition: Option<Condition>,
}

impl ApiClient {
    /// The key-value store `NAME[.NAMESPACE]`. It needs no setup.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn keys(&self, store: &str) -> Result<KeysClient, ClientError> {
        Ok(KeysClient { client: self.clone(), store: parse_store(store)? })
    }
}

impl KeysClient {
    /// The value with its revision; `None` if there is no such key.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn get(&self, key: &str) -> Result<Option<GetKeyReply>, ClientError> {
        let (namespace, store) = self.names();
        let request = GetKeyRequest { namespace, store, key: key.to_owned(), consistency: String::new() };
        match self.client.stores().get(request).await.map_err(ClientError::from) {
            Ok(found) => Ok(Some(found.into_inner())),
            Err(error) if error.code() == Code::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Stores a value of up to 1 MiB and returns its revision.
    ///
    /// # Errors
    /// [`ClientError`]; `conflict` if the condition does not hold.
    pub async fn put(&self, key: &str, value: impl Into<Bytes>, options: KeyOptions) -> Result<u64, ClientError> {
        let (namespace, store) = self.names();
        let KeyOptions { ttl, condition } = options;
        // 0 would mean that the key never expires.
        let ttl_ms = ttl.map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1));
        let request = SetKeyRequest { namespace, store, key: key.to_owned(), value: value.into(), ttl_ms, condition };
        Ok(self.client.stores().set(request).await?.into_inner().revision)
    }

    /// Adds to a counter atomically and returns its new value. `ttl` applies only if that creates the counter.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn add(&self, key: &str, amount: i64, ttl: Option<Duration>) -> Result<i64, ClientError> {
        let ttl = ttl.map_or_else(String::new, |ttl| format!("&ttl={}ms", ttl.as_millis().max(1)));
        let path = format!("{}?add={amount}{ttl}", key_path("keys", &self.store, key)?);
        // gRPC has no counters.
        let response = self.client.send(new_request(Method::POST, &path, Body::default())?).await?;
        response.json().await.map_err(ClientError::invalid_response)
    }

    /// Applies all entries or none, such as `json!({ "increment": "stock", "amount": -1, "min": 0 })`. Returns the sum
    /// for each `increment` and `true` for the others, or `None` if a condition or a bound fails.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn atomic(&self, entries: &[Value]) -> Result<Option<Vec<Value>>, ClientError> {
        let body = json!({ "atomic": entries }).to_string();
        match self.client.send(new_request(Method::POST, &format!("/v1/keys/{}", self.store), body.into())?).await {
            Ok(response) => response.json().await.map_err(ClientError::invalid_response),
            Err(error) if error.code() == Code::Conflict => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Deletes a key. Succeeds if there is none.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn delete(&self, key: &str) -> Result<(), ClientError> {
        let (namespace, store) = self.names();
        let request = DeleteKeyRequest { namespace, store, key: key.to_owned(), if_revision: None };
        self.client.stores().delete(request).await?;
        Ok(())
    }

    /// All keys with this prefix in the order of their bytes, without their values.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<StoredKey>, ClientError> {
        let (namespace, store) = self.names();
        let mut request = ListKeysRequest { namespace, store, prefix: prefix.to_owned(), ..ListKeysRequest::default() };
        let mut keys = Vec::new();
        loop {
            let page = self.client.stores().list(request.clone()).await?.into_inner();
            let after = page.keys.last().filter(|_| page.more).map(|last| last.key.clone());
            keys.extend(page.keys);
            let Some(after) = after else { return Ok(keys) };
            request.after = after;
        }
    }

    /// The namespace and the name of the store.
    fn names(&self) -> (String, String) {
        (self.store.namespace.to_string(), self.store.name.to_string())
    }
}
