//! The command line of Deno. Its permissions hold without a sandbox too, so a script behaves the same under
//! `onrush dev`.

use onrush_process::ScriptPorts;
use onrush_types::{EgressRule, FunctionSpec};

use super::files::{IMPORT_MAP, MAIN_MODULE};

/// The hosts that the node itself answers for, as in `library/v8/transport.js`.
const NODE_HOSTS: [&str; 2] = ["state.onrush.internal", "api.sql.onrush.internal"];

/// Less would not hold Deno's own objects.
const MIN_HEAP_MIB: u64 = 16;

const FLAGS: [&str; 12] = [
    "run",
    "--quiet",
    "--no-config",
    "--no-lock",
    "--no-npm",
    "--no-remote",
    "--no-prompt",
    "--allow-env",
    "--allow-sys",
    // The script's own modules. Other files do not exist for it.
    "--allow-read=.",
    "--ignore-read",
    // Otherwise `request.signal` aborts after each response.
    "--unstable-no-legacy-abort",
];

/// `modules` is the folder of the script's modules.
pub(super) fn list(spec: &FunctionSpec, modules: &str, ports: ScriptPorts) -> Vec<String> {
    let heap = (spec.limits.memory >> 20).max(MIN_HEAP_MIB);
    let own = [
        format!("--v8-flags=--max-old-space-size={heap},--max-semi-space-size=16"),
        network_permission(&spec.egress, ports),
        format!("--import-map={modules}/{IMPORT_MAP}"),
        format!("{modules}/{MAIN_MODULE}"),
        ports.calls.to_string(),
        ports.node.to_string(),
    ];
    FLAGS.into_iter().map(str::to_owned).chain(own).collect()
}

fn network_permission(egress: &[String], ports: ScriptPorts) -> String {
    let mut hosts = Vec::from([ports.calls, ports.node].map(|port| format!("127.0.0.1:{port}")));
    hosts.extend(NODE_HOSTS.map(str::to_owned));
    for entry in egress {
        // Invalid entries were refused when the version was deployed.
        let (Ok(rule), Some((_, authority))) = (entry.parse::<EgressRule>(), entry.split_once("://")) else { continue };
        if let Some((host, ports)) = rule.exact_host() {
            hosts.extend(ports.iter().map(|port| format!("{host}:{port}")));
            continue;
        }
        // The node checks the port of a pattern, and the sandbox that of a connection.
        let authority = authority.trim_end_matches('/').to_ascii_lowercase();
        match authority.rsplit_once(':').map_or(authority.as_str(), |(host, _)| host) {
            "*" => return "--allow-net".to_owned(),
            host => hosts.push(host.to_owned()),
        }
    }
    format!("--allow-net={}", hosts.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_may_connect_to_the_node_and_to_its_egress() {
        let permission = |egress: &[&str]| {
            let egress: Vec<_> = egress.iter().map(ToString::to_string).collect();
            network_permission(&egress, ScriptPorts { calls: 1, node: 2 })
        };
        let own = "--allow-net=127.0.0.1:1,127.0.0.1:2,state.onrush.internal,api.sql.onrush.internal";
        assert_eq!(permission(&[]), own);
        assert_eq!(
            permission(&["https://A.example/", "postgres://[::1]", "https://*.b.example:8443", "http://[::1]:*"]),
            format!("{own},a.example:443,[::1]:5432,*.b.example,[::1]")
        );
        assert_eq!(permission(&["https://a.example", "https://*"]), "--allow-net");
    }
}
