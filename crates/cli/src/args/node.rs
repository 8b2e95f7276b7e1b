//! Commands for nodes and the cluster.

use std::{ffi::OsString, net::SocketAddr, path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use onrush_wasm::IpNetwork;

use super::{ClientArgs, OutputArgs, function::parse_pair, parse_duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush dev                       three nodes; the first gateway is http://127.0.0.1:8080
  onrush dev --nodes 1
  onrush dev --data-dir ./dev      keeps functions and data for the next start
  onrush dev --config node.toml    with the limits of your production nodes

Node i (from 0) listens on the ports 8080+i (gateway), 7070+10i (API) and 7071+10i (peers), on loopback only. If a \
project needs PostgreSQL, it listens on 7072. Ctrl-C stops all of them.")]
pub(crate) struct DevArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) nodes: u16,
    /// Directory for the nodes' data [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Added to every port, to run several clusters side by side
    #[arg(long, default_value_t = 0, value_name = "N", value_parser = clap::value_parser!(u16).range(..=40_000))]
    pub(crate) port_offset: u16,
    /// Isolation of programs from this machine: full, available or none, see `onrush start --help` [default: none]
    #[arg(long, value_name = "LEVEL", value_parser = ["full", "available", "none"], hide_possible_values = true)]
    pub(crate) process_isolation: Option<String>,
    /// Settings file for all nodes, as for `onrush start`, without their names, addresses and directories
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush start --insecure --data-dir /var/lib/onrush \\
    --seed 10.0.0.1:7071 --seed 10.0.0.2:7071 --seed 10.0.0.3:7071
  onrush start --data-dir /var/lib/onrush --seed 10.0.0.1:7071    creates a private cluster
  onrush start --data-dir /var/lib/onrush --seed 10.0.0.1:7071 \\
    --join-token @join-token    joins it, with the file from the first node's data directory
  onrush start --config /etc/onrush.toml

With --insecure, all nodes need the same list of seeds, in the same spelling. A node can be its own seed. Flags \
override ONRUSH_* variables, which override the settings file.

The node prints `ready` to standard output once it serves calls. SIGTERM drains it; a second signal stops it at once.")]
pub(crate) struct StartArgs {
    /// Directory for the node's data
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Peer address of a node that forms the cluster (repeatable)
    #[arg(long = "seed", value_name = "HOST:PORT")]
    pub(crate) seeds: Vec<String>,
    /// Settings file
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Name of the node [default: the host name, and the peer port unless it is 7071]
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Address of the gateway, for calls [default: 0.0.0.0:8080]
    #[arg(long, value_name = "ADDR")]
    pub(crate) gateway: Option<String>,
    /// Certificate chain in PEM that the gateway presents to browsers, such as certbot's fullchain.pem. Renewed files
    /// need no restart
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert in PEM, such as certbot's privkey.pem
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Present --tls-cert at the API and the dashboard too, to clients that ask for one of its names
    #[arg(long)]
    pub(crate) tls_api: bool,
    /// Host or domain of later nodes that the authority of a new cluster may sign for, beside those of the seeds and of
    /// --advertise (repeatable)
    #[arg(long = "authority-name", value_name = "NAME")]
    pub(crate) authority_names: Vec<String>,
    /// Address of the API: gRPC, REST and metrics [default: 0.0.0.0:7070]
    #[arg(long, value_name = "ADDR")]
    pub(crate) api: Option<String>,
    /// Address for other nodes, TCP and UDP [default: 0.0.0.0:7071]
    #[arg(long, value_name = "ADDR")]
    pub(crate) peer: Option<String>,
    /// Host name or address under which other nodes reach this one
    #[arg(long, value_name = "HOST")]
    pub(crate) advertise: Option<String>,
    /// Address of the gateway that clients are told, if they reach it at another one, such as a container's published
    /// port
    #[arg(long, value_name = "ADDR")]
    pub(crate) advertise_gateway: Option<String>,
    /// Number of voters of a new cluster: 1, 3, 5 or 7 [default: 3]
    #[arg(long, value_name = "N")]
    pub(crate) voters: Option<u8>,
    /// Roles of the node: gateway, worker, control (may vote) and storage (holds objects and code without a vote)
    /// [default: gateway,worker,control]
    #[arg(long, value_name = "LIST")]
    pub(crate) roles: Option<String>,
    /// Be a gateway and worker that holds nothing and leaves by itself, for machines that an autoscaler may delete
    #[arg(long)]
    pub(crate) ephemeral: bool,
    /// Failure domain of the node, such as a rack or a data centre; voters and copies are spread over zones
    #[arg(long, value_name = "ZONE")]
    pub(crate) zone: Option<String>,
    /// Disable encryption and authentication
    #[arg(long)]
    pub(crate) insecure: bool,
    /// File with a key, the same on every node. With it, the AWS Lambda API accepts only requests that are signed with
    /// an access key of `onrush token create --aws` [default: it accepts all requests]
    #[arg(long, value_name = "FILE")]
    pub(crate) aws_keys: Option<PathBuf>,
    /// Token to join a private cluster, from `onrush token create --join`, or @FILE to read it from a file
    #[arg(long, value_name = "TOKEN")]
    pub(crate) join_token: Option<String>,
    /// Isolation of programs from the node: full (refuse them if the host lacks a layer), available (use the layers
    /// that the host has) or none (programs have the node's permissions) [default: full]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) process_isolation: Option<String>,
    /// Stop when the parent process ends; used by `onrush dev`
    #[arg(long, hide = true)]
    pub(crate) die_with_parent: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush serve hello.ts
  onrush serve hello.wasm --addr 127.0.0.1:0 --env GREETING=hi
  onrush serve shop.wasm --egress https://api.example.com
  onrush serve shop.wasm --egress http://localhost:3000 --allow-network 127.0.0.0/8
  onrush serve shop.wasm --store sessions     the store lasts as long as this process")]
pub(crate) struct ServeArgs {
    /// A TypeScript or JavaScript file, a component, or a module for WASI preview 1
    pub(crate) file: PathBuf,
    /// Address to listen on; port 0 selects a free port
    #[arg(long, default_value = "127.0.0.1:8080", value_name = "ADDR", value_parser = parse_address)]
    pub(crate) addr: SocketAddr,
    /// Environment variable; also written --env K=V (repeatable)
    #[arg(short = 'e', value_name = "K=V", value_parser = parse_pair)]
    pub(crate) env: Vec<(String, String)>,
    /// Time limit of a call
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_duration)]
    pub(crate) timeout: Duration,
    /// Number of calls after which an instance is replaced; 0 means a fresh instance for each call
    #[arg(long, default_value_t = 0, value_name = "CALLS")]
    pub(crate) reuse: u32,
    /// Host that the function may call, such as https://images.example.com or https://*.example.com (repeatable)
    #[arg(long, value_name = "URL")]
    pub(crate) egress: Vec<String>,
    /// Key-value and object store that the function may use, as in `stores` of a manifest (repeatable)
    #[arg(long = "store", value_name = "NAME")]
    pub(crate) stores: Vec<String>,
    /// Private network that the function may reach, such as 127.0.0.0/8 (repeatable)
    #[arg(long = "allow-network", value_name = "CIDR")]
    pub(crate) allow_networks: Vec<IpNetwork>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List nodes
    #[command(after_help = "Examples:\n  onrush node list\n  onrush node list -o json")]
    List(ClientArgs),
    /// Drain a node, and wait until it may be stopped
    #[command(after_help = "\
The node accepts no new calls until it restarts. It finishes its running calls, and hands over its leaderships, its \
votes and its copies of objects. The command fails, and says why, if the node may not be stopped.

Examples:
  onrush node drain node-2 && ssh node-2 systemctl stop onrush
  onrush node drain node-2 --no-wait")]
    Drain(DrainArgs),
    /// Let a drained node accept calls again
    #[command(after_help = "Examples:\n  onrush node undrain node-2")]
    Undrain(NodeArgs),
    /// Exclude a node from scheduling, across restarts
    #[command(after_help = "Examples:\n  onrush node cordon node-2")]
    Cordon(UndoableArgs),
    /// Include a cordoned node in scheduling again
    #[command(after_help = "Examples:\n  onrush node uncordon node-2")]
    Uncordon(NodeArgs),
    /// Remove a node from the cluster for good
    #[command(after_help = "\
A node that runs is drained first, and stops by itself afterwards. Its data directory cannot be used again. The \
command refuses, and says why, if data or a quorum would be lost.

Examples:
  onrush node remove node-2
  onrush node remove node-2 --force     its disk is lost, and with it the last copies of objects")]
    Remove(RemoveNodeArgs),
}

#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(crate) target: UndoableArgs,
    /// Return as soon as the node accepts no new calls
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// How long to wait for the handover
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = humantime::parse_duration)]
    pub(crate) timeout: std::time::Duration,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveNodeArgs {
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    /// Remove it immediately, even if data or a quorum is lost
    #[arg(long)]
    pub(crate) force: bool,
    /// How long to wait for the handover
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = humantime::parse_duration)]
    pub(crate) timeout: std::time::Duration,
}

#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// Name or id of the node
    pub(crate) node: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// A change of a node that `--undo` reverts.
#[derive(Debug, Args)]
pub(crate) struct UndoableArgs {
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    /// Revert the change
    #[arg(long)]
    pub(crate) undo: bool,
}

impl NodeCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(client) => client,
            Self::Drain(DrainArgs { target: args, .. }) | Self::Cordon(args) => &args.node.client,
            Self::Undrain(args) | Self::Uncordon(args) | Self::Remove(RemoveNodeArgs { node: args, .. }) => {
                &args.client
            }
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the state of the cluster, as one node sees it; works without a quorum
    #[command(after_help = "Examples:\n  onrush cluster status\n  onrush cluster status -o json")]
    Status(ClientArgs),
    /// Change a setting of the cluster
    #[command(after_help = "Examples:\n  onrush cluster set voters=5")]
    Set(ClusterSetArgs),
    /// Complete an upgrade of all nodes now, or suspend it
    #[command(after_help = "\
Once all nodes have run a newer onrush for an hour, the cluster starts to use its new features. After that, nodes \
cannot return to the old version.

Examples:
  onrush cluster upgrade --hold         suspend the upgrade
  onrush cluster upgrade --finalize     complete it now")]
    Upgrade(UpgradeArgs),
    /// Rotate the key that encrypts gossip and secrets
    #[command(after_help = "\
Examples:
  onrush node remove node-4 && onrush cluster rotate-keys    excludes the removed node from gossip

Secrets are encrypted again, without an effect on functions. Nodes that are down get the new key when they return. If \
the command is interrupted, run it again.")]
    RotateKeys(ClientArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ClusterSetArgs {
    /// voters=1, 3, 5 or 7
    #[arg(value_name = "SETTING=VALUE", value_parser = parse_setting)]
    pub(crate) setting: ClusterSetting,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[group(id = "when", required = true, multiple = false)]
pub(crate) struct UpgradeArgs {
    /// Suspend upgrades until --finalize, so that all nodes can return to the old version
    #[arg(long, group = "when")]
    pub(crate) hold: bool,
    /// Use the new features now; refused while a node is down or runs the old version
    #[arg(long, group = "when")]
    pub(crate) finalize: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// A setting of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterSetting {
    /// The number of voters.
    Voters(u32),
}

fn parse_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| "expected IP:PORT, such as 127.0.0.1:8080 or 0.0.0.0:0".to_owned())
}

fn parse_setting(text: &str) -> Result<ClusterSetting, String> {
    let (key, value) = parse_pair(text)?;
    if key != "voters" {
        return Err(format!("unknown setting {key:?}; expected voters"));
    }
    let voters = value.parse().ok().filter(|voters| [1, 3, 5, 7].contains(voters));
    voters.map(ClusterSetting::Voters).ok_or_else(|| "expected 1, 3, 5 or 7 voters".to_owned())
}

impl ClusterCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::Status(client) | Self::RotateKeys(client) => client,
            Self::Set(args) => &args.client,
            Self::Upgrade(args) => &args.client,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct CompileComponentArgs {
    /// IN OUT [BYTES OF MEMORY] [SECONDS OF PROCESSOR TIME]
    #[arg(required = true, num_args = 2.., allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}
