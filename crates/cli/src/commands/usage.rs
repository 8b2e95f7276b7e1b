//! `usage`.

use clap::ValueEnum as _;
use onrush_api::views::{UsageRowView, UsageView};

use super::{CommandContext, logs::to_epoch_ms, top::live_numbers::read_document};
use crate::{
    args::{OutputFormat, UsageArgs, UsageFormat, UsageRows},
    client::parse_function_name,
    error::CliError,
    output,
};

pub(super) async fn run(context: &CommandContext, args: &UsageArgs) -> Result<(), CliError> {
    let path = build_path(args, context.namespace.as_deref())?;
    let usage: UsageView = read_document(&context.connect().await?, &path).await?;
    for node in &usage.missing_nodes {
        output::print_note(format_args!("note: node {node} did not answer, so its latest usage may be missing"));
    }
    match context.format {
        OutputFormat::Json => output::print_json(&usage.rows),
        OutputFormat::Table if args.format == Some(UsageFormat::Csv) => output::print_line(usage.to_csv().trim_end()),
        OutputFormat::Table => output::print_line(format_usage(&usage, args.by)),
    }
}

fn build_path(args: &UsageArgs, namespace: Option<&str>) -> Result<String, CliError> {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(args.by.to_possible_value().map(|value| ("by", value.get_name().to_owned())));
    for (name, time) in [("since_ms", args.since), ("until_ms", args.until)] {
        query.extend_pairs(time.map(|time| (name, to_epoch_ms(time).to_string())));
    }
    match args.name.as_deref().map(|name| parse_function_name(name, namespace)).transpose()? {
        Some(name) => query.extend_pairs([("namespace", name.namespace.as_str()), ("function", name.name.as_str())]),
        None => query.extend_pairs(namespace.map(|namespace| ("namespace", namespace))),
    };
    Ok(format!("/v1/usage?{}", query.finish()))
}

fn format_usage(usage: &UsageView, by: UsageRows) -> String {
    let title = match by {
        UsageRows::Function => "FUNCTION",
        UsageRows::Namespace => "NAMESPACE",
        UsageRows::Day => "DAY (UTC)",
        UsageRows::Hour => "HOUR",
    };
    let head = [title, "CALLS", "FAILED", "REFUSED", "CPU SECONDS", "SENT", "FROM FILES", "FROM CACHE"];
    let rows = usage.rows.iter().map(|row| format_row(name_row(row, by), std::slice::from_ref(row)));
    let total = (usage.rows.len() > 1).then(|| format_row("total".to_owned(), &usage.rows));
    let mut text = match usage.rows.is_empty() {
        true => "no usage in this period; check the name and `--since`".to_owned(),
        false => output::format_table(head, rows.chain(total)).trim_end().to_owned(),
    };
    text += &format!("\n\nfrom {} until {}", output::format_time(usage.since_ms), output::format_time(usage.until_ms));
    if let Some((present, used)) =
        usage.core_hours_present.zip(usage.core_hours_used).filter(|(present, _)| *present > 0.0)
    {
        let share = 100.0 * used / present;
        text += &format!("\nthe cluster had {present:.3} core-hours, and used {used:.3} of them ({share:.0} %)");
    }
    text
}

fn name_row(row: &UsageRowView, by: UsageRows) -> String {
    let [start, namespace, function] =
        [&row.start, &row.namespace, &row.function].map(|name| name.as_deref().unwrap_or_default());
    match by {
        UsageRows::Function => format!("{function}.{namespace}"),
        UsageRows::Namespace => namespace.to_owned(),
        UsageRows::Day => start.split('T').next().unwrap_or_default().to_owned(),
        UsageRows::Hour => start.to_owned(),
    }
}

/// The sums of these rows.
fn format_row(name: String, rows: &[UsageRowView]) -> [String; 8] {
    let sum = |count: fn(&UsageRowView) -> u64| rows.iter().map(count).sum::<u64>();
    [
        name,
        sum(|row| row.calls).to_string(),
        sum(|row| row.failed).to_string(),
        sum(|row| row.refused).to_string(),
        format!("{:.2}", rows.iter().map(|row| row.cpu_seconds).sum::<f64>()),
        output::format_bytes(sum(|row| row.bytes_sent)),
        sum(|row| row.from_files).to_string(),
        sum(|row| row.from_cache).to_string(),
    ]
}
