//! `list`, `describe` and `remove`.

use onrush_api::views::{FunctionView, VersionView};
use onrush_proto::v1::{DescribeRequest, ListRequest, RemoveReply, RemoveRequest};
use onrush_types::FunctionSettings;
use serde_json::{Value, json};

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
    let request = ListRequest { namespace, fresh, ..Default::default() };
    let functions = client.functions().list(request).await?.into_inner().functions;
    let functions: Vec<FunctionView> = functions.into_iter().map(Into::into).collect();
    match context.format {
        OutputFormat::Json => output::print_json(&functions),
        OutputFormat::Table if functions.is_empty() => {
            let namespace = context.namespace.as_ref().map(|name| format!(" in namespace {name}")).unwrap_or_default();
            output::print_note(format_args!(
                "no functions{namespace}; deploy one with `onrush deploy FILE.ts` or `onrush up`"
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
    let parts = version.image.iter().flat_map(|image| &image.layers).chain(&version.dependencies);
    let parts = parts.chain(version.assets.iter().filter(|_| version.runtime != "static"));
    let sizes = parts.map(|part| part.size).chain(version.asset_parts_size).chain(version.code_parts_size);
    let size = output::format_bytes(sizes.fold(version.size, u64::saturating_add));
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
fn format_settings(settings: &[(String, String)]) -> String {
    let width = settings.iter().map(|(key, _)| key.len() + 2).fold(14, usize::max);
    let line = |(key, value): &(String, String)| format!("{key:<width$}{}", output::replace_control_characters(value));
    settings.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The newest version with its settings, by key of the manifest.
fn settings(function: &FunctionView) -> Vec<(String, String)> {
    let latest = &function.latest;
    let line = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let mut lines = vec![
        line("name", &function.name),
        line("namespace", &function.namespace),
        line("version", &latest.version.to_string()),
        line("runtime", &latest.runtime),
        line("digest", &latest.digest),
    ];
    lines.extend(latest.image.as_ref().map(|image| line("image", &image.reference)));
    let asset_bytes = latest.assets.map(|archive| archive.size.saturating_add(latest.asset_parts_size.unwrap_or(0)));
    lines.extend(asset_bytes.map(|bytes| line("assets", &output::format_bytes(bytes))));
    lines.extend(setting_lines(latest));
    lines.extend(
        function.cap.map(|cap| line("cap", &format!("{cap} concurrent calls (set through the AWS Lambda API)"))),
    );
    let failures = function.start_failures.iter();
    lines.extend(failures.map(|failure| line("fails on", &format!("{}: {}", failure.node, failure.why))));
    lines
}

/// One line for each setting that the version has, and for each element of a list or a map.
fn setting_lines(version: &VersionView) -> Vec<(String, String)> {
    const PROGRAM_SETTINGS: [&str; 3] = ["http", "instance_concurrency", "warm"];
    let format = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let document = json!(version.settings);

    let mut lines = Vec::new();
    for &name in FunctionSettings::SETTING_NAMES {
        let values = match (name, document.get(name)) {
            (_, None) => continue,
            _ if matches!(version.runtime.as_str(), "js" | "wasm" | "static")
                && PROGRAM_SETTINGS.contains(&name)
                && (name == "http" || version.settings.engine.is_none()) =>
            {
                continue;
            }
            ("queue", _) => vec![version.settings.queue.to_string()],
            ("pictures", Some(Value::Object(lists))) if lists.is_empty() => vec!["true".to_owned()],
            ("concurrency", Some(Value::Null)) => vec!["no cap".to_owned()],
            (_, Some(Value::Null)) => vec!["default".to_owned()],
            (_, Some(Value::Array(items))) => items.iter().map(format).collect(),
            (_, Some(Value::Object(map))) => {
                map.iter().map(|(key, value)| format!("{key}={}", format(value))).collect()
            }
            (_, Some(value)) => vec![format(value)],
        };
        let key = match name {
            "secrets" | "stores" | "annotations" => name.trim_end_matches('s').to_owned(),
            _ => name.replace('_', "-"),
        };
        lines.extend(values.into_iter().map(|value| (key.clone(), value)));
    }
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
        let line = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let settings = [line("http", "true"), line("instance-concurrency", "default")];
        assert_eq!(format_settings(&settings), "http                  true\ninstance-concurrency  default");
        assert_eq!(format_settings(&settings[..1]), "http          true");
        assert_eq!(format_settings(&[line("annotation", "a=\r\nb")]), "annotation    a=\u{fffd}\u{fffd}b");
    }

    #[test]
    fn settings_are_described_by_their_keys_in_the_manifest() {
        let spec = v1::FunctionSpec {
            runtime: "wasm".into(),
            timeout_ms: 5_000,
            memory_bytes: 64 << 20,
            environment: [("A".to_owned(), "1".to_owned())].into(),
            secrets: vec!["a".into(), "b".into()],
            max_age_ms: 60_000,
            ..Default::default()
        };
        let lines = setting_lines(&v1::FunctionVersion { spec: Some(spec), ..Default::default() }.into());
        let lines: Vec<_> = lines.iter().map(|(key, value)| format!("{key} {value}")).collect();
        let expected = "timeout 5s, memory 64MiB, concurrency no cap, reuse 0, streaming false, idempotent false, \
                        environment A=1, secret a, secret b, max-age 1m";
        assert_eq!(lines.join(", "), expected);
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
