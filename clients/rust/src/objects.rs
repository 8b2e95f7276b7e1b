//! Object stores.

use std::{fmt::Display, time::Duration};

use http::{
    HeaderMap, HeaderValue, Method,
    header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG},
};
use onrush_types::StoreName;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Body, Response};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    ApiClient, ClientError,
    rest::{key_path, new_request, parse_store},
};

/// An object store, from [`ApiClient::objects`].
#[derive(Clone)]
pub struct ObjectsClient {
    client: ApiClient,
    store: StoreName,
}

/// Options of [`ObjectsClient::put`].
#[derive(Debug, Clone, Default)]
pub struct ObjectOptions {
    /// The media type that downloads get.
    pub content_type: Option<HeaderValue>,
    /// The time after which the object is deleted, in whole seconds.
    pub ttl: Option<Duration>,
    /// The size of a streamed body, so that the node can refuse one that is too large before it is sent.
    pub size: Option<u64>,
}

/// What a signed URL permits.
#[derive(Debug, Clone)]
pub enum SignOptions {
    /// Downloads.
    Get,
    /// Uploads.
    Put {
        /// The largest size in bytes.
        max_size: Option<u64>,
        /// The allowed media type, such as `image/*`.
        content_type: Option<String>,
    },
}

/// Further parameters of [`ObjectsClient::sign_with`].
#[derive(Debug, Clone, Default)]
pub struct SignedParameters {
    /// For downloads: the name under which browsers save the object.
    pub filename: Option<String>,
    /// For uploads: the time after which the object is deleted, in whole seconds.
    pub ttl: Option<Duration>,
    /// For uploads: the URL permits only one.
    pub once: bool,
}

/// An object in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedObject {
    /// The key.
    pub key: String,
    /// The size in bytes.
    pub size: u64,
    /// The media type.
    #[serde(rename = "type")]
    pub content_type: String,
    /// The sha256 of the content.
    pub digest: String,
    /// When it was stored, in milliseconds since the epoch.
    pub modified_ms: u64,
    /// When it expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
}

/// A URL that needs no token.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SignedUrl {
    /// A path with a query, for any gateway of the cluster.
    pub url: String,
    /// The end of its validity, as in RFC 3339.
    pub expires: String,
}

#[derive(Deserialize)]
struct ObjectPage {
    objects: Vec<ListedObject>,
    more: bool,
}

impl ApiClient {
    /// The object store `NAME[.NAMESPACE]`. It needs no setup.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn objects(&self, store: &str) -> Result<ObjectsClient, ClientError> {
        Ok(ObjectsClient { client: self.clone(), store: parse_store(store)? })
    }
}

impl ObjectsClient {
    /// Stores bytes or a stream, and returns the sha256 of the content.
    ///
    /// # Errors
    /// [`ClientError`]; `too_large` above the limit for objects.
    pub async fn put(&self, key: &str, body: impl Into<Body>, options: ObjectOptions) -> Result<String, ClientError> {
        self.put_with(key, body, options, HeaderMap::new()).await
    }

    /// Like [`put`](Self::put), with further headers: `content-disposition`, `content-encoding` and `cache-control` for
    /// the object's downloads, conditions, or a checksum.
    ///
    /// # Errors
    /// [`ClientError`]; `conflict` if a condition does not hold.
    pub async fn put_with(
        &self,
        key: &str,
        body: impl Into<Body>,
        options: ObjectOptions,
        headers: HeaderMap,
    ) -> Result<String, ClientError> {
        let ttl = options.ttl.map_or_else(String::new, |ttl| format!("?ttl={}", ttl.as_secs().max(1)));
        let mut request = new_request(Method::PUT, &format!("{}{ttl}", self.path(key)?), body.into())?;
        request.headers_mut().extend(headers);
        if let Some(content_type) = options.content_type {
            request.headers_mut().insert(CONTENT_TYPE, content_type);
        }
        if let Some(size) = options.size {
            request.headers_mut().insert(CONTENT_LENGTH, size.into());
        }
        let response = self.client.send(request).await?;
        let etag = response.headers().get(ETAG).and_then(|tag| tag.to_str().ok()).unwrap_or_default();
        Ok(etag.trim_matches('"').to_owned())
    }

    /// The response with the content, which is read as a whole or as a stream.
    ///
    /// # Errors
    /// [`ClientError`]; `not_found` if there is no such object.
    pub async fn get(&self, key: &str) -> Result<Response, ClientError> {
        self.send_empty(Method::GET, &self.path(key)?).await
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn delete(&self, key: &str) -> Result<(), ClientError> {
        self.send_empty(Method::DELETE, &self.path(key)?).await.map(drop)
    }

    /// All objects with this prefix, in the order of their keys.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, ClientError> {
        let first = format!("/v1/objects/{}?prefix={}", self.store, query_value(prefix));
        let mut path = first.clone();
        let mut objects = Vec::new();
        loop {
            let page: ObjectPage = self.read_json(Method::GET, &path).await?;
            let after = page.objects.last().filter(|_| page.more).map(|last| last.key.clone());
            objects.extend(page.objects);
            let Some(after) = after else { return Ok(objects) };
            path = format!("{first}&after={}", query_value(&after));
        }
    }

    /// A URL that permits downloads or uploads of one object for a time, without a token.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn sign(&self, key: &str, valid_for: Duration, options: &SignOptions) -> Result<SignedUrl, ClientError> {
        self.sign_with(key, valid_for, options, &SignedParameters::default()).await
    }

    /// Like [`sign`](Self::sign), with a file name for downloads or a time to live for uploads.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn sign_with(
        &self,
        key: &str,
        valid_for: Duration,
        options: &SignOptions,
        parameters: &SignedParameters,
    ) -> Result<SignedUrl, ClientError> {
        let path = format!("{}?{}{}", self.path(key)?, sign_query(valid_for, options), parameters.to_query());
        self.read_json(Method::POST, &path).await
    }

    fn path(&self, key: &str) -> Result<String, ClientError> {
        key_path("objects", &self.store, key)
    }

    async fn send_empty(&self, method: Method, path: &str) -> Result<Response, ClientError> {
        self.client.send(new_request(method, path, Body::default())?).await
    }

    async fn read_json<T: DeserializeOwned>(&self, method: Method, path: &str) -> Result<T, ClientError> {
        self.send_empty(method, path).await?.json().await.map_err(ClientError::invalid_response)
    }
}

impl SignedParameters {
    fn to_query(&self) -> String {
        let filename = self.filename.iter().map(|name| format!("&filename={}", query_value(name)));
        let ttl = self.ttl.map(|ttl| format!("&ttl={}", ttl.as_secs().max(1)));
        filename.chain(ttl).chain(self.once.then(|| "&once=true".to_owned())).collect()
    }
}

fn query_value(text: &str) -> impl Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

fn sign_query(valid_for: Duration, options: &SignOptions) -> String {
    let seconds = valid_for.as_secs().max(1);
    let SignOptions::Put { max_size, content_type } = options else { return format!("sign=GET&for={seconds}") };
    let max_size = max_size.map_or_else(String::new, |size| format!("&max={size}"));
    let content_type = content_type.as_deref().map_or_else(String::new, |text| format!("&type={}", query_value(text)));
    format!("sign=PUT&for={seconds}{max_size}{content_type}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_of_a_signed_url_become_parameters() {
        assert_eq!(sign_query(Duration::from_hours(24), &SignOptions::Get), "sign=GET&for=86400");
        let upload = SignOptions::Put { max_size: Some(20_000_000), content_type: Some("image/*".to_owned()) };
        assert_eq!(sign_query(Duration::from_secs(600), &upload), "sign=PUT&for=600&max=20000000&type=image%2F%2A");
        let parameters =
            SignedParameters { filename: Some("a&b".to_owned()), ttl: Some(Duration::from_secs(9)), once: true };
        assert_eq!(parameters.to_query(), "&filename=a%26b&ttl=9&once=true");
    }
}
