//! The log subscriber and the metrics recorder: state of the whole process, installed once.

use std::{
    io::{self, IsTerminal as _},
    sync::{Arc, OnceLock},
};

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tracing_subscriber::{EnvFilter, filter::LevelFilter, fmt, fmt::writer::MakeWriterExt as _};

use crate::process_metrics;

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text, coloured on a terminal.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Where the lines go that functions print, if `[tune.worker.logs] print` is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FunctionOutput {
    /// Among the node's own lines.
    StandardError,
    /// Apart from them, for a collector.
    StandardOutput,
}

/// The target with which the worker logs the lines of functions.
const FUNCTION_TARGET: &str = "onrush::function";

/// The filter without other settings. openraft logs warnings and errors in every healthy election; the node logs
/// what matters of it itself (leaders, voters, disk errors). `openraft=info` shows everything. wasmtime warns at each
/// call if memory is reset without a scan for dirty pages, which the runtime has reported by then.
pub const DEFAULT_FILTER: &str = "info,openraft=off,chitchat=warn,wasmtime=error";

/// Logs to standard error. `filter` is a level or a tracing filter such as `info,onrush_router=debug`. A second call
/// in one process does nothing.
///
/// # Errors
/// The filter is invalid.
pub fn init_logs(filter: &str, format: LogFormat) -> anyhow::Result<()> {
    init_node_logs(filter, format, FunctionOutput::StandardError)
}

/// Like [`init_logs`], with a choice of where the lines of functions go.
///
/// # Errors
/// The filter is invalid.
pub fn init_node_logs(filter: &str, format: LogFormat, functions: FunctionOutput) -> anyhow::Result<()> {
    let filter = parse_filter(filter).map_err(|error| anyhow::anyhow!("log filter {filter:?}: {error}"))?;
    let uses_stdout = functions == FunctionOutput::StandardOutput;
    let has_colours = io::stderr().is_terminal() && (!uses_stdout || io::stdout().is_terminal());
    let writer =
        io::stdout.with_filter(move |event| uses_stdout && event.target() == FUNCTION_TARGET).or_else(io::stderr);
    let subscriber = fmt().with_env_filter(filter).with_writer(writer).with_target(true).with_ansi(has_colours);
    // A line that cannot be written is lost. The subscriber would otherwise report that on standard error too, and
    // panic in the task that logs.
    let subscriber = subscriber.log_internal_errors(false);
    // Fails if a process that embeds the node has installed its own subscriber, which is kept.
    let _is_installed_already = match format {
        LogFormat::Text => subscriber.try_init(),
        LogFormat::Json => subscriber.json().try_init(),
    }
    .is_err();
    Ok(())
}

/// Libraries whose names are valid filters without a level.
const LIBRARIES: [&str; 12] = [
    "openraft", "chitchat", "wasmtime", "hyper", "h2", "tonic", "tower", "axum", "rustls", "reqwest", "tokio",
    "metrics",
];

/// Parses a filter, and refuses unknown levels. [`EnvFilter`] would take `verbose` for the name of a module and log
/// nothing else.
pub(crate) fn parse_filter(text: &str) -> anyhow::Result<EnvFilter> {
    let mut checked = Vec::new();
    for directive in text.split(',') {
        // Commas in braces separate fields, not directives.
        let directive = if text.contains('{') { directive } else { check_directive(directive.trim())? };
        checked.push(limit_level(directive));
    }
    Ok(EnvFilter::try_new(checked.join(","))?)
}

/// Replaces the level `trace`, which is not compiled in, by `debug`. [`EnvFilter`] would print a warning that is no
/// line of a JSON log.
fn limit_level(directive: &str) -> String {
    let (selector, level) = directive.split_at(directive.rfind('=').map_or(0, |index| index + 1));
    match level.parse() {
        Ok(LevelFilter::TRACE) => format!("{selector}debug"),
        // A module or span without a level has all levels.
        Err(_) if selector.is_empty() || level.ends_with(']') => format!("{directive}=debug"),
        _ => directive.to_owned(),
    }
}

fn check_directive(text: &str) -> anyhow::Result<&str> {
    let is_module = |text: &str| {
        let library = text.split(['_', ':']).next().unwrap_or_default();
        text.contains("::") || library == "onrush" || LIBRARIES.contains(&library)
    };
    match text {
        // The name of this level in Python, Java and syslog.
        _ if text.eq_ignore_ascii_case("warning") => Ok("warn"),
        _ if text.is_empty() || text.contains(['=', '[']) || text.parse::<LevelFilter>().is_ok() => Ok(text),
        _ if is_module(text) => Ok(text),
        _ => anyhow::bail!(
            "{text:?} is not a level: expected off, error, warn, info, debug or trace, or a module with its level, \
             such as onrush_router=debug"
        ),
    }
}

/// Histogram buckets for durations in seconds, from 100 µs to 30 s.
const DURATION_BUCKETS: [f64; 16] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 30.0];

/// Renders all metrics in Prometheus' text format.
pub type RenderMetrics = Arc<dyn Fn() -> String + Send + Sync>;

static RECORDER: OnceLock<Option<PrometheusHandle>> = OnceLock::new();

/// Installs the metrics recorder, once per process. Returns a function that renders its content.
pub fn install_metrics_recorder() -> RenderMetrics {
    let handle = RECORDER.get_or_init(|| {
        let builder = PrometheusBuilder::new().set_buckets(&DURATION_BUCKETS).ok()?;
        builder.install_recorder().ok()
    });
    let handle = handle.clone();
    Arc::new(move || {
        let mut text = handle.as_ref().map(PrometheusHandle::render).unwrap_or_default();
        text.push_str(&process_metrics::render());
        text
    })
}

/// Merges recorded samples into their histograms. Without it, memory would grow while the metrics are not scraped.
pub(crate) fn run_metrics_upkeep() {
    if let Some(Some(handle)) = RECORDER.get() {
        handle.run_upkeep();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_levels_are_refused_and_modules_are_not() {
        for (text, expected) in [
            ("warning", "warn"),
            ("warn ", "warn"),
            ("WARN", "warn"),
            ("2", "warn"),
            ("info, onrush_router=debug", "onrush_router=debug,info"),
            ("onrush_router", "onrush_router=debug"),
            ("TRACE", "debug"),
            ("warn,h2=trace", "h2=debug,warn"),
            ("[span{field=value}]", "[span{field=value}]=debug"),
            ("tower_http::trace", "tower_http::trace=debug"),
            (DEFAULT_FILTER, "wasmtime=error,openraft=off,chitchat=warn,info"),
        ] {
            assert_eq!(parse_filter(text).unwrap().to_string(), expected, "{text}");
        }
        for invalid in ["verbose", "loud", "inof", "info,verbose", "info,x=loud", "\"info\""] {
            assert!(parse_filter(invalid).is_err(), "{invalid}");
        }
        assert!(parse_filter("verbose").unwrap_err().to_string().contains("expected off, error, warn"));
        assert!(parse_filter("[span{field=value}]=debug").is_ok());
    }
}
