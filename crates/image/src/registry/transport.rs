//! HTTP requests to registries, with the machine's certificate authorities and proxy.

use std::{error::Error, time::Duration};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use onrush_egress::{HttpClient, Transport, root_cause};
use rustls::{ClientConfig, RootCertStore};

use crate::ImageError;

/// How long a registry may send nothing.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends each request on a connection of its own, because a pull has few and large ones.
pub(super) struct RegistryTransport(HttpClient);

impl RegistryTransport {
    pub(super) async fn new() -> Result<Self, ImageError> {
        let failed = |error: &dyn Error| ImageError::Unavailable(format!("cannot set up TLS: {error}"));
        let found = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(found.map_err(|error| failed(&error))?.certs);

        let builder = ClientConfig::builder_with_provider(onrush_egress::crypto_provider());
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| failed(&error))?;
        Ok(Self(Transport::Environment.into_client(builder.with_root_certificates(authorities).with_no_client_auth())))
    }

    pub(super) async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, ImageError> {
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        match tokio::time::timeout(IDLE_TIMEOUT, self.0.request(request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(ImageError::Unavailable(format!("cannot reach {host}: {}", explain(&error)))),
            Err(_) => Err(ImageError::Unavailable(format!("{host} did not respond within {IDLE_TIMEOUT:?}"))),
        }
    }
}

/// The root cause, with advice for failed handshakes.
fn explain(error: &(dyn Error + 'static)) -> String {
    let cause = root_cause(error).to_string();
    if cause.contains("certificate") {
        format!("{cause}; SSL_CERT_FILE can name a file with its certificate authority")
    } else if cause.contains("corrupt message") {
        format!("{cause}; for a registry without TLS, put http:// in front of its name")
    } else {
        cause
    }
}
