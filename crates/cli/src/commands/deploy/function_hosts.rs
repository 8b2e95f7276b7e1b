//! Finds out whether `NAME.localhost` is worth printing: the gateway must serve such hosts, and a server may have a
//! list of the hosts that it accepts, as Django, Flask, Starlette, Rails and Vite do.

use std::{net::SocketAddr, time::Duration};

use reqwest::{Client, Method, StatusCode, header::HOST, redirect::Policy};

/// Enough for a gateway on this machine.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(2);

/// A request may have to start the server.
const SERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// Servers check the host before they look for a handler, and none is likely to have one for this path.
const PROBE_PATH: &str = "/onrush-host-check";

const REFUSALS: [StatusCode; 3] = [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN, StatusCode::MISDIRECTED_REQUEST];

/// A gateway on this machine at which `NAME.localhost` calls a function.
pub(super) struct FunctionHosts {
    client: Client,
    address: SocketAddr,
}

impl FunctionHosts {
    pub(super) async fn detect(url: &str) -> Option<Self> {
        let address: SocketAddr = url.strip_prefix("http://")?.parse().ok()?;
        if !address.ip().is_loopback() {
            return None;
        }
        let client = Client::builder().no_proxy().redirect(Policy::none()).timeout(SERVER_TIMEOUT).build().ok()?;
        let response = client.get(format!("{url}/healthz")).timeout(GATEWAY_TIMEOUT).send().await.ok()?;
        response.headers().contains_key("x-onrush-function-hosts").then_some(Self { client, address })
    }

    /// Whether a function's server refuses a request for its host that it accepts for the gateway's own address.
    pub(super) async fn is_refused_by(&self, name: &str) -> bool {
        let own_host = format!("{name}.localhost:{}", self.address.port());
        self.is_refusal(&own_host, "").await == Some(true)
            && self.is_refusal(&self.address.to_string(), &format!("/function/{name}")).await == Some(false)
    }

    async fn is_refusal(&self, host: &str, prefix: &str) -> Option<bool> {
        let url = format!("http://{}{prefix}{PROBE_PATH}", self.address);
        let response = self.client.request(Method::OPTIONS, url).header(HOST, host).send().await.ok()?;
        Some(REFUSALS.contains(&response.status()))
    }
}
