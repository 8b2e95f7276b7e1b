//! The last lines of `up`: the addresses at which a release is served, with the state of their certificates.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use onrush_proto::v1::Certificate;
use onrush_types::{FunctionName, Label};

use super::{find_gateway_url, gateway_name};
use crate::{client::ApiClient, error::CliError, manifest::Manifest, output};

/// Enough for a gateway on this machine.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// How clients reach the cluster.
struct GatewayAddress {
    /// Without a path.
    url: String,
    certificates: Vec<Certificate>,
    /// Whether calls by name need a token.
    is_private: bool,
    /// Whether `NAME.localhost` calls a function.
    has_function_hosts: bool,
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
        has_function_hosts: has_function_hosts(&url).await,
        url,
    };
    gateway.list_addresses(namespace, manifest, only).iter().try_for_each(output::print_line)
}

async fn has_function_hosts(url: &str) -> bool {
    let address = url.strip_prefix("http://").and_then(|address| address.parse::<SocketAddr>().ok());
    if !address.is_some_and(|address| address.ip().is_loopback()) {
        return false;
    }
    let Ok(client) = reqwest::Client::builder().no_proxy().timeout(PROBE_TIMEOUT).build() else { return false };
    let response = client.get(format!("{url}/healthz")).send().await;
    response.is_ok_and(|response| response.headers().contains_key("x-onrush-function-hosts"))
}

impl GatewayAddress {
    /// Functions without a route or trigger, then webhooks, then one line for each host.
    fn list_addresses(&self, namespace: &Label, manifest: &Manifest, only: Option<&str>) -> Vec<String> {
        let is_selected = |function: &Label| only.is_none_or(|only| function.as_str() == only);
        let name_of = |name: &Label| gateway_name(&FunctionName::new(namespace.clone(), name.clone()));
        let is_bound = |function: &Label| {
            manifest.routes.iter().any(|route| route.spec.function == *function)
                || manifest.triggers.iter().any(|trigger| trigger.function == *function)
        };
        let unbound = manifest.functions.keys().filter(|function| is_selected(function) && !is_bound(function));
        let mut lines: Vec<_> = unbound.map(|function| self.describe_call(&name_of(function))).collect();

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

    fn describe_call(&self, name: &str) -> String {
        if self.is_private {
            return format!("call it: onrush invoke {name}");
        }
        let by_path = format!("call it: curl {}/function/{name}", self.url);
        if !self.has_function_hosts {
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
    let Certificate { state, error, reason, .. } = certificate;
    // An older node reports only errors.
    let reason = if reason.is_empty() { error } else { reason };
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
            Certificate { host: "www.test".into(), state: "failing".into(), error: "no DNS".into(), ..valid.clone() };
        let gateway = GatewayAddress {
            url: "https://10.0.0.1:443".to_owned(),
            certificates: vec![valid, failing],
            is_private: true,
            has_function_hosts: false,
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
