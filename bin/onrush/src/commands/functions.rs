//! `list`, `describe` and `remove`.

use onrush_api::views::{FunctionView, VersionView};
use onrush_proto::v1::{DescribeRequest, ListRequest, RemoveReply, RemoveRequest};
use serde_json::json;

use super::CommandContext;
use crate::{
    args::{DescribeArgs, OutputFormat, RemoveArgs},
    client::parse_function_name,
    error::CliError,
    output,
};

pub(super) async fn list(context: &CommandContext, fresh: bool) -> Result<(), CliError> {
    let client = context.connect().await?;
    let namespace = context.namespace.clone().unwrap_or_default();
    let request = ListRequest { namespace, fresh };
    let functions = client.functions().list(request).await?.into_inner().functions;
    let functions: Vec<FunctionView> = functions.into_iter().map(Into::into).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&functions),
        OutputFormat::Table if functions.is_empty() => {
            let namespace = context.namespace.as_ref().map(|name| format!(" in namespace {name}")).unwrap_or_default();
            output::print_note(format_args!(
                "no functions{namespace}; deploy one with `onrush deploy NAME --wasm FILE`"
            ));
            Ok(())
        }
        OutputFormat::Table => {
            let head = ["NAME", "NAMESPACE", "VERSION", "RUNTIME", "SIZE", "DIGEST", "AGE"];
            output::print_line(output::format_table(head, functions.into_iter().map(function_row)))
        }
    }
}

fn function_row(function: FunctionView) -> [String; 7] {
    let FunctionView { name, namespace, latest, .. } = function;
    let [version, _, runtime, size, digest, age] = version_row(latest);
    [name, namespace, version, runtime, size, digest, age]
}

fn version_row(version: VersionView) -> [String; 6] {
    let digest = version.digest.get(..12).unwrap_or(&version.digest).to_owned();
    let release = version.release.map(|release| release.to_string()).unwrap_or_default();
    let size = output::format_bytes(version.size);
    let age = output::format_age(version.created_ms);
    [version.version.to_string(), release, version.runtime, size, digest, age]
}

pub(super) async fn describe(context: &CommandContext, args: &DescribeArgs) -> Result<(), CliError> {
    let name = parse_function_name(&args.name, context.namespace.as_deref())?;
    let client = context.connect().await?;
    let request =
        DescribeRequest { namespace: name.namespace.to_string(), name: name.name.to_string(), fresh: args.fresh };
    let function = FunctionView::from(client.functions().describe(request).await?.into_inner());
    if context.format == OutputFormat::Json {
        return output::print_json(&function);
    }
    output::print_line(format_settings(&settings(&function)))?;
    let versions = function.versions.into_iter().rev().map(version_row);
    output::print_line("")?;
    output::print_line(output::format_table(["VERSION", "RELEASE", "RUNTIME", "SIZE", "DIGEST", "AGE"], versions))
}

/// A line for each setting, with aligned values. Those of wasm functions begin at column 14.
fn format_settings(settings: &[(&str, String)]) -> String {
    let width = settings.iter().map(|(key, _)| key.len() + 2).fold(14, usize::max);
    let line = |(key, value): &(&str, String)| format!("{key:<width$}{}", output::replace_control_characters(value));
    settings.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The settings of the newest version, by key of the manifest.
fn settings(function: &FunctionView) -> Vec<(&'static str, String)> {
    let latest = &function.latest;
    let mut lines = vec![
        ("name", function.name.clone()),
        ("namespace", function.namespace.clone()),
        ("version", latest.version.to_string()),
        ("runtime", latest.runtime.clone()),
        ("digest", latest.digest.clone()),
        ("timeout", latest.timeout.clone()),
        ("memory", latest.memory.clone()),
        ("concurrency", latest.concurrency.map_or_else(|| "no cap".to_owned(), |calls| calls.to_string())),
        ("reuse", latest.reuse.to_string()),
        ("streaming", latest.streaming.to_string()),
        ("idempotent", latest.idempotent.to_string()),
    ];
    if latest.runtime == "process" {
        let calls = latest.instance_concurrency.map_or_else(|| "default".to_owned(), |calls| calls.to_string());
        lines.extend([
            ("http", latest.http.to_string()),
            ("instance-concurrency", calls),
            ("warm", latest.warm.to_string()),
        ]);
    }
    lines.extend(latest.freeze.map(|freeze| ("freeze", freeze.to_string())));
    lines.extend(latest.environment.iter().map(|(key, value)| ("environment", format!("{key}={value}"))));
    lines.extend(latest.secrets.iter().map(|name| ("secret", name.clone())));
    lines.extend(latest.egress.iter().map(|host| ("egress", host.clone())));
    lines.extend(latest.stores.iter().map(|name| ("store", name.clone())));
    lines.extend(latest.retries.map(|retries| ("retries", retries.to_string())));
    let texts = [("max-age", &latest.max_age), ("on-success", &latest.on_success), ("on-failure", &latest.on_failure)];
    lines.extend(texts.into_iter().filter_map(|(key, text)| Some((key, text.clone()?))));
    lines.extend((!latest.queue.is_unlimited()).then(|| ("queue", latest.queue.to_string())));
    lines.extend(latest.annotations.iter().map(|(key, value)| ("annotation", format!("{key}={value}"))));
    lines.extend(function.cap.map(|cap| ("cap", format!("{cap} concurrent calls (set through the AWS Lambda API)"))));
    lines.extend(
        function.start_failures.iter().map(|failure| ("fails on", format!("{}: {}", failure.node, failure.why))),
    );
    lines
}

pub(super) async fn remove(context: &CommandContext, args: &RemoveArgs) -> Result<(), CliError> {
    let name = parse_function_name(&args.name, context.namespace.as_deref())?;
    let client = context.connect().await?;
    let request = RemoveRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        request_id: onrush_types::RequestId::new().to_string(),
        with_routes: args.with_routes,
    };
    let RemoveReply { revision, routes } = client.functions().remove(request).await?.into_inner();
    match context.format {
        OutputFormat::Json => {
            let result = json!({
                "name": name.name, "namespace": name.namespace, "revision": revision, "routes": routes,
            });
            output::print_json(&result)
        }
        OutputFormat::Table => {
            let routes =
                if routes.is_empty() { String::new() } else { format!(" and its routes {}", routes.join(", ")) };
            output::print_line(format_args!("removed {name} with all its versions{routes} (revision {revision})"))
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_proto::v1;

    use super::*;

    #[test]
    fn keys_and_values_of_settings_are_separated() {
        let settings = [("http", "true".to_owned()), ("instance-concurrency", "default".to_owned())];
        assert_eq!(format_settings(&settings), "http                  true\ninstance-concurrency  default");
        assert_eq!(format_settings(&settings[..1]), "http          true");
        assert_eq!(format_settings(&[("annotation", "a=\r\nb".to_owned())]), "annotation    a=\u{fffd}\u{fffd}b");
    }

    #[test]
    fn a_row_shows_the_newest_version_and_a_short_digest() {
        let spec =
            v1::FunctionSpec { runtime: "wasm".into(), digest: "ab".repeat(32), size: 2048, ..Default::default() };
        let latest = v1::FunctionVersion { version: 7, spec: Some(spec), ..Default::default() };
        let function =
            v1::Function { name: "f".into(), namespace: "n".into(), latest: Some(latest), ..Default::default() };
        let row = function_row(function.into());
        assert_eq!(&row[..4], ["f", "n", "7", "wasm"]);
        assert_eq!(row[5], "abababababab");
    }
}
