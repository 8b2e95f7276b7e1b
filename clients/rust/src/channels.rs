//! Channels.

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Body;
use serde::Deserialize;

use crate::{ApiClient, ClientError, Code, rest::new_request};

/// Options of [`ApiClient::publish_event`].
#[derive(Debug, Clone, Copy, Default)]
pub struct EventOptions {
    /// The event replaces all earlier ones, and new subscribers start with it.
    pub latest: bool,
}

#[derive(Deserialize)]
struct PublishedEvent {
    id: String,
}

impl ApiClient {
    /// Publishes text to the subscribers of `NAME[.NAMESPACE][/PATH]`, and returns the event's id.
    ///
    /// # Errors
    /// [`ClientError`]; `too_large` above 64 KiB.
    pub async fn publish_event(
        &self,
        channel: &str,
        data: impl Into<Body>,
        options: EventOptions,
    ) -> Result<String, ClientError> {
        let path = format!("/v1/channels/{}?latest={}", utf8_percent_encode(channel, NON_ALPHANUMERIC), options.latest);
        let response = self.send(new_request(Method::POST, &path, data.into())?).await?;
        let invalid = |error| ClientError::new(Code::Internal, format!("the node's response cannot be read: {error}"));
        Ok(response.json::<PublishedEvent>().await.map_err(invalid)?.id)
    }
}
