//! Refuses changes that a page of another site makes a browser send (CSRF), for all APIs of the listener.
//!
//! Browsers send `Origin` with every change, and `Sec-Fetch-Site` to HTTPS and loopback URLs. Other clients send
//! neither, so they can use any name for the node.

use std::net::IpAddr;

use axum::{
    extract::Request,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use http::{Method, header, uri::Authority};
use onrush_types::Code;

use crate::{Api, ApiError, PageOrigin, error::is_grpc};

/// Middleware: refuses requests for hosts that are not allowed, and changes from pages of other sites.
pub(crate) async fn refuse_other_sites(api: &Api, request: Request, next: Next) -> Response {
    match api.check_host(&request).and_then(|()| api.check_page(&request)) {
        Ok(()) => next.run(request).await,
        Err(why) if is_grpc(request.headers()) => tonic::Status::from(ApiError::new(Code::Forbidden, why)).into_http(),
        Err(why) => ApiError::new(Code::Forbidden, why).into_response(),
    }
}

impl Api {
    fn check_host(&self, request: &Request) -> Result<(), String> {
        let allowed = &self.config.allowed_hosts;
        let authority = requested_authority(request);
        let host = authority.as_ref().map_or("", Authority::host);
        if allowed.is_empty() || self.is_allowed_host(host) {
            return Ok(());
        }
        let allowed = allowed.join(", ");
        Err(format!("this node does not answer for the host {host:?}: expected {allowed} ([tune.api] allowed-hosts)"))
    }

    fn check_page(&self, request: &Request) -> Result<(), String> {
        const REFUSAL: &str = "a page of another site must not change the cluster";
        if [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method()) {
            return Ok(());
        }
        let site = request.headers().get("sec-fetch-site");
        let is_same_origin = site.map(|site| site == "same-origin" || site == "none");
        let Some(origin) = request.headers().get(header::ORIGIN) else {
            return if is_same_origin == Some(false) { Err(REFUSAL.to_owned()) } else { Ok(()) };
        };
        // Sandboxed pages, files and redirects have the origin `null`.
        let origin = origin.to_str().ok().and_then(|text| PageOrigin::try_from(text.to_owned()).ok());
        let origin = origin.ok_or(REFUSAL)?;
        if self.config.allowed_origins.contains(&origin) {
            return Ok(());
        }

        let mut authorities = requested_authority(request).into_iter().chain(forwarded_authority(request));
        let is_own_page = is_same_origin.unwrap_or_else(|| authorities.any(|authority| origin.is_at(&authority)));
        // With DNS rebinding, another site points its own name at this node, so its page has the API's origin. That
        // gives it neither a token nor a certificate for its name.
        let needs_token = self.deps.authority.is_some();
        let has_certificate = origin.is_https && is_same_origin == Some(true);
        if is_own_page && (needs_token || has_certificate || self.is_own_host(&origin.host)) {
            return Ok(());
        }
        let origin = String::from(origin);
        Err(format!("{REFUSAL}. If {origin} is this cluster's dashboard, add it to [tune.api] allowed-origins"))
    }

    fn is_allowed_host(&self, host: &str) -> bool {
        self.config.allowed_hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(host))
    }

    /// Whether no other site can control the host's DNS records: an address, a name without a domain, or a name that
    /// the operator has given to the cluster.
    fn is_own_host(&self, host: &str) -> bool {
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        if is_address || !host.contains('.') || host.ends_with(".localhost") || self.is_allowed_host(host) {
            return true;
        }
        let catalog = self.deps.store.watch().borrow().clone();
        let mut peers = catalog.nodes.values().filter_map(|node| node.peer.rsplit_once(':'));
        peers.any(|(peer_host, _)| peer_host.eq_ignore_ascii_case(host))
    }
}

fn requested_authority(request: &Request) -> Option<Authority> {
    let host = || Authority::try_from(request.headers().get(header::HOST)?.as_bytes()).ok();
    request.uri().authority().cloned().or_else(host)
}

/// The host that the browser has sent to a proxy. A page cannot add this header to a request for another origin.
fn forwarded_authority(request: &Request) -> Option<Authority> {
    request.headers().get("x-forwarded-host")?.to_str().ok()?.split(',').next()?.trim().parse().ok()
}

#[cfg(test)]
mod tests;
