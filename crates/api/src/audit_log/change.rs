//! Names of changes in the audit log, and which requests are changes.

use std::fmt::Display;

use http::Method;
use onrush_catalog::Command;
use onrush_types::RequestId;

/// Maximum length of a request line in the log.
const MAX_REQUEST_LINE: usize = 300;

/// A change, as its operation describes it.
#[derive(Debug, Clone)]
pub(crate) struct AuditedChange {
    pub(crate) what: &'static str,
    /// `NAMESPACE/NAME`, or the name of an object without a namespace.
    pub(crate) on: String,
    pub(crate) request: Option<RequestId>,
}

impl AuditedChange {
    pub(crate) fn new(what: &'static str, on: impl Display, request: Option<RequestId>) -> Self {
        Self { what, on: on.to_string(), request }
    }

    /// The description of a command. It contains no values, such as environments or secrets.
    pub(crate) fn of(command: &Command, request: RequestId) -> Self {
        let (what, on) = match command {
            Command::Requested(client) => return Self::of(&client.command, request),
            Command::PutFunction { name, .. } => ("deploy", in_namespace(&name.namespace, &name.name)),
            Command::RemoveFunction { name, .. } => ("remove", in_namespace(&name.namespace, &name.name)),
            Command::Publish { name, .. } => ("publish", in_namespace(&name.namespace, &name.name)),
            Command::RemoveRelease { name, release } => {
                ("unpublish", format!("{}@{release}", in_namespace(&name.namespace, &name.name)))
            }
            Command::SetAlias { name, alias, .. } => {
                ("alias set", format!("{}@{alias}", in_namespace(&name.namespace, &name.name)))
            }
            Command::RemoveAlias { name, alias } => {
                ("alias remove", format!("{}@{alias}", in_namespace(&name.namespace, &name.name)))
            }
            Command::SetCap { name, .. } => ("cap", in_namespace(&name.namespace, &name.name)),
            Command::Annotate { name, .. } => ("annotate", in_namespace(&name.namespace, &name.name)),
            Command::SetTriggers { name, .. } => ("triggers set", in_namespace(&name.namespace, &name.name)),
            Command::SetRoute { name, .. } => ("route set", in_namespace(&name.namespace, &name.name)),
            Command::RemoveRoute { name } => ("route remove", in_namespace(&name.namespace, &name.name)),
            Command::ApplyRelease(plan) => ("release", plan.namespace.to_string()),
            Command::ForgetApp { name } => ("app forget", in_namespace(&name.namespace, &name.name)),
            Command::SetWorkflow { name, spec: Some(_) } => ("workflow set", in_namespace(&name.namespace, &name.name)),
            Command::SetWorkflow { name, spec: None } => ("workflow remove", in_namespace(&name.namespace, &name.name)),
            Command::GrantHost { host, namespace: Some(namespace) } => {
                ("host grant", in_namespace(namespace, &host.escape_debug()))
            }
            Command::GrantHost { host, namespace: None } => ("host revoke", host.escape_debug().to_string()),
            Command::ClaimNamespace { name, .. } => ("app claim", in_namespace(&name.namespace, &name.name)),
            Command::GrantStream { stream, namespace, is_granted } => {
                let what = if *is_granted { "stream grant" } else { "stream revoke" };
                (what, in_namespace(namespace, &stream.escape_debug()))
            }
            Command::AddToken { name, .. } => ("token create", name.to_string()),
            Command::RemoveToken { name } => ("token revoke", name.to_string()),
            Command::SetSecret { name, .. } => ("secret set", in_namespace(&name.namespace, &name.name)),
            Command::RemoveSecret { name } => ("secret remove", in_namespace(&name.namespace, &name.name)),
            Command::ReencryptSecret { name, .. } => ("secret seal", in_namespace(&name.namespace, &name.name)),
            Command::AnnounceKey { next, .. } => ("key offer", next.to_string()),
            Command::ActivateKey { key } => ("key turn", key.to_string()),
            Command::RetireKey { key } => ("key drop", key.to_string()),
            Command::SetCordoned { node, cordoned: true } => ("cordon", format!("node {node}")),
            Command::SetCordoned { node, cordoned: false } => ("uncordon", format!("node {node}")),
            Command::RemoveNode { node } | Command::ExpireNode { node } => ("node remove", format!("node {node}")),
            Command::SetVoters { wanted } => ("voters", wanted.to_string()),
            Command::SetLevel { level, held: true } => ("level hold", level.to_string()),
            Command::SetLevel { level, held: false } => ("level", level.to_string()),
            Command::FormGroup { group, .. } => ("group form", group.to_string()),
            Command::ConfirmGroup { group, .. } => ("group confirm", group.to_string()),
            Command::EndEra { era, .. } => ("time set back", format!("era {era}")),
            Command::FormCluster { name, .. } => ("form", name.to_string()),
            Command::AllocateNode { name, .. } => ("join", name.to_string()),
            Command::UpdateNode { node, .. } | Command::SetZone { node, .. } => ("move", format!("node {node}")),
        };
        Self { what, on, request: Some(request) }
    }
}

fn in_namespace(namespace: &impl Display, name: &impl Display) -> String {
    format!("{namespace}/{name}")
}

/// Method and path of a request. The query string is left out, because it may contain secrets.
pub(crate) fn request_line(method: &Method, path: &str) -> String {
    format!("{method} {path}").chars().take(MAX_REQUEST_LINE).collect()
}

/// Whether a request is meant to change something. Requests count as changes unless they are known to read or to call,
/// so that a new operation is logged by default. `is_frontend_call` recognizes the calls of frontends.
pub(crate) fn is_change(method: &Method, path: &str, is_frontend_call: fn(&Method, &str) -> bool) -> bool {
    if [Method::GET, Method::HEAD, Method::OPTIONS].contains(method) || path.starts_with("/grpc.") {
        return false;
    }
    // A read with a body.
    if path == "/v1/missing-artifacts" {
        return false;
    }
    if let Some((_, method)) = path.strip_prefix("/onrush.v1.").and_then(|path| path.split_once('/')) {
        let reads =
            ["CheckNode", "Describe", "DescribeHeld", "Get", "GetRequest", "GetResult", "Status", "Logs", "Audit"]
                .contains(&method);
        let calls = ["Invoke", "Start"].contains(&method);
        return !reads && !calls && !method.starts_with("List");
    }
    let is_call = if path.starts_with("/v1/") {
        path.starts_with("/v1/functions/")
            || method == Method::POST && (path.ends_with("/invoke") || path.ends_with("/runs") || path == "/v1/calls")
    } else {
        is_frontend_call(method, path)
    };
    !is_call
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_and_calls_are_not_changes() {
        for (line, changes) in [
            ("GET /v1/functions", false),
            ("PUT /v1/namespaces/shop/functions/invoke", true),
            ("DELETE /v1/namespaces/shop/functions/invoke", true),
            ("POST /v1/namespaces/shop/functions/hello/invoke", false),
            ("POST /v1/calls", false),
            ("POST /v1/missing-artifacts", false),
            ("POST /v1/backup", true),
            ("POST /v1/namespaces/shop/workflows/order/runs", false),
            ("POST /v1/runs/0190163d-8694-739b-aea5-966c26f8ad91/resume", true),
            ("DELETE /v1/calls/0190163d-8694-739b-aea5-966c26f8ad91", true),
            ("POST /v1/dead-letters/redrive", true),
            ("POST /v1/nodes/one/drain", true),
            ("POST /onrush.v1.Functions/Deploy", true),
            ("POST /onrush.v1.Functions/List", false),
            ("POST /onrush.v1.Routes/ListFilters", false),
            ("POST /onrush.v1.Cluster/Backup", true),
            ("POST /onrush.v1.Stores/Get", false),
            ("POST /onrush.v1.Stores/Set", true),
            ("PUT /v1/keys/sessions/invoke", true),
            ("POST /onrush.v1.Invocations/Invoke", false),
            ("POST /onrush.v1.Calls/Start", false),
            ("POST /onrush.v1.Calls/Cancel", true),
            ("POST /onrush.v1.New/Thing", true),
            ("POST /grpc.health.v1.Health/Check", false),
            ("POST /frontend/call", false),
            ("POST /frontend/change", true),
            ("DELETE /anything/else", true),
        ] {
            let (method, path) = line.split_once(' ').unwrap();
            let is_frontend_call = |_: &Method, path: &str| path == "/frontend/call";
            assert_eq!(is_change(&method.parse().unwrap(), path, is_frontend_call), changes, "{line}");
        }
    }
}
