//! The connection to the API of a node, and the gRPC services on it.

use std::time::Duration;

use onrush_proto::{
    peers::dial,
    v1::{
        Node, StatusReply, StatusRequest, aliases_client::AliasesClient, apps_client::AppsClient,
        calls_client::CallsClient, cluster_client::ClusterClient, functions_client::FunctionsClient,
        hosts_client::HostsClient, invocations_client::InvocationsClient, routes_client::RoutesClient,
        secrets_client::SecretsClient, stores_client::StoresClient, tokens_client::TokensClient,
        triggers_client::TriggersClient, workflows_client::WorkflowsClient,
    },
};
use onrush_trust::{Fingerprint, build_client_network};
use onrush_types::Code;
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint},
};

use crate::{
    ClientError, ClientOptions,
    error::innermost_message,
    options::{with_port, with_scheme},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a received HTTP/2 frame. Each one takes a system call on both sides.
const MAX_FRAME_BYTES: u32 = 256 << 10;

/// Maximum size of a reply in bytes. A catalog of ten thousand functions fits.
const MAX_REPLY_BYTES: usize = 64 << 20;

/// The transport of the gRPC clients.
pub type AuthenticatedChannel = InterceptedService<Channel, TokenInterceptor>;

/// A connection to a node's API. Clones share it, and it is opened again after a failure.
///
/// Functions and stores are named `NAME[.NAMESPACE]`. Calls also take `@VERSION` or `@ALIAS` after that.
#[derive(Clone)]
pub struct ApiClient {
    pub(crate) channel: Channel,
    pub(crate) token: TokenInterceptor,
    is_private: bool,
}

/// Adds the token to each request.
#[derive(Clone, Default)]
pub struct TokenInterceptor(pub(crate) Option<MetadataValue<Ascii>>);

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("authorization", token.clone());
        }
        Ok(request)
    }
}

impl ApiClient {
    /// Connects to the API. The connection to a private cluster is opened with the first request.
    ///
    /// # Errors
    /// An option is invalid, or no node answers.
    pub async fn connect(options: &ClientOptions) -> Result<Self, ClientError> {
        let token = options.trimmed_token().map(|token| format!("Bearer {token}").parse::<MetadataValue<Ascii>>());
        let invalid = || ClientError::InvalidToken("the token has characters that are not allowed".to_owned());
        let token = TokenInterceptor(token.transpose().map_err(|_| invalid())?);
        let authority = options.authority()?;
        let channel = match authority {
            Some(authority) => dial_private(&options.api, authority)?,
            None => connect_plain(&options.api).await?,
        };
        Ok(Self { channel, token, is_private: authority.is_some() })
    }

    /// Whether the cluster is private, so that its listeners use TLS.
    pub fn is_private(&self) -> bool {
        self.is_private
    }

    /// The gRPC service `onrush.v1.Invocations`.
    pub fn invocations(&self) -> InvocationsClient<AuthenticatedChannel> {
        InvocationsClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Calls`.
    pub fn calls(&self) -> CallsClient<AuthenticatedChannel> {
        CallsClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Triggers`.
    pub fn triggers(&self) -> TriggersClient<AuthenticatedChannel> {
        TriggersClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Workflows`.
    pub fn workflows(&self) -> WorkflowsClient<AuthenticatedChannel> {
        WorkflowsClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Tokens`.
    pub fn tokens(&self) -> TokensClient<AuthenticatedChannel> {
        TokensClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    /// The gRPC service `onrush.v1.Secrets`.
    pub fn secrets(&self) -> SecretsClient<AuthenticatedChannel> {
        SecretsClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Stores`.
    pub fn stores(&self) -> StoresClient<AuthenticatedChannel> {
        StoresClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Functions`.
    pub fn functions(&self) -> FunctionsClient<AuthenticatedChannel> {
        FunctionsClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Aliases`.
    pub fn aliases(&self) -> AliasesClient<AuthenticatedChannel> {
        AliasesClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Apps`.
    pub fn apps(&self) -> AppsClient<AuthenticatedChannel> {
        AppsClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Hosts`.
    pub fn hosts(&self) -> HostsClient<AuthenticatedChannel> {
        HostsClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Routes`.
    pub fn routes(&self) -> RoutesClient<AuthenticatedChannel> {
        RoutesClient::with_interceptor(self.channel.clone(), self.token.clone())
            .max_decoding_message_size(MAX_REPLY_BYTES)
    }

    /// The gRPC service `onrush.v1.Cluster`.
    pub fn cluster(&self) -> ClusterClient<AuthenticatedChannel> {
        ClusterClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    /// The state of the cluster, as the node sees it.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn status(&self) -> Result<StatusReply, ClientError> {
        Ok(self.cluster().status(StatusRequest { brief: false }).await?.into_inner())
    }

    /// The cluster version and the nodes, without what other nodes report. Unlike [`status`](Self::status), this does
    /// not wait for them.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn brief_status(&self) -> Result<StatusReply, ClientError> {
        Ok(self.cluster().status(StatusRequest { brief: true }).await?.into_inner())
    }

    /// The URL of a gateway: that of the answering node, or else of another live one.
    ///
    /// # Errors
    /// [`ClientError`]; `unavailable` while no gateway is known.
    pub async fn gateway(&self) -> Result<String, ClientError> {
        let status = self.brief_status().await?;
        let is_usable = |node: &&Node| !node.gateway.is_empty() && node.alive;
        let own = status.nodes.iter().find(|node| node.id == status.answered_by && !node.gateway.is_empty());
        let node = own.or_else(|| status.nodes.iter().find(is_usable)).ok_or_else(|| {
            ClientError::new(Code::Unavailable, "the address of the gateway is not known yet; try again in a moment")
        })?;
        Ok(format!("http://{}", node.gateway))
    }
}

/// The token is sent only to a node with a certificate of this authority.
fn dial_private(api: &str, authority: Fingerprint) -> Result<Channel, ClientError> {
    let network =
        build_client_network(authority).map_err(|error| ClientError::new(Code::Internal, error.to_string()))?;
    let address = with_port(api.split_once("://").map_or(api, |(_, address)| address))?;
    let channel = dial(&network, address.trim_end_matches('/'), None, CONNECT_TIMEOUT);
    channel.map_err(|status| ClientError::InvalidAddress(status.message().to_owned()))
}

async fn connect_plain(api: &str) -> Result<Channel, ClientError> {
    let api = with_scheme(api)?;
    let endpoint = Endpoint::from_shared(api.clone()).map_err(|error| {
        ClientError::InvalidAddress(format!("invalid URL {api:?}: expected http://HOST:PORT ({error})"))
    })?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .max_frame_size(MAX_FRAME_BYTES)
        // As in `dial`: cancelled requests must not end the connection, and a machine that fails does not close it.
        .http2_max_local_error_reset_streams(None)
        .http2_keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true);
    endpoint.connect().await.map_err(|error| ClientError::Unreachable { api, why: innermost_message(&error) })
}
