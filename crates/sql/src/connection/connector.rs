//! Opens connections within the operator's rules for egress, and cancels their statements.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use bytes::BytesMut;
use onrush_egress::{ConnectError, HostConnector};
use onrush_types::Code;
use postgres_protocol::{
    escape::escape_literal,
    message::{backend::Message, frontend},
};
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

use super::{Connection, MessageStream, Socket, authentication::authenticate, exchange::RESET};
use crate::{
    SqlError,
    server_url::{DEFAULT_SCHEMA, ServerHost, ServerUrl, TlsMode},
};

/// Make the server end a session, and so release its locks, within a second after its node has died, and within ten
/// seconds after the node's machine has vanished.
const CLIENT_CHECKS: [(&str, &str); 5] = [
    ("client_connection_check_interval", "1000"),
    ("tcp_user_timeout", "10000"),
    ("tcp_keepalives_idle", "5"),
    ("tcp_keepalives_interval", "1"),
    ("tcp_keepalives_count", "5"),
];

const SEARCH_PATH: &str = "search_path";

/// PgBouncer's code for a setting that it does not pass on.
const PROTOCOL_VIOLATION: &str = "08P01";

/// The server is starting or stopping.
const CANNOT_CONNECT_NOW: &str = "57P03";

/// A reset also undoes the encoding that the pooler has set for this client.
const RESET_AND_SET_ENCODING: [&str; 4] = [RESET, "BEGIN", "SET client_encoding = 'UTF8'", "COMMIT"];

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
    /// With the address of the connection, because its name may stand for several servers.
    host: ServerHost,
    tls: TlsMode,
    process_id: i32,
    secret_key: i32,
}

impl Connector {
    pub(crate) fn new(hosts: HostConnector, tls: ClientConfig) -> Self {
        Self { hosts, tls: Arc::new(tls).into() }
    }

    /// Connects to the first suitable host. Like libpq, it tries no other after a server has refused the user.
    pub(crate) async fn connect(&self, server: &Arc<ServerUrl>) -> Result<Connection, SqlError> {
        let mut failures = Vec::new();
        for condition in server.conditions {
            failures.clear();
            for host in &server.hosts {
                let connect = Box::pin(self.connect_to_host(server, host, *condition));
                let too_slow = |_| Err(SqlError::unavailable(format!("no answer within {:?}", server.connect_timeout)));
                match timeout(server.connect_timeout, connect).await.unwrap_or_else(too_slow) {
                    Err(error) if error.sqlstate().is_none_or(|state| state == CANNOT_CONNECT_NOW) => {
                        failures.push(error)
                    }
                    outcome => return outcome,
                }
            }
        }

        if failures.len() == 1 {
            return Err(failures.remove(0));
        }
        let reasons =
            failures.iter().enumerate().map(|(index, error)| format!("host {}: {}", index + 1, error.message));
        Err(SqlError::unavailable(reasons.collect::<Vec<_>>().join("; ")))
    }

    async fn connect_to_host(
        &self,
        server: &Arc<ServerUrl>,
        host: &ServerHost,
        condition: Option<&str>,
    ) -> Result<Connection, SqlError> {
        let mut connection = self.start_with_accepted_settings(server, host).await?;
        if let Some(condition) = condition
            && !is_true(&mut connection.stream, condition).await?
        {
            connection.close().await;
            return Err(SqlError::unavailable("the server does not match target_session_attrs"));
        }
        if let Err(error) = check_schema(&mut connection, server).await {
            connection.close().await;
            return Err(error);
        }
        Ok(connection)
    }

    async fn start_with_accepted_settings(
        &self,
        server: &Arc<ServerUrl>,
        host: &ServerHost,
    ) -> Result<Connection, SqlError> {
        let is_in_url = |name: &str| server.options.as_ref().is_some_and(|options| options.contains(name));
        let mut settings: Vec<_> = CLIENT_CHECKS.into_iter().filter(|(name, _)| !is_in_url(name)).collect();
        let quoted_schema = server.schema.as_deref().map(|schema| format!("\"{}\"", schema.replace('"', "\"\"")));
        settings.extend(quoted_schema.as_deref().map(|schema| (SEARCH_PATH, schema)));
        let mut is_pooler = false;
        loop {
            let error = match self.start_session(server, host, &settings, is_pooler).await {
                Err(error) if settings.iter().any(|(name, _)| error.message.contains(name)) => error,
                outcome => return outcome,
            };
            // Poolers refuse all of them, and servers before version 14 some.
            is_pooler = error.sqlstate() == Some(PROTOCOL_VIOLATION);
            settings.retain(|(name, _)| !is_pooler && !error.message.contains(name));
        }
    }

    async fn start_session(
        &self,
        server: &Arc<ServerUrl>,
        host: &ServerHost,
        settings: &[(&str, &str)],
        is_pooler: bool,
    ) -> Result<Connection, SqlError> {
        let Transport { socket, address, certificate } = self.open_transport(host, server.tls_mode(host)).await?;
        let mut stream = MessageStream::new(socket);
        let parameters = [
            ("user", server.user.as_str()),
            ("database", &server.database),
            ("application_name", &server.application_name),
            ("client_encoding", "UTF8"),
        ];
        let options = server.options.as_deref().map(|options| ("options", options));
        let parameters = parameters.into_iter().chain(options).chain(settings.iter().copied());
        frontend::startup_message(parameters, &mut stream.outgoing)?;
        authenticate(&mut stream, server, certificate.as_ref()).await?;

        let tls = server.tls_mode(host);
        let host = ServerHost { address: Some(address), ..host.clone() };
        let mut backend =
            Backend { connector: self.clone(), server: Arc::clone(server), host, tls, process_id: 0, secret_key: 0 };
        let mut is_utf8 = true;
        loop {
            match stream.receive().await? {
                Message::BackendKeyData(key) => {
                    backend.process_id = key.process_id();
                    backend.secret_key = key.secret_key();
                }
                Message::ParameterStatus(status) if status.name()? == "server_encoding" => {
                    is_utf8 = status.value()? == "UTF8";
                }
                Message::ErrorResponse(body) => return Err(SqlError::from_server(&body)),
                Message::ReadyForQuery(_) => break,
                _ => {}
            }
        }

        let pooler_reset: &[&str] = match is_pooler || !is_own_process(&mut stream, backend.process_id).await? {
            false => &[],
            true if is_utf8 => &[RESET],
            true => &RESET_AND_SET_ENCODING,
        };
        let now = Instant::now();
        Ok(Connection {
            stream,
            backend: Arc::new(backend),
            pooler_reset,
            is_running: false,
            opened_at: now,
            used_at: now,
        })
    }

    async fn open_transport(&self, host: &ServerHost, mode: TlsMode) -> Result<Transport, SqlError> {
        let target = host.address.map_or_else(|| host.name.clone(), |address| address.to_string());
        let mut tcp = self.hosts.connect(&target, host.port).await.map_err(describe_connect_error)?;
        let address = tcp.peer_addr()?.ip();
        if mode == TlsMode::Disabled {
            return Ok(Transport { socket: Box::new(tcp), address, certificate: None });
        }

        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        tcp.write_all(&request).await?;
        // Exactly one byte: anything after it that is not TLS must fail the handshake.
        match tcp.read_u8().await? {
            b'S' => {}
            b'N' if mode == TlsMode::IfOffered => {
                return Ok(Transport { socket: Box::new(tcp), address, certificate: None });
            }
            _ => return Err(SqlError::unavailable("the server offers no TLS: enable it, or set sslmode=disable")),
        }

        let name = ServerName::try_from(host.name.clone()).map_err(io::Error::other)?;
        let tls = self.tls.connect(name, tcp).await.map_err(describe_tls_error)?;
        let certificate = tls.get_ref().1.peer_certificates().and_then(|chain| chain.first()).cloned();
        Ok(Transport { socket: Box::new(tls), address, certificate })
    }
}

/// A pooler refuses or ignores the search path of a URL, and queries would then use the tables of another schema.
/// Setting it for each request would not be enough, because `reset search_path` in a migration would undo that.
async fn check_schema(connection: &mut Connection, server: &ServerUrl) -> Result<(), SqlError> {
    let options = server.options.as_deref().filter(|_| !connection.pooler_reset.is_empty());
    let in_options = options.and_then(|options| options.split_once("search_path=")?.1.split([',', ' ']).next());
    let schema = server.schema.as_deref().or(in_options);
    let Some(schema) = schema.filter(|schema| *schema != DEFAULT_SCHEMA) else { return Ok(()) };

    let wanted = escape_literal(&format!("{},", schema.replace('"', "")));
    let path = "(select reset_val from pg_catalog.pg_settings where name = 'search_path')";
    if is_true(&mut connection.stream, &format!("strpos(replace({path}, '\"', '') || ',', {wanted}) = 1")).await? {
        return Ok(());
    }
    Err(SqlError::unavailable(format!(
        "the pooler does not pass on the URL's schema {schema}; make it the user's default with \"alter role {} set \
         search_path = {schema}\", and reconnect the pooler",
        server.user
    )))
}

/// A pooler makes up the process id that it gives to its client.
async fn is_own_process(stream: &mut MessageStream, process_id: i32) -> io::Result<bool> {
    is_true(stream, &format!("pg_catalog.pg_backend_pid() = {process_id}::bigint")).await
}

/// A condition that fails is not true.
async fn is_true(stream: &mut MessageStream, condition: &str) -> io::Result<bool> {
    frontend::query(&format!("select where {condition}"), &mut stream.outgoing)?;
    let mut has_row = false;
    loop {
        match stream.receive().await? {
            Message::DataRow(_) => has_row = true,
            Message::ReadyForQuery(_) => return Ok(has_row),
            _ => {}
        }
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
            let mut socket = self.connector.open_transport(&self.host, self.tls).await?.socket;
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
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => {
            "; unlike libpq, Onrush checks the name with verify-ca, require and prefer too: write a name of the \
             certificate as the URL's host, and add hostaddr=IP if that name does not lead to the server"
        }
        Some(rustls::Error::InvalidCertificate(_)) => {
            "; the certificate must name the URL's host, and its authority must be public or in [tune.wasm.egress] \
             authorities"
        }
        _ => "",
    };
    SqlError::unavailable(format!("TLS: {error}{advice}"))
}
