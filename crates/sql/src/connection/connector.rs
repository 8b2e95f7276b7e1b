//! Opens connections within the operator's rules for egress, and cancels their statements.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use bytes::BytesMut;
use onrush_egress::{ConnectError, HostConnector};
use onrush_types::Code;
use postgres_protocol::message::{backend::Message, frontend};
use rustls::{
    CertificateError, ClientConfig,
    pki_types::{CertificateDer, ServerName},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, sleep, timeout},
};
use tokio_rustls::TlsConnector;
use tracing::debug;

use super::{Connection, MessageStream, Socket, authentication::authenticate};
use crate::{
    SqlError,
    server_url::{ServerUrl, TlsMode},
};

/// Makes the server end a statement within a second after its node has died, even one that waits for a lock.
const CLIENT_CHECK: (&str, &str) = ("client_connection_check_interval", "1000");

const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);
const CANCEL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct Connector {
    hosts: HostConnector,
    tls: TlsConnector,
}

/// A socket on which the protocol can start.
struct Transport {
    socket: Box<dyn Socket>,
    address: IpAddr,
    certificate: Option<CertificateDer<'static>>,
}

/// The server's process for one connection.
pub(crate) struct Backend {
    connector: Connector,
    pub(crate) server: Arc<ServerUrl>,
    /// The host's name may stand for several servers.
    address: IpAddr,
    process_id: i32,
    secret_key: i32,
}

impl Connector {
    pub(crate) fn new(hosts: HostConnector, tls: ClientConfig) -> Self {
        Self { hosts, tls: Arc::new(tls).into() }
    }

    pub(crate) async fn connect(&self, server: &Arc<ServerUrl>) -> Result<Connection, SqlError> {
        let connect = async {
            match self.start_session(server, Some(CLIENT_CHECK)).await {
                // Poolers, and servers before version 14, refuse the setting.
                Err(error) if error.message.contains(CLIENT_CHECK.0) => self.start_session(server, None).await,
                outcome => outcome,
            }
        };
        let too_slow = |_| SqlError::unavailable(format!("no answer within {:?}", server.connect_timeout));
        timeout(server.connect_timeout, Box::pin(connect)).await.map_err(too_slow)?
    }

    async fn start_session(
        &self,
        server: &Arc<ServerUrl>,
        setting: Option<(&str, &str)>,
    ) -> Result<Connection, SqlError> {
        let Transport { socket, address, certificate } = self.open_transport(&server.host, server).await?;
        let mut stream = MessageStream::new(socket);
        let parameters = [
            ("user", server.user.as_str()),
            ("database", &server.database),
            ("application_name", &server.application_name),
            ("client_encoding", "UTF8"),
        ];
        let options = server.options.as_deref().map(|options| ("options", options));
        frontend::startup_message(parameters.into_iter().chain(options).chain(setting), &mut stream.outgoing)?;
        authenticate(&mut stream, server, certificate.as_ref()).await?;

        let mut backend =
            Backend { connector: self.clone(), server: Arc::clone(server), address, process_id: 0, secret_key: 0 };
        loop {
            match stream.receive().await? {
                Message::BackendKeyData(key) => {
                    backend.process_id = key.process_id();
                    backend.secret_key = key.secret_key();
                }
                Message::ErrorResponse(body) => return Err(SqlError::from_server(&body)),
                Message::ReadyForQuery(_) => break,
                _ => {}
            }
        }
        let now = Instant::now();
        Ok(Connection { stream, backend: Arc::new(backend), is_running: false, opened_at: now, used_at: now })
    }

    async fn open_transport(&self, host: &str, server: &ServerUrl) -> Result<Transport, SqlError> {
        let mut tcp = self.hosts.connect(host, server.port).await.map_err(describe_connect_error)?;
        let address = tcp.peer_addr()?.ip();
        if server.tls == TlsMode::Disabled {
            return Ok(Transport { socket: Box::new(tcp), address, certificate: None });
        }

        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        tcp.write_all(&request).await?;
        // Exactly one byte: anything after it that is not TLS must fail the handshake.
        match tcp.read_u8().await? {
            b'S' => {}
            b'N' if server.tls == TlsMode::IfOffered => {
                return Ok(Transport { socket: Box::new(tcp), address, certificate: None });
            }
            _ => return Err(SqlError::unavailable("the server offers no TLS: enable it, or set sslmode=disable")),
        }

        let name = ServerName::try_from(server.host.clone()).map_err(io::Error::other)?;
        let tls = self.tls.connect(name, tcp).await.map_err(describe_tls_error)?;
        let certificate = tls.get_ref().1.peer_certificates().and_then(|chain| chain.first()).cloned();
        Ok(Transport { socket: Box::new(tls), address, certificate })
    }
}

impl Backend {
    /// Interrupts the running statement. This takes a connection for a moment, but no session.
    pub(crate) async fn cancel(self: &Arc<Self>) {
        // The task outlasts its caller, because PgBouncer 1.18 crashes if the connection is closed before its end.
        tokio::spawn(Arc::clone(self).send_cancel_request()).await.ok();
    }

    async fn send_cancel_request(self: Arc<Self>) {
        let send = async {
            let mut socket = self.connector.open_transport(&self.address.to_string(), &self.server).await?.socket;
            let mut request = BytesMut::new();
            frontend::cancel_request(self.process_id, self.secret_key, &mut request);
            socket.write_all(&request).await?;
            socket.flush().await?;
            // The server closes the connection once it has acted.
            socket.read_u8().await.ok();
            Ok::<_, SqlError>(())
        };
        if let Ok(Err(error)) = timeout(CANCEL_TIMEOUT, Box::pin(send)).await {
            debug!(%error, "cannot cancel a statement");
        }
    }

    /// Never returns. The server ignores a request that arrives between two statements.
    pub(crate) async fn cancel_repeatedly(self: &Arc<Self>) {
        loop {
            sleep(CANCEL_INTERVAL).await;
            self.cancel().await;
        }
    }
}

/// For errors before a request is sent.
impl From<io::Error> for SqlError {
    fn from(error: io::Error) -> Self {
        Self::unavailable(error.to_string())
    }
}

fn describe_connect_error(error: ConnectError) -> SqlError {
    if matches!(error, ConnectError::Forbidden { .. }) {
        let advice = "an operator can add the address to [tune.wasm.egress] allow-networks";
        return SqlError::new(Code::Forbidden, format!("{error}; {advice}"));
    }
    SqlError::unavailable(error.to_string())
}

fn describe_tls_error(error: io::Error) -> SqlError {
    let advice = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(_))) => {
            "; give the server a certificate with the extensions subjectAltName=DNS:HOST and basicConstraints=CA:FALSE"
        }
        Some(rustls::Error::InvalidCertificate(_)) => {
            "; the certificate must name the URL's host, and its authority must be public or in [tune.wasm.egress] \
             authorities"
        }
        _ => "",
    };
    SqlError::unavailable(format!("TLS: {error}{advice}"))
}
