//! Databases on demand. `onrush dev` does not know the projects that are deployed to it, so `up` names the secret of
//! each database. If that is not set, `onrush dev` starts PostgreSQL, creates a database, and sets the secret.
//!
//! They meet at an abstract Unix socket, named after the port of the node's API. It has the scope of that port, and
//! vanishes with the process. A request is the secret's namespace and name; the response is a refusal, or empty.
//! The response to [`PORT_REQUEST`] is the port of the server, if that runs.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::select_all;
use onrush_client::ClientOptions;
use onrush_proto::v1::{ListSecretsRequest, SetSecretRequest};
use onrush_types::{Code, SecretName};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
    time::timeout,
};

use super::{
    ports::NodePorts,
    postgres::{Installation, LocalPostgres},
};
use crate::{client::ApiClient, error::CliError, manifest_file, output};

/// Longer than any secret's name.
const MAX_REQUEST_BYTES: u64 = 256;

const PORT_REQUEST: &str = "port";

/// How long a client may take to send the name.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// If the API on this port of the loopback interface belongs to an `onrush dev` of this user, makes it set the secret
/// of a database, unless that exists.
pub(crate) async fn request_database(api_port: u16, secret: &SecretName) -> Result<(), CliError> {
    let refusal = send_request(api_port, &format!("{} {}", secret.namespace, secret.name)).await?;
    if refusal.is_empty() { Ok(()) } else { Err(CliError::new(Code::Conflict, refusal)) }
}

/// The entry of `egress` for the databases of such an `onrush dev`, if it has any.
pub(crate) async fn find_database_egress(api_port: u16) -> Result<Option<String>, CliError> {
    let port = send_request(api_port, PORT_REQUEST).await?.parse::<u16>().ok();
    Ok(port.map(|port| format!("postgres://127.0.0.1:{port}")))
}

/// The response is empty if the API belongs to no `onrush dev`.
async fn send_request(api_port: u16, request: &str) -> Result<String, CliError> {
    let mut response = String::new();
    if let Some(mut stream) = UnixStream::connect(socket_name(api_port)).await.ok().filter(is_same_user) {
        stream.write_all(request.as_bytes()).await?;
        stream.shutdown().await?;
        stream.read_to_string(&mut response).await?;
    }
    Ok(response)
}

/// The databases of one `onrush dev`.
pub(super) struct DevDatabases {
    /// One for each node, with the ports of that node.
    listeners: Vec<(UnixListener, NodePorts)>,
    folder: PathBuf,
    port: u16,
    server: Option<LocalPostgres>,
}

impl DevDatabases {
    pub(super) fn listen(directory: &Path, ports: &[NodePorts], port: u16) -> Result<Self, CliError> {
        let listen = |ports: &NodePorts| Ok((UnixListener::bind(socket_name(ports.api().port()))?, *ports));
        let listeners = ports.iter().map(listen).collect::<Result<_, CliError>>()?;
        Ok(Self { listeners, folder: directory.join("postgres"), port, server: None })
    }

    /// Starts the server if deployed functions may need it. Functions without a database work even if that fails.
    pub(super) async fn resume(&mut self) {
        let outcome = if LocalPostgres::has_data(&self.folder) {
            self.running_server().await.map(drop)
        } else if has_project_with_databases() {
            Installation::find(None).map(drop)
        } else {
            Ok(())
        };
        outcome.unwrap_or_else(|error| output::print_note(format_args!("warning: {}", error.message())));
    }

    /// Answers requests, one at a time. Never returns.
    pub(super) async fn serve(&mut self) {
        loop {
            let accepts = self.listeners.iter().map(|(listener, _)| Box::pin(listener.accept()));
            let (accepted, index, _) = select_all(accepts).await;
            let Some(mut stream) = accepted.ok().map(|(stream, _)| stream).filter(is_same_user) else {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let Some(request) = read_request(&mut stream).await else { continue };
            if request == PORT_REQUEST && self.server.is_some() {
                drop(stream.write_all(self.port.to_string().as_bytes()).await);
            }
            let Some(secret) = parse_secret(&request) else { continue };
            if let Err(error) = Box::pin(self.provide(self.listeners[index].1, &secret)).await {
                output::print_note(format_args!("warning: {}", error.message()));
                drop(stream.write_all(error.message().as_bytes()).await);
            }
        }
    }

    pub(super) async fn stop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().await;
        }
    }

    async fn provide(&mut self, node: NodePorts, secret: &SecretName) -> Result<(), CliError> {
        let options = ClientOptions::new(node.api().to_string());
        let mut secrets = ApiClient::connect(&options).await?.secrets();
        let namespace = secret.namespace.to_string();
        let known = secrets
            .list(ListSecretsRequest { namespace: namespace.clone(), fresh: true, ..Default::default() })
            .await?
            .into_inner();
        if known.secrets.iter().any(|known| known.name == secret.name.as_str()) {
            if LocalPostgres::has_data(&self.folder) {
                // The server may have ended.
                self.resume().await;
            }
            return Ok(());
        }

        let database = format!("{}_{}", secret.namespace, secret.name);
        let url = self.running_server().await?.create_database(&database).await?;
        output::print_note(format_args!("the secret {secret} is a new local database: psql '{url}'"));
        let name = secret.name.to_string();
        secrets.set(SetSecretRequest { namespace, name, value: url, ..SetSecretRequest::default() }).await?;
        Ok(())
    }

    async fn running_server(&mut self) -> Result<&LocalPostgres, CliError> {
        self.server.take_if(|server| server.has_ended());
        let server = match self.server.take() {
            Some(server) => server,
            None => Box::pin(LocalPostgres::start(&self.folder, self.port)).await?,
        };
        Ok(self.server.insert(server))
    }
}

fn has_project_with_databases() -> bool {
    manifest_file::read_if_present().is_some_and(|manifest| !manifest.databases.is_empty())
}

async fn read_request(stream: &mut UnixStream) -> Option<String> {
    let mut request = String::new();
    timeout(REQUEST_TIMEOUT, stream.take(MAX_REQUEST_BYTES).read_to_string(&mut request)).await.ok()?.ok()?;
    Some(request)
}

fn parse_secret(request: &str) -> Option<SecretName> {
    let (namespace, name) = request.split_once(' ')?;
    Some(SecretName::new(namespace.parse().ok()?, name.parse().ok()?))
}

fn socket_name(api_port: u16) -> String {
    format!("\0onrush-dev-{api_port}")
}

/// Abstract sockets have no permissions.
fn is_same_user(stream: &UnixStream) -> bool {
    stream.peer_cred().is_ok_and(|peer| peer.uid() == rustix::process::geteuid().as_raw())
}
