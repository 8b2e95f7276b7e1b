//! Commands for databases.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::ClientArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum DbCommand {
    /// Run an SQL statement
    Query(DbQueryArgs),
    /// Apply the manifest's new migrations, without a release
    Migrate(DbMigrateArgs),
    /// Show the connections, waiting requests and errors of databases
    Status(DbStatusArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush db query db 'select count(*) from seats'
  onrush db query db 'select * from seats where id = $1' 7
  onrush db query db -o json < report.sql

A node runs the statement, within the database's limit of connections, for up to 15 minutes.")]
pub(crate) struct DbQueryArgs {
    /// The database: NAME[.NAMESPACE]
    pub(crate) name: String,
    /// One statement; standard input if it is - or missing
    pub(crate) sql: Option<String>,
    /// The values of $1, $2 and so on
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) values: Vec<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush db migrate db --dry-run
  onrush db migrate db --env production
  onrush db migrate db --adopt 0007_seats.sql

`onrush up` applies them too, before its release goes live.")]
pub(crate) struct DbMigrateArgs {
    /// The database, as the manifest names it
    pub(crate) name: String,
    /// The manifest or its directory [default: onrush.toml here or above]
    #[arg(short, long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Name the new files without applying them
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Take over a database that has tables. Runs nothing, and records the migrations up to FILE as applied
    #[arg(long, value_name = "FILE")]
    pub(crate) adopt: Option<Option<String>>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush db status        all databases
  onrush db status db     also asks its server which migrations are applied")]
pub(crate) struct DbStatusArgs {
    /// The database: NAME[.NAMESPACE]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl DbCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::Query(args) => &args.client,
            Self::Migrate(args) => &args.client,
            Self::Status(args) => &args.client,
        }
    }
}
