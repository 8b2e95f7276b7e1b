//! Converts the hosts that a component may call to the format of `egress`.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use onrush_types::EgressRule;

use super::{SpinComponent, SpinVariable, expand_variables};

/// Maximum number of entries of a function's `egress`.
const MAX_RULES: usize = 256;

pub(super) fn egress_rules(
    component: &SpinComponent,
    variables: &BTreeMap<String, SpinVariable>,
) -> Result<BTreeSet<String>, String> {
    let mut rules = BTreeSet::new();
    for host in &component.allowed_outbound_hosts {
        let invalid = |why: String| format!("allowed_outbound_hosts: {host:?}: {why}");
        let entry = expand_variables(host, variables).map_err(invalid)?;
        for rule in expand_entry(&entry).map_err(invalid)? {
            EgressRule::parse_http(&rule).map_err(invalid)?;
            rules.insert(rule);
        }
    }
    for host in &component.allowed_http_hosts {
        match host.as_str() {
            "insecure:allow-all" => rules.extend(both_schemes("*:*")),
            url if url.contains("://") => {
                rules.insert(url.to_owned());
            }
            name => rules.extend(both_schemes(name)),
        }
    }
    Ok(rules)
}

fn both_schemes(host: &str) -> [String; 2] {
    [format!("http://{host}"), format!("https://{host}")]
}

/// The rules for an entry. Only Spin has ranges of ports and networks, so they become a rule for each port and address.
fn expand_entry(entry: &str) -> Result<Vec<String>, String> {
    let Some((scheme, rest)) = entry.split_once("://") else { return Ok(vec![entry.to_owned()]) };
    let (host, port) = match rest.rsplit_once(':') {
        // The last part of an IPv6 address is not a port.
        Some((host, port)) if !port.contains([']', '/']) => (host, Some(port)),
        Some(_) | None => (rest, None),
    };
    if host == "self" || host.starts_with("self.") || host.ends_with(".spin.internal") {
        let why = "Spin's own names of components are not supported; write the address that serves the component";
        return Err(why.to_owned());
    }
    let hosts = expand_network(host)?;
    let ports = expand_ports(port)?;
    let places = hosts.iter().flat_map(|host| ports.iter().map(move |port| format!("{host}{port}")));
    let rules: Vec<String> = match scheme {
        "*" => places.flat_map(|place| both_schemes(&place)).collect(),
        _ => places.map(|place| format!("{scheme}://{place}")).collect(),
    };
    if rules.len() > MAX_RULES { Err(too_many()) } else { Ok(rules) }
}

/// The addresses of a network such as `10.0.0.0/28`, or the host itself.
fn expand_network(host: &str) -> Result<Vec<String>, String> {
    let Ok(network) = host.parse::<IpNet>() else { return Ok(vec![host.to_owned()]) };
    // The number of addresses is checked first, because there may be 2^128.
    if network.max_prefix_len() - network.prefix_len() > 8 {
        return Err(too_many());
    }
    let addresses = network.trunc().subnets(network.max_prefix_len()).map_err(|error| error.to_string())?;
    let to_host = |address: IpNet| match address.addr() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    };
    Ok(addresses.map(to_host).collect())
}

/// The ports as the end of a URL. In `8000..8003` the last one is not included.
fn expand_ports(port: Option<&str>) -> Result<Vec<String>, String> {
    let Some(port) = port else { return Ok(vec![String::new()]) };
    let Some((first, end)) = port.split_once("..") else { return Ok(vec![format!(":{port}")]) };
    let invalid = || format!("invalid range of ports {port:?}: expected the first port and the one after the last");
    let first: u16 = first.parse().map_err(|_| invalid())?;
    let end: u16 = end.parse().map_err(|_| invalid())?;
    match usize::from(end.saturating_sub(first)) {
        0 => Err(invalid()),
        1..=MAX_RULES => Ok((first..end).map(|port| format!(":{port}")).collect()),
        _ => Err(too_many()),
    }
}

fn too_many() -> String {
    format!("has more than {MAX_RULES} addresses and ports; list the hosts that are called, or write :* for all ports")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_networks_become_single_rules() {
        for (entry, expected) in [
            ("https://a.example:8000..8002", &["https://a.example:8000", "https://a.example:8001"][..]),
            ("http://10.0.0.5/31:81", &["http://10.0.0.4:81", "http://10.0.0.5:81"]),
            ("http://fd00::/127", &["http://[fd00::]", "http://[fd00::1]"]),
            ("*://a.example", &["http://a.example", "https://a.example"]),
            ("http://[::1]", &["http://[::1]"]),
            ("http://[::1]:81", &["http://[::1]:81"]),
            ("https://*:*", &["https://*:*"]),
            ("https://a.example/", &["https://a.example/"]),
        ] {
            assert_eq!(expand_entry(entry).unwrap(), expected, "{entry}");
            assert!(expected.iter().all(|rule| rule.parse::<EgressRule>().is_ok()), "{entry}");
        }
        for (entry, word) in [
            ("http://10.0.0.0/16", "more than 256"),
            ("http://10.0.0.0/24:1..3", "more than 256"),
            ("http://a.example:1..9999", "more than 256"),
            ("http://a.example:9..1", "invalid range"),
            ("http://a.example:a..b", "invalid range"),
            ("http://back.spin.internal:80", "Spin's own names"),
        ] {
            let why = expand_entry(entry).unwrap_err();
            assert!(why.contains(word), "{entry}: {why}");
        }
    }
}
