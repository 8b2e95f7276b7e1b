//! The settings of a node. [`RawSettings`] are read from defaults, a file, the environment and flags, the later ones
//! winning. [`RawSettings::resolve`] checks them before anything is bound or written, and reports all problems at once.

mod artifact_limits; // the limits that follow `max-artifact`
mod component_rules; // the rules of `[tune.*]`
mod credentials; // keys, tokens and certificates
mod file; // the settings file
mod problems; // collects what is wrong
mod resolve; // raw settings -> checked ones
mod sources; // the environment, and how sources are merged
mod variables; // names of environment variables

use std::{net::SocketAddr, num::NonZeroUsize, path::PathBuf, sync::Arc, time::Duration};

use onrush_lambda::KeyRing;
use onrush_sandbox::Isolation;
use onrush_trust::{AuthorityScope, GatewayCertificate, OidcConfig, OidcIssuer, Token};
use onrush_types::{Label, Roles};
use serde::{Deserialize, Serialize};

pub use self::{sources::SettingSources, variables::warn_of_misspelt_variables};
use crate::telemetry::LogFormat;

/// Settings as written, each of which may be missing.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct RawSettings {
    /// The node's name: a DNS label, unique in the cluster. Default: the host's name, followed by the peer port if
    /// that is not 7071.
    pub name: Option<String>,
    /// The directory for all data of the node. Required.
    pub data_dir: Option<PathBuf>,
    /// Peer addresses (`HOST:PORT`) of the nodes that form the cluster: the same list, in the same spelling, on each.
    pub seeds: Option<Vec<String>>,
    /// The address for calls of functions. Default `0.0.0.0:8080`.
    pub gateway: Option<String>,
    /// A file with a certificate chain in PEM, which the gateway presents to browsers. Needs `tls_key`.
    pub tls_cert: Option<PathBuf>,
    /// A file with the private key of `tls_cert` in PEM.
    pub tls_key: Option<PathBuf>,
    /// The API and the dashboard present `tls_cert` too.
    pub tls_api: Option<bool>,
    /// Hosts and domains of later nodes, for the authority of a new private cluster.
    pub authority_names: Option<Vec<String>>,
    /// The address for gRPC, REST and metrics. Default `0.0.0.0:7070`.
    pub api: Option<String>,
    /// The address for peers, TCP and UDP. Default `0.0.0.0:7071`.
    pub peer: Option<String>,
    /// The host or address under which other nodes reach this one. Default: the address in `peer` or, if that is
    /// `0.0.0.0`, the one from which the machine reaches its seeds.
    pub advertise: Option<String>,
    /// The address of the gateway that clients are told. Default: that of the listener.
    pub advertise_gateway: Option<String>,
    /// How many nodes vote, for a new cluster: 1, 3, 5 or 7. Default 3.
    pub voters: Option<u8>,
    /// What the node does: `gateway`, `worker`, `control` and `storage`. Default `gateway,worker,control`.
    pub roles: Option<String>,
    /// Makes the node a gateway and worker that holds nothing, and [leaves by itself](docs/operate/autoscaling.md).
    pub ephemeral: Option<bool>,
    /// The node's failure domain, such as a rack or a data centre. Voters and copies are spread over zones.
    pub zone: Option<String>,
    /// Uses no encryption and no authentication, between nodes or for clients.
    pub insecure: Option<bool>,
    /// The isolation of functions that are programs. `full`, the default, refuses them if the host lacks a layer;
    /// `available` runs them without that layer; with `none` they have all permissions of the node.
    pub process_isolation: Option<String>,
    /// An executable of Deno for the engine `v8`. Default: the node downloads the one that its release pins.
    pub deno: Option<PathBuf>,
    /// A file with the key from which access keys of the Lambda API are derived, the same on every node. With it that
    /// API requires signatures; without it, none. `onrush token create --aws` creates access keys from it.
    pub aws_keys: Option<PathBuf>,
    /// The token with which a new node joins its cluster, or `@FILE` with it. Default: the file `join-token` in the
    /// data directory. A node that belongs to a cluster needs none.
    pub join_token: Option<String>,
    /// How clients are authenticated besides the cluster's own tokens.
    pub access: Option<AccessSettings>,
    /// A level, or a filter such as `info,onrush_router=debug`. Default `info`.
    pub log: Option<String>,
    /// `text` or `json`.
    pub log_format: Option<LogFormat>,
    /// Limits and intervals of the components.
    pub tune: Option<ComponentSettings>,
    /// Where the values come from.
    #[serde(skip)]
    pub sources: SettingSources,
}

/// How clients are authenticated.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct AccessSettings {
    /// An identity provider, by OpenID Connect.
    pub oidc: Option<OidcConfig>,
}

/// The components' own settings, all of which have defaults.
///
/// The first paragraph of each key's doc comment is its text in the manual.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ComponentSettings {
    /// Raft and the catalog.
    pub consensus: onrush_catalog_raft::Config,
    /// Gossip.
    #[serde(rename = "cluster")]
    pub gossip: onrush_gossip::Config,
    /// The cluster's time.
    pub clock: onrush_clock::Config,
    /// The artifact store.
    pub artifacts: onrush_blobs::Config,
    /// The object store.
    pub objects: onrush_objects::Config,
    /// Admission and functions' logs.
    pub worker: onrush_worker::Config,
    /// Choice of workers, retries, outlier ejection.
    pub router: onrush_router::Config,
    /// Calls of functions over HTTP.
    pub gateway: onrush_gateway::Config,
    /// Automatic certificates.
    pub acme: onrush_acme::Config,
    /// Coalesced calls and cached replies.
    #[serde(rename = "sharing")]
    pub cache: onrush_cache::Config,
    /// gRPC and REST.
    pub api: onrush_api::Config,
    /// Key-value stores.
    pub stores: onrush_kv_raft::Config,
    /// Asynchronous calls.
    pub calls: onrush_async_calls::Config,
    /// The message broker whose messages start functions.
    pub nats: onrush_nats::Config,
    /// Workflows.
    pub workflows: onrush_workflows::Config,
    /// Functions in WebAssembly.
    pub wasm: onrush_wasm::Config,
    /// Functions that are programs.
    pub process: onrush_process::Config,
    /// Traces of calls.
    pub traces: crate::TraceConfig,
    /// Threads, connections, starting and stopping.
    pub node: NodeConfig,
}

/// Threads, connections, starting and stopping.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct NodeConfig {
    /// How long a starting node waits for a majority to learn the changes that it missed. After that, it serves what it
    /// knows.
    #[serde(with = "humantime_serde")]
    pub catch_up: Duration,
    /// How long a stopping node still accepts calls, while other nodes learn that it is draining.
    #[serde(with = "humantime_serde")]
    pub drain_notice: Duration,
    /// How long accepted calls and changes may take to finish when the node stops, and how long it may take to hand
    /// over a vote or last copies that the cluster needs.
    #[serde(with = "humantime_serde")]
    pub drain_grace: Duration,
    /// How long everything else may take to stop.
    #[serde(with = "humantime_serde")]
    pub stop_grace: Duration,
    /// How long a replica or a background task may make no progress before it is reported as
    /// [stalled](docs/operate/troubleshooting.md#a-task-has-stalled). Raise it if disks or links pause for longer.
    #[serde(with = "humantime_serde")]
    pub stalled_after: Duration,
    /// Threads for sockets, gRPC and quick functions. 0: one per core.
    pub io_threads: usize,
    /// Threads for other functions, and as many again for calls that must not wait behind calls of other namespaces. 0:
    /// one per core.
    pub guest_threads: usize,
    /// The `nice` value of the guest threads: from 0, the priority of the node, to 19.
    pub guest_niceness: u8,
    /// Maximum number of [connections](docs/reference/settings.md#connections) to the peer port.
    pub peer_connections: NonZeroUsize,
    /// Maximum number of [connections](docs/reference/settings.md#connections) to the API port.
    pub api_connections: NonZeroUsize,
    /// Functions with their own statistics and [metrics](docs/reference/metrics.md#functions): the most called ones.
    /// The others are counted together.
    pub counted_functions: usize,
    /// Whether components are compiled in a child process, which can be killed.
    ///
    /// Off in tests that embed a node.
    pub compile_in_child: bool,
    /// Whether the JavaScript engine is prepared at the start, instead of for the first script. Set for `onrush dev`.
    #[serde(skip)]
    pub warms_up_engine: bool,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            catch_up: Duration::from_secs(3),
            drain_notice: Duration::from_secs(2),
            drain_grace: Duration::from_secs(30),
            stop_grace: Duration::from_secs(10),
            stalled_after: Duration::from_secs(30),
            io_threads: 0,
            guest_threads: 0,
            guest_niceness: 10,
            peer_connections: onrush_server::Config::for_peers().max_connections,
            api_connections: onrush_server::Config::for_api().max_connections,
            counted_functions: 500,
            compile_in_child: true,
            warms_up_engine: false,
        }
    }
}

/// An invalid setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {why}")]
pub struct SettingsProblem {
    /// The setting, as its source spells it: `--name`, `ONRUSH_NAME` or `node.toml:3: name`.
    pub setting: String,
    /// What is wrong and what is expected.
    pub why: String,
}

/// Checked settings, with which a node can start.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The node's name. With none, the host's name and the peer port decide.
    pub name: Option<Label>,
    /// The directory for all data of the node.
    pub data_dir: PathBuf,
    /// The seed list as written.
    pub seeds: Vec<String>,
    /// The address for calls of functions.
    pub gateway: SocketAddr,
    /// The operator's own certificate for the gateway.
    pub gateway_certificate: Option<Arc<GatewayCertificate>>,
    /// Whether the API presents that certificate too.
    pub tls_api: bool,
    /// The address for gRPC, REST and metrics.
    pub api: SocketAddr,
    /// The address for peers.
    pub peer: SocketAddr,
    /// The host or address under which other nodes reach this one.
    pub advertise: Option<String>,
    /// The address of the gateway that clients are told, if it is not that of the listener.
    pub advertise_gateway: Option<SocketAddr>,
    /// How many nodes vote, for a new cluster.
    pub voters: u8,
    /// What the node does.
    pub roles: Roles,
    /// The node's location.
    pub zone: Option<String>,
    /// The isolation of functions that are programs.
    pub process_isolation: Isolation,
    /// The operator's own Deno, as an absolute path.
    pub deno: Option<PathBuf>,
    /// The key from which access keys of the Lambda API are derived.
    pub aws_keys: Option<Arc<KeyRing>>,
    /// Whether the cluster uses no encryption and no authentication.
    pub insecure: bool,
    /// The token for joining a cluster; none if the node belongs to one.
    pub join_token: Option<Token>,
    /// The names for the authority of a cluster that this node forms.
    pub authority_scope: AuthorityScope,
    /// The identity provider whose tokens are accepted besides the cluster's own.
    pub issuer: Option<Arc<OidcIssuer>>,
    /// The components' own settings.
    pub tune: ComponentSettings,
}

#[cfg(test)]
mod tests;
