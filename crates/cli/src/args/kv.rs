//! Commands for key-value stores.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};

use super::{ClientArgs, parse_duration};

#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Store a value
    Set(KvSetArgs),
    /// Print the value of a key, exactly as it is stored
    Get(KvGetArgs),
    /// List keys
    List(KvListArgs),
    /// Delete a key
    #[command(visible_alias = "rm")]
    Delete(KvDeleteArgs),
    /// List stores with their sizes
    Stores(KvStoresArgs),
}

/// The store of a command, and the client flags.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// NAME[.NAMESPACE] of the store
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(crate) store: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush kv set greeting hello
  onrush kv set user/7 --file user.json --store sessions --ttl 30m
  date | onrush kv set last-run               from standard input, with its line break
  onrush kv set lock me --if-absent --ttl 1m  fails if the key exists
  onrush kv set greeting hi --if-revision 12  fails if the key was changed since revision 12

A store exists as soon as it has a key. Functions use the stores that their manifest lists, such as \
stores = [\"sessions\"]. A value has up to 1 MiB.")]
pub(crate) struct KvSetArgs {
    /// The key, text of up to 1,024 bytes
    pub(crate) key: String,
    /// The value; standard input if it is - or missing
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: Option<String>,
    /// Read the value from a file
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub(crate) file: Option<PathBuf>,
    /// Delete the key after this time, such as 30m
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) ttl: Option<Duration>,
    /// Fail if the key exists
    #[arg(long, conflicts_with = "if_revision")]
    pub(crate) if_absent: bool,
    /// Fail unless the key was last written by this revision, which `kv list -o json` shows
    #[arg(long, value_name = "REVISION")]
    pub(crate) if_revision: Option<u64>,
    #[command(flatten)]
    pub(crate) target: StoreArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush kv get greeting
  onrush kv get user/7 --store sessions > user.json

No line break is added. If there is no such key, the exit code is 1.")]
pub(crate) struct KvGetArgs {
    /// The key
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) target: StoreArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush kv list
  onrush kv list user/ --store sessions
  onrush kv list -o json                      with revision, size and expiry")]
pub(crate) struct KvListArgs {
    /// Only keys that begin with this text
    pub(crate) prefix: Option<String>,
    #[command(flatten)]
    pub(crate) target: StoreArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush kv delete greeting
  onrush kv delete user/7 --store sessions

The command succeeds if there is no such key.")]
pub(crate) struct KvDeleteArgs {
    /// The key
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) target: StoreArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush kv stores
  onrush kv stores -n shop -o json")]
pub(crate) struct KvStoresArgs {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl KvCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::Set(args) => &args.target.client,
            Self::Get(args) => &args.target.client,
            Self::List(args) => &args.target.client,
            Self::Delete(args) => &args.target.client,
            Self::Stores(args) => &args.client,
        }
    }
}
