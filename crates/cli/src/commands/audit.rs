//! `audit`.

use std::time::{Duration, SystemTime};

use onrush_proto::v1::AuditRequest;
use serde_json::Value;

use super::CommandContext;
use crate::{
    args::{AuditArgs, OutputFormat},
    error::CliError,
    output::{self, replace_control_characters},
};

pub(super) async fn run(context: &CommandContext, args: &AuditArgs) -> Result<(), CliError> {
    if let Some(lines) = context.namespace.as_deref().filter(|namespace| namespace.parse::<u32>().is_ok()) {
        output::print_note(format_args!("note: -n is the namespace; for the number of lines, use --tail {lines}"));
    }
    let since = args.since.and_then(|since| SystemTime::now().checked_sub(since));
    let since = since.and_then(|since| since.duration_since(SystemTime::UNIX_EPOCH).ok());
    let since_ms = u64::try_from(since.as_ref().map_or(0, Duration::as_millis)).unwrap_or(u64::MAX);
    let request = AuditRequest { tail: args.tail, since_ms, follow: args.follow };
    let mut lines = context.connect().await?.cluster().audit(request).await?.into_inner();
    let mut received = Vec::new();
    while let Some(line) = lines.message().await? {
        if !line.missing.is_empty() {
            output::print_note(replace_control_characters(&line.missing));
        } else if args.follow {
            print_line(context.format, &line.text)?;
        } else {
            received.push(line.text);
        }
    }
    // The lines of different nodes arrive interleaved. Each line starts with its time, so sorting them as text works.
    received.sort();
    received.iter().try_for_each(|line| print_line(context.format, line))
}

fn print_line(format: OutputFormat, line: &str) -> Result<(), CliError> {
    match format {
        OutputFormat::Json => output::stream_line(line),
        OutputFormat::Table => output::stream_line(format_line(line)),
    }
}

/// Formats a line as `TIME NODE CLIENT (ADDRESS) CHANGE: OUTCOME`.
fn format_line(line: &str) -> String {
    let line: Value = serde_json::from_str(line).unwrap_or_default();
    let text = |key: &str| line[key].as_str().map(replace_control_characters);
    let or_dash = |key: &str| text(key).unwrap_or_else(|| "-".to_owned());
    // A client that failed to authenticate is shown as "not NAME", with the name that it claimed.
    let client =
        text("who").or_else(|| Some(format!("not {}", text("claims")?))).unwrap_or_else(|| "unknown".to_owned());
    let change = text("change").map_or_else(|| or_dash("asked"), |change| format!("{change} {}", or_dash("on")));
    let revision = line["revision"].as_u64().map(|revision| format!(", revision {revision}")).unwrap_or_default();
    let time = or_dash("at");
    let node = or_dash("node");
    let address = or_dash("from");
    let outcome = or_dash("outcome");
    format!("{time} {node} {client} ({address}) {change}: {outcome}{revision}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_shows_the_client_or_the_name_that_it_claimed() {
        let done = r#"{"at":"2026-12-17T08:00:00.000Z","node":"n1","who":"token:ci","from":"10.0.0.9","change":"deploy",
            "on":"shop/cart","asked":"POST /onrush.v1.Functions/Deploy","outcome":"done","revision":7}"#;
        let expected = "2026-12-17T08:00:00.000Z n1 token:ci (10.0.0.9) deploy shop/cart: done, revision 7";
        assert_eq!(format_line(done), expected);
        let refused =
            r#"{"at":"T","node":"n1","who":null,"claims":"token:ci","from":null,"asked":"PUT /v1/x","outcome":"no"}"#;
        assert_eq!(format_line(refused), "T n1 not token:ci (-) PUT /v1/x: no");
    }
}
