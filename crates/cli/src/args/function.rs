//! Commands for functions.

use std::{path::PathBuf, time::SystemTime};

use clap::{Arg, ArgAction, ArgGroup, Args};
use onrush_types::{
    Affinity, FlowLimits, FunctionSettings, ManagedRuntime, Pictures, QueueLimits, Rate, with_function_settings,
};

use super::{ClientArgs, OutputArgs, parse_duration, parse_size};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush new hello
  cd hello && onrush up
  onrush new api --template rust
  onrush new tiny --template rust-lean
  onrush new report --template python
  onrush new shop --template flask")]
pub(crate) struct NewArgs {
    /// Name of the function and of its directory
    pub(crate) name: String,
    /// JavaScript: typescript or hono. WebAssembly: rust, rust-wstd (async), rust-lean (cheaper calls, but no println!,
    /// std::env or files), python or c. Programs: flask, fastapi, node or go. Files alone: static
    #[arg(long, default_value = "typescript")]
    pub(crate) template: String,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush init && onrush up
  onrush init services/shop --name web

It knows a Dockerfile, a Procfile, WSGI and ASGI applications, Node.js servers, Go, fetch and Lambda handlers, front \
ends and static files. For anything else, it writes a manifest to complete.")]
pub(crate) struct InitArgs {
    /// The project's directory [default: the current one]
    pub(crate) directory: Option<PathBuf>,
    /// Name of the function [default: that of the directory]
    #[arg(long)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush build
  onrush build thumbnail
  onrush build -f services/onrush.toml")]
pub(crate) struct BuildArgs {
    /// Build only this function
    pub(crate) name: Option<String>,
    /// The manifest [default: onrush.toml, here or in the nearest directory above]
    #[arg(short = 'f', long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush up
  onrush up --watch
  onrush up --env staging --dry-run
  onrush up thumbnail --api http://10.0.0.1:7070")]
pub(crate) struct UpArgs {
    /// Build and deploy only this function
    pub(crate) name: Option<String>,
    /// The manifest [default: onrush.toml, here or in the nearest directory above]
    #[arg(short = 'f', long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Build and deploy again whenever a file is saved, and show what the functions print, until Ctrl-C
    #[arg(short = 'w', long)]
    pub(crate) watch: bool,
    /// Check everything and print the difference, but change nothing
    #[arg(long, conflicts_with = "watch")]
    pub(crate) dry_run: bool,
    /// Remove all that has left the manifest, even if a path becomes less guarded; requires `app`
    #[arg(long, conflicts_with = "name")]
    pub(crate) prune: bool,
    /// Replace functions even if they have routes outside of the manifest, or would lose secrets that it does not list
    #[arg(long)]
    pub(crate) replace: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush deploy                                       all functions and routes of ./onrush.toml
  onrush deploy thumbnail -f services/onrush.toml     one function of a manifest
  onrush deploy hello.ts                              without a manifest: TypeScript or JavaScript
  onrush deploy api --js src/index.ts                 the same under another name
  onrush deploy hello --wasm hello.wasm               a component
  onrush deploy site --assets dist                    static files; also together with code
  onrush deploy shop --process ./shop                 a program, see docs/guides/programs.md
  onrush deploy site --process ./site --http          an HTTP server that listens on $PORT
  onrush deploy mail --image ghcr.io/team/mail:1.4    an image, see docs/guides/images.md
  onrush deploy job --process job.zip --runtime python3.12 --handler app.handler
  onrush deploy hello --wasm hello.wasm --env GREETING=hi --timeout 5s --memory 64MiB --idempotent

With -o json, the output is an object if you name a function, and an array otherwise.")]
#[command(group(ArgGroup::new("content").multiple(true).args(["js", "wasm", "process", "image", "assets"])))]
pub(crate) struct DeployArgs {
    /// Name of the function; with a manifest, only this one is deployed. Or a .ts or .js file, which names the function
    pub(crate) name: Option<String>,
    /// The manifest [default: onrush.toml, here or in the nearest directory above]
    #[arg(short = 'f', long, value_name = "FILE", conflicts_with_all = ["js", "wasm", "process", "image", "assets"])]
    pub(crate) file: Option<PathBuf>,
    /// TypeScript or JavaScript: the file with the default export, or a project's directory
    #[arg(long, value_name = "FILE", requires = "name", group = "code")]
    pub(crate) js: Option<PathBuf>,
    /// A WebAssembly component, or a module for WASI preview 1
    #[arg(long, value_name = "FILE", requires = "name", group = "code")]
    pub(crate) wasm: Option<PathBuf>,
    /// A program: a directory or zip with an executable file "bootstrap" that uses the Lambda Runtime API, or is an
    /// HTTP server (--http)
    #[arg(long, value_name = "DIR_OR_ZIP", requires = "name", groups = ["code", "program"])]
    pub(crate) process: Option<PathBuf>,
    /// A container image: a name in a registry or the local Docker, an archive, an OCI layout, or a Dockerfile
    #[arg(long, value_name = "NAME_OR_FILE", requires = "name", groups = ["code", "program"])]
    pub(crate) image: Option<String>,
    /// A folder of static files, which gateways serve; alone or in front of the code
    #[arg(long, value_name = "DIR", requires = "name")]
    pub(crate) assets: Option<PathBuf>,
    /// The managed runtime of the program, such as python3.12 or nodejs22.x; needs --command or --handler
    #[arg(long, value_name = "NAME", requires = "process", conflicts_with_all = ["js", "wasm", "image"])]
    pub(crate) runtime: Option<ManagedRuntime>,
    /// The image uses the Lambda Runtime API, although it has neither AWS's base image nor a runtime client of AWS
    #[arg(long, requires = "image", conflicts_with_all = ["js", "wasm", "process", "http"])]
    pub(crate) runtime_api: bool,
    #[command(flatten)]
    pub(crate) settings: SettingFlags,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// The description of a list is shared with the manifest, so it cannot say that its flag may be repeated.
fn mark_repeatable(flag: Arg) -> Arg {
    match (flag.get_action(), flag.get_help()) {
        (ArgAction::Append, Some(help)) if !flag.is_positional() => {
            let help = format!("{help} (repeatable)");
            flag.help(help)
        }
        _ => flag,
    }
}

with_function_settings! {
    serde = false, utoipa = false, clap = true;
    /// The settings of a function that is deployed without a manifest. The own fields are flags whose form differs from
    /// their setting.
    #[derive(Debug, Default, Args)]
    #[command(next_help_heading = "Without a manifest", mut_args = mark_repeatable)]
    pub(crate) struct SettingFlags {
        /// Environment variable; also written --env K=V
        #[arg(short = 'e', value_name = "K=V", value_parser = parse_pair, requires = "code")]
        env: Vec<(String, String)>,
        /// Asynchronous calls that start per time, such as 200/s; further ones wait. Default: no limit
        #[arg(long, value_name = "RATE", requires = "code", display_order = 100)]
        queue_rate: Option<Rate>,
        /// Asynchronous calls that run concurrently; further ones wait. Default: no limit
        #[arg(long, value_name = "CALLS", requires = "code", display_order = 101)]
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        queue_concurrency: Option<u32>,
        /// The rate for each value of the header x-onrush-key
        #[arg(long, value_name = "RATE", requires = "code", display_order = 102)]
        queue_rate_per_key: Option<Rate>,
        /// The concurrency for each value of the header x-onrush-key
        #[arg(long, value_name = "CALLS", requires = "code", display_order = 103)]
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        queue_concurrency_per_key: Option<u32>,
        /// Resize the function's pictures at /cdn-cgi/image/, and give its code env.IMAGES
        #[arg(long = "pictures", requires = "content", display_order = 103)]
        has_pictures: bool,
        /// End the last idle process instead of freezing it
        #[arg(long, requires = "program", display_order = 104)]
        no_freeze: bool,
        /// Start the program as process 1 of its sandbox
        #[arg(long, requires = "program", display_order = 104)]
        no_init: bool,
        /// Keep the calls of a session in one process; the cookie with its id
        #[arg(long, value_name = "NAME", requires = "program", display_order = 105)]
        affinity_cookie: Option<String>,
        /// The same for a session whose id is in a header
        #[arg(long, value_name = "NAME", requires = "program", conflicts_with = "affinity_cookie", display_order = 106)]
        affinity_header: Option<String>,
    }
}

impl SettingFlags {
    /// Whether any flag changes a setting.
    pub(crate) fn changes_settings(&self) -> bool {
        self.to_settings() != Self::default().to_settings()
    }

    /// All settings, also those whose flags have another form.
    pub(crate) fn to_settings(&self) -> FunctionSettings {
        let cookie = self.affinity_cookie.clone().map(Affinity::Cookie);
        let per_key = FlowLimits { rate: self.queue_rate_per_key, concurrency: self.queue_concurrency_per_key };
        FunctionSettings {
            affinity: cookie.or_else(|| self.affinity_header.clone().map(Affinity::Header)),
            environment: self.env.iter().cloned().collect(),
            freeze: Some(!self.no_freeze),
            init: self.no_init.then_some(false),
            pictures: self.has_pictures.then(Pictures::default),
            queue: QueueLimits { rate: self.queue_rate, concurrency: self.queue_concurrency, per_key },
            ..self.settings()
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush invoke hello
  onrush invoke hello@3 -p '/greet?name=Ada'
  onrush invoke thumbnail -p /?w=256 -d @photo.jpg -o small.jpg
  cat big.csv | onrush invoke count -d - -H 'content-type: text/csv'
  onrush invoke hello --timing
  onrush invoke report --async                prints an id for `onrush result`

The call goes through the gateway of the node that --api names. The output is the unchanged body of the response. If \
its status is 400 or above, the exit code is 1.")]
pub(crate) struct InvokeArgs {
    /// NAME[.NAMESPACE][@VERSION]
    pub(crate) name: String,
    /// HTTP method [default: GET, or POST with --data]
    #[arg(short = 'X', long, value_name = "METHOD")]
    pub(crate) method: Option<http::Method>,
    /// Path and query for the function
    #[arg(short = 'p', long, default_value = "/", value_name = "PATH")]
    pub(crate) path: String,
    /// Request header (repeatable)
    #[arg(short = 'H', long = "header", value_name = "K:V", value_parser = parse_header)]
    pub(crate) headers: Vec<(http::HeaderName, http::HeaderValue)>,
    /// Request body: text, @FILE, or - for standard input
    #[arg(short = 'd', long, value_name = "DATA")]
    pub(crate) data: Option<String>,
    /// Print to standard error how long the phases of the call took
    #[arg(long)]
    pub(crate) timing: bool,
    /// Only have the call accepted, and print its id; it runs later, with retries
    #[arg(long = "async", conflicts_with = "output_file")]
    pub(crate) asynchronous: bool,
    /// Write the response body to a file instead of standard output
    #[arg(short = 'o', long, value_name = "FILE", id = "output_file")]
    pub(crate) output: Option<PathBuf>,
    /// URL of the API, on any node [default: $ONRUSH_API, or http://127.0.0.1:7070]
    #[arg(long, value_name = "URL", help_heading = "Cluster")]
    pub(crate) api: Option<String>,
    /// URL of the gateway [default: as reported by the API]
    #[arg(long, env = "ONRUSH_GATEWAY", value_name = "URL")]
    pub(crate) gateway: Option<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush list
  onrush list -n shop -o json")]
pub(crate) struct ListArgs {
    /// Include every change that was acknowledged before this command; requires a quorum
    #[arg(long)]
    pub(crate) fresh: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush describe hello
  onrush describe hello -o json")]
pub(crate) struct DescribeArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    /// Include every change that was acknowledged before this command; requires a quorum
    #[arg(long)]
    pub(crate) fresh: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(
    visible_alias = "rm",
    after_help = "\
Examples:
  onrush remove hello
  onrush remove hello -n shop
  onrush remove hello --with-routes"
)]
pub(crate) struct RemoveArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    /// Also remove the routes that point to the function; otherwise it is not removed while there are any
    #[arg(long)]
    pub(crate) with_routes: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush logs hello
  onrush logs -f hello --tail 10
  onrush logs web mail --since 12h --grep Traceback
  onrush logs web --since 2d --until 1d
  onrush logs --env staging       all functions of the manifest
  onrush logs hello -o json       one JSON document per line")]
pub(crate) struct LogsArgs {
    /// NAME[.NAMESPACE] [default: the functions of the manifest, or without one all in the namespace]
    #[arg(value_name = "NAME")]
    pub(crate) names: Vec<String>,
    /// Only lines of this last period, such as 12h, or from this time on, such as 2026-12-17T08:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(crate) since: Option<SystemTime>,
    /// Only lines before this time, or older than this period
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "follow")]
    pub(crate) until: Option<SystemTime>,
    /// Only lines that contain this text, or those of the call with this id
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) grep: Option<String>,
    /// Keep printing new lines
    #[arg(short = 'f', long)]
    pub(crate) follow: bool,
    /// Maximum number of existing lines per function and node, the newest; 0 for only new ones [default: 100, or all
    /// with --since]
    #[arg(long, value_name = "LINES")]
    pub(crate) tail: Option<u32>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

pub(super) fn parse_time(text: &str) -> Result<SystemTime, &'static str> {
    let ago = |period| SystemTime::now().checked_sub(period).unwrap_or(SystemTime::UNIX_EPOCH);
    let time =
        || humantime::parse_rfc3339_weak(text).or_else(|_| humantime::parse_rfc3339_weak(&format!("{text} 00:00:00")));
    let with_offset = || {
        let seconds = u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_second()).ok()?;
        Some(SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds))
    };
    let since = humantime::parse_duration(text).map(ago).ok().or_else(|| time().ok()).or_else(with_offset);
    since.ok_or("expected a period such as 12h, or a time such as 2026-12-17T08:00:00Z")
}

/// Parses `KEY=VALUE`.
pub(super) fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err("expected KEY=VALUE".to_owned()),
    }
}

fn parse_header(text: &str) -> Result<(http::HeaderName, http::HeaderValue), String> {
    let (name, value) = text.split_once(':').ok_or("expected NAME:VALUE")?;
    let name = name.trim().parse().map_err(|_| format!("{name:?} is not a header name"))?;
    let value = http::HeaderValue::from_bytes(value.trim().as_bytes())
        .map_err(|_| format!("{value:?} has characters that headers cannot have"))?;
    Ok((name, value))
}
