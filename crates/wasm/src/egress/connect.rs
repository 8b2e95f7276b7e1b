//! Connects to the destination of a request, over TCP or TLS.

use onrush_egress::ConnectError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::{self, pki_types::ServerName};
use wasmtime_wasi_http::Error as HttpError;

use super::{EgressClient, EgressError, EgressTarget};

/// A TCP or TLS connection.
pub(super) trait EgressStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> EgressStream for T {}

pub(super) async fn connect(
    target: &EgressTarget,
    client: &EgressClient,
) -> Result<Box<dyn EgressStream>, EgressError> {
    let connected = client.connector.connect(target.host_name(), target.port).await;
    let stream = connected.map_err(|error| to_egress_error(&error))?;
    if !target.is_https {
        return Ok(Box::new(stream));
    }
    let name = ServerName::try_from(target.host_name().to_owned()).map_err(|_| {
        EgressError::new(HttpError::HttpRequestUriInvalid, "its host is not a valid name for a TLS certificate")
    })?;
    let encrypted = client.tls.connect(name, stream).await.map_err(|error| {
        let cause = error.get_ref().and_then(|inner| inner.downcast_ref());
        let code = match cause {
            Some(rustls::Error::InvalidCertificate(_)) => HttpError::TlsCertificateError,
            _ => HttpError::TlsProtocolError,
        };
        EgressError::new(code, format!("TLS handshake failed: {error}"))
    })?;
    Ok(Box::new(encrypted))
}

fn to_egress_error(error: &ConnectError) -> EgressError {
    let code = match error {
        ConnectError::NotFound(_) | ConnectError::NoAddress => HttpError::DnsError { rcode: None, info_code: None },
        ConnectError::Forbidden { .. } => HttpError::DestinationIpProhibited,
        ConnectError::Refused { .. } => HttpError::ConnectionRefused,
    };
    EgressError::new(code, error.to_string())
}
