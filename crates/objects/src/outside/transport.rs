//! HTTP requests of the S3 client, with the node's own implementation of TLS.

use std::{path::Path, time::Duration};

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector as TcpConnector},
    rt::TokioExecutor,
};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
        HttpResponseBody, HttpService,
    },
};
use onrush_egress::public_tls;
use tokio::time::timeout;

/// How long the service may take for a request, up to the head of its response. The largest ones send 8 MiB.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Connects the S3 client.
#[derive(Debug)]
pub(super) struct Transport(HttpClient);

impl Transport {
    pub(super) fn new(authorities: Option<&Path>) -> Result<Self, String> {
        let tls = HttpsConnectorBuilder::new().with_tls_config(public_tls(authorities)?);
        let connector = tls.https_or_http().enable_http1().build();
        Ok(Self(HttpClient::new(HyperService(Client::builder(TokioExecutor::new()).build(connector)))))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

#[derive(Debug)]
struct HyperService(Client<HttpsConnector<TcpConnector>, HttpRequestBody>);

#[async_trait]
impl HttpService for HyperService {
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
