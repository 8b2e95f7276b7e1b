//! Finds the port of a server in a sandbox. Many servers ignore `$PORT`, and many listen on further ports that do not
//! serve calls, such as for FastCGI or metrics.

use std::{fs, sync::OnceLock, time::Duration};

use http::Uri;
use onrush_image::ImageConfig;
use onrush_types::FunctionSpec;
use rustix::process::Pid;

/// The usual ports of web servers, the likeliest first.
const WEB_PORTS: [u16; 5] = [8080, 80, 8000, 3000, 5000];

/// Images inherit its `EXPOSE` from `php:fpm`. It is never `$PORT`, because their web server could not bind it.
const FASTCGI_PORT: u16 = 9000;

/// How long a server has to answer on a likelier port after its first response, if no such port is expected.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// Variables with the URL of the server behind OpenFaaS's watchdog, which accepts calls before that server does.
const UPSTREAM_VARIABLES: [&str; 2] = ["upstream_url", "http_upstream_url"];

/// What is known about the ports of a version.
#[derive(Debug)]
pub(crate) struct ServerPorts {
    /// The value of `$PORT`.
    pub(crate) expected: u16,
    /// That port, and the ports of `EXPOSE`.
    pub(crate) declared: Vec<u16>,
    /// The port of the server behind a watchdog.
    pub(crate) upstream: Option<u16>,
    /// Whether nothing says that the server uses `expected`.
    is_guess: bool,
    /// Most packages read `$PORT` in their code, so only the usual ports of web servers are taken quickly.
    is_package: bool,
    /// Set by the function, or by the first start on this node.
    pub(crate) known: OnceLock<u16>,
}

/// What an open port has done with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PortState {
    /// Nothing yet, or its readiness path has failed.
    Silent,
    /// It has closed the connection, or speaks another protocol.
    NotHttp,
    Http,
}

impl ServerPorts {
    pub(crate) fn from_image(config: &ImageConfig, spec: &FunctionSpec) -> Self {
        let variable = |name: &str| spec.environment.get(name).map(String::as_str).or(config.variable(name));
        // A base image says nothing about the server of a function that runs on it.
        let exposed: &[u16] = if spec.is_image() { &config.exposed_ports } else { &[] };
        let likeliest = exposed.iter().copied().filter(|port| *port != FASTCGI_PORT).min_by_key(|port| rank(*port));
        let of_variable = variable("PORT").and_then(|port| port.parse().ok()).filter(|port| *port > 0);
        let stated = spec.process.port.or(of_variable).or(likeliest);
        let expected = stated.unwrap_or(WEB_PORTS[0]);

        Self {
            expected,
            declared: exposed.iter().copied().chain([expected]).collect(),
            upstream: watchdog_upstream(variable),
            is_guess: stated.is_none(),
            is_package: !spec.is_image(),
            known: spec.process.port.map_or_else(OnceLock::new, OnceLock::from),
        }
    }

    /// For a program without an image, which is offered the port `free`.
    pub(crate) fn from_package(spec: &FunctionSpec, free: u16) -> Self {
        let process = &spec.process;
        let expected = process.port.unwrap_or(free);
        Self {
            expected,
            declared: vec![expected],
            upstream: watchdog_upstream(|name| spec.environment.get(name).map(String::as_str)),
            is_guess: process.container && !process.command.as_ref().is_some_and(|command| command.contains("PORT")),
            is_package: true,
            known: process.port.map_or_else(OnceLock::new, OnceLock::from),
        }
    }

    /// Lower for likelier ports.
    fn order(&self, port: u16) -> impl Ord + use<> {
        (port != self.expected, !self.declared.contains(&port), rank(port))
    }

    pub(crate) fn likeliest(&self, ports: impl Iterator<Item = u16>) -> Option<u16> {
        ports.min_by_key(|port| self.order(*port))
    }

    /// The likeliest of the open ports that has answered HTTP, and how long after the first response a likelier one may
    /// still follow. That is `port_timeout` for a port that is expected or silent.
    pub(crate) fn choose(&self, open: &[(u16, PortState)], port_timeout: Duration) -> Option<(u16, Duration)> {
        let ports_in = |wanted| open.iter().filter(move |(_, state)| *state == wanted).map(|(port, _)| *port);
        let best = self.likeliest(ports_in(PortState::Http))?;
        let is_likelier = |port: u16| self.order(port) < self.order(best);
        let is_guess = self.is_guess && (!self.is_package || WEB_PORTS.contains(&best));
        let is_usual = !self.is_package && (WEB_PORTS[..2].contains(&best) || self.declared.contains(&best));
        let is_awaited = |port: &u16| is_likelier(*port) && !open.contains(&(*port, PortState::NotHttp));

        let wait = if ports_in(PortState::Silent).any(is_likelier) {
            port_timeout
        } else if best == self.expected || (is_guess && is_usual) {
            Duration::ZERO
        } else if is_guess || !self.declared.iter().any(is_awaited) {
            SETTLING_TIME
        } else {
            port_timeout
        };
        Some((best, wait))
    }
}

/// The port of the server behind OpenFaaS's watchdog, if these variables configure one.
pub(crate) fn watchdog_upstream<'a>(variable: impl Fn(&str) -> Option<&'a str>) -> Option<u16> {
    let is_watchdog = variable("fprocess").is_some() && variable("mode") == Some("http");
    let url: Uri = UPSTREAM_VARIABLES.into_iter().find_map(variable).filter(|_| is_watchdog)?.parse().ok()?;
    url.port_u16().filter(|_| matches!(url.host(), Some("127.0.0.1" | "localhost")))
}

/// Lower for likelier ports. Calls are plain HTTP, so the ports of HTTPS come last.
fn rank(port: u16) -> (bool, usize, u16) {
    (matches!(port, 443 | 8443), WEB_PORTS.iter().position(|known| *known == port).unwrap_or(usize::MAX), port)
}

/// The TCP ports that accept connections to localhost, in the network namespace of a process. Blocks.
pub(crate) fn open_ports(pid: Pid) -> Vec<u16> {
    let read = |table| fs::read_to_string(format!("/proc/{}/net/{table}", pid.as_raw_nonzero())).unwrap_or_default();
    parse_listeners(&(read("tcp") + &read("tcp6")))
}

fn parse_listeners(table: &str) -> Vec<u16> {
    const LISTEN: &str = "0A";
    // Without leading zeros: all addresses, 127.0.0.1, the same within IPv6, and ::1.
    const LOCAL: [&str; 4] = ["", "100007F", "FFFF00000100007F", "1000000"];
    let listeners = table.lines().filter_map(|line| {
        let [_, local, _, LISTEN, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let (address, port) = local.split_once(':')?;
        u16::from_str_radix(port, 16).ok().filter(|_| LOCAL.contains(&address.trim_start_matches('0')))
    });
    listeners.collect()
}

#[cfg(test)]
mod tests {
    use onrush_types::{ArtifactRef, Digest, ImageRef, RuntimeKind};

    use super::{
        PortState::{Http, NotHttp, Silent},
        *,
    };

    const ARTIFACT: ArtifactRef = ArtifactRef { digest: Digest([1; 32]), size: 1 };
    const PORT_TIMEOUT: Duration = Duration::from_secs(8);

    fn ports(exposed: &[u16], environment: &[(&str, &str)]) -> ServerPorts {
        let mut spec = FunctionSpec::new(RuntimeKind::Process, ARTIFACT);
        spec.process.image =
            Some(Box::new(ImageRef { reference: String::new(), config: ARTIFACT, layers: Vec::new() }));
        let environment = environment.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let config = ImageConfig { exposed_ports: exposed.to_vec(), environment, ..Default::default() };
        ServerPorts::from_image(&config, &spec)
    }

    #[test]
    fn only_a_port_with_http_is_taken_and_only_when_no_likelier_one_may_follow() {
        for (exposed, open, chosen) in [
            (&[80, 443, 9000][..], &[(9000, NotHttp)][..], None),
            (&[80, 443, 9000], &[(9000, NotHttp), (80, Http)], Some((80, 0))),
            (&[9000], &[(9000, NotHttp), (8080, Http)], Some((8080, 0))),
            (&[9000], &[(9000, Http)], Some((9000, 0))),
            (&[2222, 8069], &[(2222, NotHttp), (8069, Http)], Some((8069, 1))),
            (&[80], &[(9100, Http)], Some((9100, 8))),
            (&[], &[(80, Http)], Some((80, 0))),
            (&[], &[(9229, Http), (3000, Http)], Some((3000, 1))),
            (&[], &[(9229, Http), (3000, Silent)], Some((9229, 8))),
        ] {
            let found = ports(exposed, &[]).choose(open, PORT_TIMEOUT);
            assert_eq!(found.map(|(port, wait)| (port, wait.as_secs())), chosen, "{exposed:?} {open:?}");
        }
        assert_eq!([ports(&[80], &[("PORT", "4000")]).expected, ports(&[9000], &[]).expected], [4000, 8080]);
    }

    #[test]
    fn a_package_is_expected_on_its_port_unless_it_is_a_container_whose_command_does_not_name_it() {
        for (container, command, port, wait) in [
            (false, "serve", 3000, 8),
            (true, "serve $PORT", 3000, 8),
            (true, "serve", 8080, 1),
            (true, "serve", 9464, 8),
        ] {
            let mut spec = FunctionSpec::new(RuntimeKind::Process, ARTIFACT);
            spec.process.container = container;
            spec.process.command = Some(command.to_owned());
            let found = ServerPorts::from_package(&spec, 20_000).choose(&[(port, Http)], PORT_TIMEOUT);
            assert_eq!(found, Some((port, Duration::from_secs(wait))), "{container} {command}");
        }
    }

    #[test]
    fn the_server_behind_a_watchdog_is_recognised() {
        let watchdog = ports(&[], &[("fprocess", "a"), ("mode", "http"), ("upstream_url", "http://127.0.0.1:5000")]);
        assert_eq!(watchdog.upstream, Some(5000));
    }

    #[test]
    fn only_listeners_that_localhost_reaches_count() {
        let table = "sl local_address rem_address st\n\
                     0: 00000000:0050 00000000:0000 0A 0\n\
                     1: 0100647F:01BB 00000000:0000 0A 0\n\
                     2: 0100007F:1F90 0100007F:9000 01 0\n\
                     0: 00000000000000000000000001000000:0BB8 00000000000000000000000000000000:0000 0A 0\n";
        assert_eq!(parse_listeners(table), [80, 3000]);
    }
}
