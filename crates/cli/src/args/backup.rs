//! `backup`, `restore` and `recover`.

use std::path::PathBuf;

use clap::Args;

use super::{ClientArgs, OutputArgs};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush backup monday.onrush
  onrush backup \"$(date +%F).onrush\" --token @admin-token
  onrush backup small.onrush --no-objects
  onrush backup - | gzip > monday.onrush.gz

The backup is a zip file with all functions and their code, routes, the keys of all stores, objects, asynchronous \
calls, workflows and their runs, and encrypted secrets. Protect it like the cluster itself. It does not contain the \
cluster's key: to be able to restore the values of secrets, and to keep signed URLs valid, also keep a copy of a \
node's trust.json, in a different place.")]
pub(crate) struct BackupArgs {
    /// The file to write, or - for standard output; an existing file is replaced once the backup is complete
    pub(crate) file: PathBuf,
    /// Include the content of objects even if it is in an S3 service
    #[arg(long)]
    pub(crate) objects: bool,
    /// Leave out the content of objects, which may be much larger than everything else
    #[arg(long, conflicts_with = "objects")]
    pub(crate) no_objects: bool,
    /// Leave out and list objects and code that no node can read, instead of failing
    #[arg(long)]
    pub(crate) skip_unreadable: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush restore monday.onrush --data-dir /var/lib/onrush
  onrush restore monday.onrush --data-dir /var/lib/onrush --keys old/trust.json
  onrush start --data-dir /var/lib/onrush --seed node1:7071

The node starts a new cluster with the content of the backup. Other nodes join it with empty data directories. Clients \
need new tokens: the first one is in DIR/admin-token once the node is ready. With --keys, secrets keep their values, \
and signed URLs and the keys of callbacks stay valid.

Calls and runs from the backup wait until you run `onrush queue release`. New calls and schedules run immediately, \
including ticks that were missed since the backup. For a trial, use --pause-schedules.")]
pub(crate) struct RestoreArgs {
    /// A file written by `onrush backup`, or - for standard input
    pub(crate) file: PathBuf,
    /// Data directory of the new cluster's first node; must be empty or not exist
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Name of the node, which `start --name` does not change later [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// The trust.json of a node of the old cluster, for secrets, signed URLs and the keys of callbacks
    #[arg(long, value_name = "FILE")]
    pub(crate) keys: Option<PathBuf>,
    /// Host or domain of new nodes that the new authority may sign for, beside those of the old nodes (repeatable)
    #[arg(long = "authority-name", value_name = "NAME", conflicts_with = "insecure")]
    #[arg(value_parser = onrush_node::recovery::AuthorityScope::parse_domain)]
    pub(crate) authority_names: Vec<String>,
    /// Create a cluster without encryption and authentication
    #[arg(long)]
    pub(crate) insecure: bool,
    /// Pause all schedules, so that a trial repeats no tick of the running cluster
    #[arg(long)]
    pub(crate) pause_schedules: bool,
    /// Leave out and list objects and code that are damaged in the backup, instead of failing
    #[arg(long)]
    pub(crate) skip_unreadable: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush recover --data-dir /var/lib/onrush
  onrush recover --data-dir /var/lib/onrush --from /mnt/node2 --from /mnt/node3 --yes
  onrush start --data-dir /var/lib/onrush --seed node1:7071

Use this only if a majority of the voters is lost for good. While there is a majority, the cluster replaces lost nodes \
itself, and `onrush node remove` is all you need.

First, stop all nodes, and copy the data directories of the other survivors to this machine. Without --yes, the \
command changes nothing, and shows what each node has of each group. With --yes, it takes each group from the node \
whose log ends at the highest position, and code and objects from all of them.

After that, start this node. Empty the data directories of the others, and start them to join the new cluster.")]
pub(crate) struct RecoverArgs {
    /// Data directory of a surviving node
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Data directory of another survivor, or a copy of it; can be repeated
    #[arg(long, value_name = "DIR")]
    pub(crate) from: Vec<PathBuf>,
    /// Create the new cluster; without it, only show what the nodes have
    #[arg(long)]
    pub(crate) yes: bool,
    /// Continue although a group would be empty, or comes from a node that had left it
    #[arg(long, requires = "yes")]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}
