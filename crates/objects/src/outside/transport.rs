//! HTTP requests of the S3 client, with the node's own implementation of TLS.

use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
    },
};
use onrush_egress::{Transport, public_tls};
use tokio::time::timeout;

use super::config::S3Config;

/// How long the service may take for a request, up to the head of its response. The largest ones send 8 MiB.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Connects the S3 client.
#[derive(Debug, Clone)]
pub(super) struct S3Transport(onrush_egress::HttpClient);

impl S3Transport {
    pub(super) fn new(config: &S3Config) -> Result<Self, String> {
        Ok(Self(Transport::Configured(config.proxy.clone()).into_client(public_tls(config.authorities.as_deref())?)))
    }
}

impl HttpConnector for S3Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for S3Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = timeout(TIMEOUT, self.0.request(request)).await;
        let response = response.map_err(|error| HttpError::new(HttpErrorKind::Timeout, error))?;
        let response = response.map_err(|error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            HttpError::new(kind, error)
        })?;
        Ok(response
            .map(|body| HttpResponseBody::new(body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error)))))
    }
}
