//! `onrush run`.

use std::time::Duration;

use clap::Args;

use super::{ClientArgs, parse_duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush run shop -- python manage.py createsuperuser
  onrush run shop -- python manage.py loaddata --format json - < products.json
  onrush run shop -- sh -c 'echo $DJANGO_SETTINGS_MODULE'

The exit code is the command's. It waits for other commands of the function, and files that it writes vanish.")]
pub(crate) struct RunArgs {
    /// The program or image: NAME[.NAMESPACE]
    pub(crate) name: String,
    /// The command and its arguments, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) words: Vec<String>,
    /// Stop the command after this time, at most 24h. Default: 1h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
