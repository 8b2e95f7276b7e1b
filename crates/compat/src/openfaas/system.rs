//! Logs, namespaces and information about the system.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use axum::{
    Extension, Json,
    body::Body,
    extract::State,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::StreamExt as _;
use http::{StatusCode, header};
use onrush_api::{Api, ApiError, frontend::QueryParams};
use onrush_types::{Code, DEFAULT_NAMESPACE, FunctionName, LogLine, to_millis};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{functions::function_name, shown_namespace};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct LogsQuery {
    name: String,
    namespace: String,
    /// The name of a node: each node counts as an instance.
    instance: String,
    /// Maximum number of existing lines per node; 0 and negative numbers stand for all.
    tail: i64,
    follow: String,
    /// RFC 3339.
    since: String,
}

impl LogsQuery {
    fn tail(&self) -> u32 {
        u32::try_from(self.tail).ok().filter(|tail| *tail > 0).unwrap_or(u32::MAX)
    }

    /// Go's `ParseBool`, which OpenFaaS uses here.
    fn follow(&self) -> bool {
        ["1", "t", "T", "TRUE", "true", "True"].contains(&self.follow.as_str())
    }
}

/// One JSON document per line.
pub(super) async fn logs(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<LogsQuery>,
) -> Result<Response, ApiError> {
    let name = function_name(&query.namespace, &query.name)?;
    let since = match query.since.as_str() {
        "" => UNIX_EPOCH,
        text => parse_time(text).ok_or_else(|| {
            ApiError::bad_request(format!("since: expected a time such as 2026-12-17T08:00:00+01:00, not {text:?}"))
        })?,
    };
    let lines = api
        .logs(onrush_catalog::LogQuery {
            follow: query.follow(),
            since_ms: to_millis(since.duration_since(UNIX_EPOCH).unwrap_or_default()),
            ..onrush_catalog::LogQuery::newest(name.clone(), query.tail())
        })
        .await?;
    let namespace = shown_namespace(&query.namespace, &name.namespace);
    let lines = lines.filter_map(move |line| {
        // This format has no errors: nodes that do not answer are left out, and the stream breaks off when the caller
        // loses the permission.
        let line = line.map(|line| {
            let line = line.ok()?;
            let at = UNIX_EPOCH + Duration::from_millis(line.at_ms);
            let is_wanted = at >= since && (query.instance.is_empty() || query.instance == line.node);
            is_wanted.then(|| log_document(&name, &namespace, at, &line))
        });
        std::future::ready(line.transpose())
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

/// Parses a time of RFC 3339. Clients send their local time with its offset from UTC, which humantime does not accept.
fn parse_time(text: &str) -> Option<SystemTime> {
    let split = text.len().checked_sub("+01:00".len()).and_then(|at| text.split_at_checked(at));
    let Some((local, offset)) = split.filter(|(_, offset)| offset.starts_with(['+', '-'])) else {
        return humantime::parse_rfc3339_weak(text).ok();
    };
    let (hours, minutes) = offset[1..].split_once(':')?;
    let ahead = Duration::from_secs(hours.parse::<u64>().ok()? * 3_600 + minutes.parse::<u64>().ok()? * 60);
    let local = humantime::parse_rfc3339_weak(local).ok()?;
    if offset.starts_with('+') { local.checked_sub(ahead) } else { local.checked_add(ahead) }
}

fn log_document(name: &FunctionName, namespace: &str, at: SystemTime, line: &LogLine) -> Bytes {
    let document = json!({
        "name": name.name,
        "namespace": namespace,
        "instance": line.node,
        "timestamp": humantime::format_rfc3339_millis(at).to_string(),
        "text": line.text,
    });
    format!("{document}\n").into()
}

/// Namespaces with functions, and the default one.
pub(super) async fn namespaces(State(api): State<Arc<Api>>) -> Result<Json<BTreeSet<String>>, ApiError> {
    let functions = api.list(None, false).await?;
    let mut names: BTreeSet<_> = functions.iter().map(|function| function.name.namespace.to_string()).collect();
    names.insert(DEFAULT_NAMESPACE.to_owned());
    Ok(Json(names))
}

/// OpenFaaS's community edition has the same status for these requests.
pub(super) async fn refuse_namespace_change() -> Response {
    let why = "a namespace exists while it has functions or secrets: deploy a function to it, or remove them";
    let code = Code::BadRequest;
    let body = Json(json!({ "code": code.name(), "message": why }));
    // The extension is for the audit log.
    (StatusCode::NOT_IMPLEMENTED, Extension(code), body).into_response()
}

pub(super) async fn info() -> Json<Value> {
    let version = json!({ "release": env!("CARGO_PKG_VERSION"), "sha": "" });
    Json(json!({
        "provider": { "provider": "onrush", "orchestration": "onrush", "version": version },
        "version": version,
        "arch": std::env::consts::ARCH,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_parsed_with_their_offset() {
        let noon = UNIX_EPOCH + Duration::from_secs(1_796_126_400);
        for text in [
            "2026-12-01T12:00:00Z",
            "2026-12-01T12:00:00",
            "2026-12-01T13:00:00+01:00",
            "2026-12-01T06:30:00.000-05:30",
            "2026-12-01T12:00:00+00:00",
        ] {
            assert_eq!(parse_time(text), Some(noon), "{text}");
        }
        for bad in ["", "yesterday", "2026-12-01", "2026-12-01T12:00:00+1h:00", "1970-01-01\u{e9}00:00:00"] {
            assert_eq!(parse_time(bad), None, "{bad}");
        }
    }
}
