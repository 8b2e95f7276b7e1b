//! `doctor`.

use std::path::PathBuf;

use clap::Args;

use super::ClientArgs;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush doctor                                 this machine, and the node on it if there is one
  onrush doctor --api node1:7070 --token @admin-token
  onrush doctor --data-dir /srv/onrush -o json

Each check is a line that begins with ok, note or wrong, and says what to do. If something is wrong, the exit code is \
1. Run it as the user of the node: limits and permissions can differ.")]
pub(crate) struct DoctorArgs {
    /// Directory for the data of a node on this machine
    #[arg(long, value_name = "DIR", default_value = "/var/lib/onrush")]
    pub(crate) data_dir: PathBuf,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
