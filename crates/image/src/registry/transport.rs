//! HTTP requests to registries, with the machine's certificate authorities and proxy.

use std::{error::Error, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response, uri::Scheme};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::{
    client::{
        legacy::{
            Client,
            connect::{HttpConnector, proxy::Tunnel},
        },
        proxy::matcher::Matcher,
    },
    rt::TokioExecutor,
};
use rustls::{ClientConfig, RootCertStore};

use crate::{ImageError, reference::is_loopback};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a registry may send nothing.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends each request on a connection of its own, because a pull has few and large ones.
pub(super) struct Transport {
    tls: ClientConfig,
    proxies: Matcher,
}

impl Transport {
    pub(super) async fn new() -> Result<Self, ImageError> {
        let failed = |error: &dyn Error| ImageError::Unavailable(format!("cannot set up TLS: {error}"));
        let found = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(found.map_err(|error| failed(&error))?.certs);

        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| failed(&error))?;
        Ok(Self {
            tls: builder.with_root_certificates(authorities).with_no_client_auth(),
            proxies: Matcher::from_env(),
        })
    }

    pub(super) async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, ImageError> {
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let may_use_proxy =
            request.uri().scheme() == Some(&Scheme::HTTPS) && !request.uri().host().is_some_and(is_loopback);
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));

        let tls = HttpsConnectorBuilder::new().with_tls_config(self.tls.clone()).https_or_http().enable_http1();
        let client = Client::builder(TokioExecutor::new());
        let response = match self.proxies.intercept(request.uri()).filter(|_| may_use_proxy) {
            Some(proxy) => {
                let tunnel = Tunnel::new(proxy.uri().clone(), tcp);
                let tunnel = proxy.basic_auth().cloned().into_iter().fold(tunnel, Tunnel::with_auth);
                client.build(tls.wrap_connector(tunnel)).request(request)
            }
            None => client.build(tls.wrap_connector(tcp)).request(request),
        };
        match tokio::time::timeout(IDLE_TIMEOUT, response).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(ImageError::Unavailable(format!("cannot reach {host}: {}", explain(&error)))),
            Err(_) => Err(ImageError::Unavailable(format!("{host} did not respond within {IDLE_TIMEOUT:?}"))),
        }
    }
}

/// The root cause, with advice for failed handshakes.
fn explain(error: &(dyn Error + 'static)) -> String {
    let cause = std::iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error).to_string();
    if cause.contains("certificate") {
        format!("{cause}; SSL_CERT_FILE can name a file with its certificate authority")
    } else if cause.contains("corrupt message") {
        format!("{cause}; for a registry without TLS, put http:// in front of its name")
    } else {
        cause
    }
}
