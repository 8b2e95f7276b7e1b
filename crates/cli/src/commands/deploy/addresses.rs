//! The last lines of `up`: the addresses at which a release is served, with the state of their certificates.

use std::collections::BTreeMap;

use futures::future::join_all;
use onrush_project::manifest::{Manifest, ManifestFunction};
use onrush_proto::v1::Certificate;
use onrush_types::{FunctionName, Label, RuntimeKind};

use super::{find_gateway_url, function_hosts::FunctionHosts, gateway_name};
use crate::{client::ApiClient, error::CliError, output};

/// How clients reach the cluster.
struct GatewayAddress {
    /// Without a path.
    url: String,
    certificates: Vec<Certificate>,
    /// Whether calls by name need a token.
    is_private: bool,
    /// The functions that `NAME.localhost` reaches.
    own_hosts: Vec<Label>,
}

/// The addresses are only a hint, so an error of the cluster does not make the deploy fail.
pub(super) async fn print_addresses(
    client: &ApiClient,
    namespace: &Label,
    manifest: &Manifest,
    only: Option<&str>,
) -> Result<(), CliError> {
    let Ok(url) = find_gateway_url(client).await else { return Ok(()) };
    let gateway = GatewayAddress {
        certificates: client.brief_status().await.map(|status| status.certificates).unwrap_or_default(),
        is_private: client.is_private(),
        own_hosts: list_own_hosts(&url, namespace, list_unbound(manifest, only)).await,
        url,
    };
    if let Some(note) = gateway.suggest_route(manifest, only) {
        output::print_note(note);
    }
    gateway.list_addresses(namespace, manifest, only).iter().try_for_each(output::print_line)
}

/// The functions whose own host works. Only servers from `init` are asked, because any other function would be called.
async fn list_own_hosts(url: &str, namespace: &Label, functions: Vec<(&Label, &ManifestFunction)>) -> Vec<Label> {
    let Some(hosts) = &FunctionHosts::detect(url).await else { return Vec::new() };
    let checks = functions.into_iter().map(async |(label, function)| {
        let name = name_in(namespace, label);
        if function.container && hosts.is_refused_by(&name).await {
            output::print_note(format_args!(
                "warning: the server of {name} refuses the host {name}.localhost; add it to the server's allowed \
                 hosts, or links that start with `/` do not work"
            ));
            return None;
        }
        Some(label.clone())
    });
    join_all(checks).await.into_iter().flatten().collect()
}

/// The functions without a route or trigger.
fn list_unbound<'m>(manifest: &'m Manifest, only: Option<&str>) -> Vec<(&'m Label, &'m ManifestFunction)> {
    let is_bound = |function: &Label| {
        manifest.routes.iter().any(|route| route.spec.function == *function)
            || manifest.triggers.iter().any(|trigger| trigger.function == *function)
    };
    let selected = manifest.functions.iter().filter(|(name, _)| only.is_none_or(|only| name.as_str() == only));
    selected.filter(|(name, _)| !is_bound(name)).collect()
}

/// Whether a function is of a kind that usually has pages, and no other function has it as its back end.
fn may_serve_pages(manifest: &Manifest, name: &Label, function: &ManifestFunction) -> bool {
    let has_own_paths = function.assets.is_some()
        || function.runtime().kind() == RuntimeKind::Js
        || function.http
        || function.command.is_some()
        || (function.image.is_some() && !function.runtime_api);
    let is_called_by = |other: &ManifestFunction| other.calls.iter().any(|called| called == name.as_str());
    has_own_paths && !manifest.functions.iter().any(|(caller, other)| caller != name && is_called_by(other))
}

fn name_in(namespace: &Label, name: &Label) -> String {
    gateway_name(&FunctionName::new(namespace.clone(), name.clone()))
}

impl GatewayAddress {
    /// Functions without a route or trigger, then webhooks, then one line for each host.
    fn list_addresses(&self, namespace: &Label, manifest: &Manifest, only: Option<&str>) -> Vec<String> {
        let is_selected = |function: &Label| only.is_none_or(|only| function.as_str() == only);
        let name_of = |name: &Label| name_in(namespace, name);
        let unbound = list_unbound(manifest, only).into_iter();
        let mut lines: Vec<_> = unbound.map(|(function, _)| self.describe_call(namespace, function)).collect();

        // Webhooks are served on every host, and senders trust only the certificate of a public one.
        let mut hosts = manifest.routes.iter().filter_map(|route| route.spec.host.as_deref());
        let origin = self.origin(hosts.find(|host| !host.starts_with('*')));
        let webhooks = manifest.triggers.iter().filter(|it| is_selected(&it.function) && it.spec.webhook().is_some());
        lines.extend(webhooks.map(|it| format!("webhook {}: POST {origin}/webhook/{}", it.name, name_of(&it.name))));

        let mut shortest_paths = BTreeMap::new();
        for route in manifest.routes.iter().filter(|route| is_selected(&route.spec.function)) {
            let path = route.spec.path.split('{').next().unwrap_or_default();
            let shortest = shortest_paths.entry(route.spec.host.as_deref()).or_insert(path);
            *shortest = std::cmp::min_by_key(*shortest, path, |path| path.len());
        }
        for (host, path) in shortest_paths {
            let state = self.find_certificate(host).map(describe_certificate).unwrap_or_default();
            lines.push(format!("{}{path}{state}", self.origin(host)));
        }
        lines
    }

    /// For the first function whose only address is below `/function/`.
    fn suggest_route(&self, manifest: &Manifest, only: Option<&str>) -> Option<String> {
        let mut unbound = list_unbound(manifest, only).into_iter().filter(|(name, _)| !self.own_hosts.contains(name));
        let (name, _) = unbound.find(|(name, function)| may_serve_pages(manifest, name, function))?;
        Some(format!(
            "note: if {name} serves pages, links and redirects that start with `/` need a route with a host. In \
             onrush.toml:\n  [[route]]\n  host = \"{name}.example.com\"\n  function = \"{name}\""
        ))
    }

    fn describe_call(&self, namespace: &Label, function: &Label) -> String {
        let name = name_in(namespace, function);
        if self.is_private {
            return format!("call it: onrush invoke {name}");
        }
        let by_path = format!("call it: curl {}/function/{name}", self.url);
        if !self.own_hosts.contains(function) {
            return by_path;
        }
        format!("{by_path}\nopen it: {}/", self.origin(Some(&format!("{name}.localhost"))))
    }

    fn find_certificate(&self, host: Option<&str>) -> Option<&Certificate> {
        self.certificates.iter().find(|certificate| Some(certificate.host.as_str()) == host)
    }

    /// The gateway's URL with this host.
    fn origin(&self, host: Option<&str>) -> String {
        let Some(name) = host else { return self.url.clone() };
        let is_secure = self.url.starts_with("https:") || self.find_certificate(host).is_some();
        let scheme = if is_secure { "https" } else { "http" };
        match self.url.rsplit(':').next() {
            Some("80" | "443") | None => format!("{scheme}://{name}"),
            Some(port) => format!("{scheme}://{name}:{port}"),
        }
    }
}

fn describe_certificate(certificate: &Certificate) -> String {
    let Certificate { state, reason, .. } = certificate;
    match certificate.expires_ms {
        Some(expires_ms) if state == "valid" => {
            format!("  (certificate valid until {})", output::format_time(expires_ms))
        }
        _ if reason.is_empty() => format!("  (certificate: {state}; see `onrush cluster status`)"),
        _ => format!("  (certificate: {state}: {reason})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_without_a_host_gets_the_route_to_add() {
        let suggest = |text: &str, own_hosts: Vec<Label>| {
            let gateway = GatewayAddress { url: String::new(), certificates: Vec::new(), is_private: false, own_hosts };
            gateway.suggest_route(&Manifest::parse(text, ".".into()).unwrap(), None)
        };
        let server = "[function.shop]\nruntime = 'python'\ncommand = 'serve'\n";
        let note = suggest(server, Vec::new()).unwrap();
        let (_, route) = note.split_once('\n').unwrap();
        assert_eq!(suggest(&format!("{server}{route}"), Vec::new()), None);

        assert_eq!(suggest(server, vec!["shop".parse().unwrap()]), None);
        assert_eq!(suggest(&format!("{server}[function.a]\nsource = 'a.wasm'\ncalls = ['shop']"), Vec::new()), None);
    }

    #[test]
    fn the_public_hosts_come_last_with_their_certificates() {
        let text = "[defaults]\nsource = 'a.wasm'\n[function.web]\n[function.tool]\n\
                    [[route]]\nhost = 'shop.test'\npath = '/api/{*rest}'\nfunction = 'web'\n\
                    [[route]]\nhost = 'shop.test'\nfunction = 'web'\n\
                    [[route]]\nhost = 'www.test'\npath = '/a/{id}'\nfunction = 'web'\n\
                    [[trigger]]\nname = 'pay'\nfunction = 'web'\nwebhook = { secret = 'key', format = 'hmac' }";
        let manifest = Manifest::parse(text, ".".into()).unwrap();
        let valid = Certificate {
            host: "shop.test".into(),
            state: "valid".into(),
            expires_ms: Some(0),
            ..Certificate::default()
        };
        let failing =
            Certificate { host: "www.test".into(), state: "failing".into(), reason: "no DNS".into(), ..valid.clone() };
        let gateway = GatewayAddress {
            url: "https://10.0.0.1:443".to_owned(),
            certificates: vec![valid, failing],
            is_private: true,
            own_hosts: Vec::new(),
        };
        let expected = [
            "call it: onrush invoke tool.live",
            "webhook pay: POST https://shop.test/webhook/pay.live",
            "https://shop.test/  (certificate valid until 1970-01-01T00:00:00.000Z)",
            "https://www.test/a/  (certificate: failing: no DNS)",
        ];
        assert_eq!(gateway.list_addresses(&"live".parse().unwrap(), &manifest, None), expected);
    }
}
