//! Commands for secrets.

use std::{convert::Infallible, fmt, str::FromStr};

use clap::{Args, Subcommand};

use super::ClientArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Set the value of a secret, which cannot be read back
    Set(SecretSetArgs),
    /// Set a secret for each variable of a .env file
    Import(SecretImportArgs),
    /// List secrets, without their values
    List(SecretListArgs),
    /// Remove a secret that no function uses
    #[command(visible_alias = "rm")]
    Remove(SecretRemoveArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush secret set s3-key @key.txt             from a file
  pass show s3 | onrush secret set s3-key -     from standard input
  onrush secret set s3-key --value hunter2      visible in the shell's history and in `ps`

Functions whose manifest has secrets = [\"s3-key\"] get the value as the environment variable S3_KEY. A changed value \
is used by new instances, without a deploy. A value is text of up to 16 KiB. A byte order mark and one line break at \
the end of a file or of standard input are removed.")]
pub(crate) struct SecretSetArgs {
    /// NAME[.NAMESPACE], or its variable, such as S3_KEY
    pub(crate) name: String,
    /// @FILE, or - for standard input
    #[arg(value_name = "@FILE|-", required_unless_present = "value", conflicts_with = "value")]
    pub(crate) from: Option<SecretText>,
    /// The value itself
    #[arg(long, value_name = "VALUE")]
    pub(crate) value: Option<SecretText>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush secret import .env --env staging
  sops -d production.env | onrush secret import -

S3_KEY=... becomes the secret s3-key. The file may have comments, `export`, and quoted values over several lines. `$` \
is not expanded. If any line is invalid, nothing is set.")]
pub(crate) struct SecretImportArgs {
    /// The file, or - for standard input
    pub(crate) file: std::path::PathBuf,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush secret list
  onrush secret list -n shop -o json")]
pub(crate) struct SecretListArgs {
    /// Include every change that was acknowledged before this command; requires a quorum
    #[arg(long)]
    pub(crate) fresh: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  onrush secret remove s3-key")]
pub(crate) struct SecretRemoveArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// An argument that may be a secret. `Debug` does not print it.
#[derive(Clone)]
pub(crate) struct SecretText(pub(crate) String);

impl FromStr for SecretText {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(..)")
    }
}

impl SecretCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::Set(args) => &args.client,
            Self::Import(args) => &args.client,
            Self::List(args) => &args.client,
            Self::Remove(args) => &args.client,
        }
    }
}
