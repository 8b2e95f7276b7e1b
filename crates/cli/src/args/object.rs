//! Commands for objects.

use std::{path::PathBuf, time::Duration};

use bytesize::ByteSize;
use clap::{Args, Subcommand};

use super::{ClientArgs, parse_duration, parse_size};

#[derive(Debug, Subcommand)]
pub(crate) enum ObjectCommand {
    /// Store a file
    Put(ObjectPutArgs),
    /// Print an object, or write it to a file
    Get(ObjectGetArgs),
    /// List objects
    List(ObjectListArgs),
    /// Delete an object
    #[command(visible_alias = "rm")]
    Delete(ObjectDeleteArgs),
    /// Create a URL that needs no token
    Sign(ObjectSignArgs),
}

/// The store of a command.
#[derive(Debug, Args)]
pub(crate) struct ObjectStoreArgs {
    /// NAME[.NAMESPACE] of the store
    #[arg(id = "object_store", long = "store", value_name = "NAME", default_value = "default")]
    pub(crate) name: String,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush object put cats/tom.jpg tom.jpg
  onrush object put report.pdf out.pdf --store reports --ttl 30d
  tar c data | onrush object put data.tar -

An existing object is replaced. A store exists as long as it has objects.")]
pub(crate) struct ObjectPutArgs {
    /// The key, text of up to 1,024 bytes
    pub(crate) key: String,
    /// The file, or - for standard input
    pub(crate) file: PathBuf,
    /// Media type, such as image/png [default: by the ending of the file's name]
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) content_type: Option<http::HeaderValue>,
    /// Header of its downloads, such as 'attachment; filename="report.pdf"'
    #[arg(long, value_name = "VALUE")]
    pub(crate) content_disposition: Option<http::HeaderValue>,
    /// Coding that the file has already, such as gzip
    #[arg(long, value_name = "CODING")]
    pub(crate) content_encoding: Option<http::HeaderValue>,
    /// Header of its downloads, such as max-age=60
    #[arg(long, value_name = "VALUE")]
    pub(crate) cache_control: Option<http::HeaderValue>,
    /// Delete the object after this time, such as 30d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) ttl: Option<Duration>,
    #[command(flatten)]
    pub(crate) store: ObjectStoreArgs,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush object get cats/tom.jpg -o tom.jpg
  onrush object get data.tar | tar x

With -o, an existing file is replaced once the object is complete. If there is no such object, the exit code is 1.")]
pub(crate) struct ObjectGetArgs {
    /// The key
    pub(crate) key: String,
    /// Write the object to a file instead of standard output
    #[arg(short = 'o', long, value_name = "FILE", id = "output_file")]
    pub(crate) output: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) store: ObjectStoreArgs,
    /// URL of the API, on any node [default: $ONRUSH_API, or http://127.0.0.1:7070]
    #[arg(long, value_name = "URL", help_heading = "Cluster")]
    pub(crate) api: Option<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush object list
  onrush object list cats/ --store photos -o json")]
pub(crate) struct ObjectListArgs {
    /// Only keys that begin with this text
    pub(crate) prefix: Option<String>,
    #[command(flatten)]
    pub(crate) store: ObjectStoreArgs,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush object delete cats/tom.jpg

If there is no such object, the exit code is 1.")]
pub(crate) struct ObjectDeleteArgs {
    /// The key
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) store: ObjectStoreArgs,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  curl -O \"$(onrush object sign cats/tom.jpg)\"
  curl -T tom.jpg \"$(onrush object sign cats/tom.jpg --put --type image/jpeg --max 20MB)\"
  onrush object sign cats/tom.jpg --put --type 'image/*' --for 10m

The URL works for any client until it expires. The end of one for reading is rounded up, so that its users share \
caches: to a full hour, or by up to a tenth if --for is shorter than that.")]
pub(crate) struct ObjectSignArgs {
    /// The key; the object does not have to exist
    pub(crate) key: String,
    /// Permit an upload instead of a download
    #[arg(long)]
    pub(crate) put: bool,
    /// How long the URL is valid, up to 366d
    #[arg(long = "for", value_name = "TIME", value_parser = parse_duration, default_value = "24h")]
    pub(crate) validity: Duration,
    /// Maximum size of the upload
    #[arg(long, value_name = "SIZE", value_parser = parse_size, requires = "put")]
    pub(crate) max: Option<ByteSize>,
    /// Media type of the upload, such as image/png or image/*
    #[arg(long = "type", value_name = "TYPE", requires = "put")]
    pub(crate) content_type: Option<String>,
    /// Delete the uploaded object after this time, such as 30d
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "put")]
    pub(crate) ttl: Option<Duration>,
    /// Permit only one upload
    #[arg(long, requires = "put")]
    pub(crate) once: bool,
    /// Name under which browsers save the download
    #[arg(long, value_name = "NAME", conflicts_with = "put")]
    pub(crate) filename: Option<String>,
    #[command(flatten)]
    pub(crate) store: ObjectStoreArgs,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl ObjectCommand {
    /// None for `get`, whose `-o` is a file.
    pub(super) const fn client_args(&self) -> Option<&ClientArgs> {
        match self {
            Self::Put(args) => Some(&args.client),
            Self::Get(_) => None,
            Self::List(args) => Some(&args.client),
            Self::Delete(args) => Some(&args.client),
            Self::Sign(args) => Some(&args.client),
        }
    }
}
