//! Purges of caches.

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use crate::{ApiClient, ClientError, rest::new_request};

/// What [`ApiClient::purge_cache`] drops: each cached response that matches any item.
#[derive(Debug, Clone, Default, Serialize)]
pub struct PurgeSelection {
    /// URLs, or paths for every host. A URL without a query covers all queries.
    pub urls: Vec<String>,
    /// Beginnings of URLs or paths.
    pub prefixes: Vec<String>,
    /// Tags that responses list in `cache-tag`.
    pub tags: Vec<String>,
    /// Names of functions.
    pub functions: Vec<String>,
}

/// Which nodes have dropped the responses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeOutcome {
    /// The nodes that have dropped them.
    pub confirmed: Vec<String>,
    /// The nodes that drop them when they are in contact again.
    pub unconfirmed: Vec<String>,
}

impl ApiClient {
    /// Drops cached responses of a namespace on all nodes.
    ///
    /// # Errors
    /// [`ClientError`]; `not_found` for an unknown function, or a namespace without any.
    pub async fn purge_cache(&self, namespace: &str, selection: &PurgeSelection) -> Result<PurgeOutcome, ClientError> {
        let path = format!("/v1/cache/purge?namespace={}", utf8_percent_encode(namespace, NON_ALPHANUMERIC));
        let body = serde_json::to_vec(selection).map_err(ClientError::invalid_argument)?;
        let response = self.send(new_request(Method::POST, &path, body.into())?).await?;
        response.json().await.map_err(ClientError::invalid_response)
    }
}
