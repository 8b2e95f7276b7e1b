//! Ends WebSockets and server-sent events when the credentials that admitted them are revoked or expire.

use std::{
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Method,
    header::{CONTENT_TYPE, UPGRADE},
};
use http_body::Frame;
use onrush_invoke::{Body, BodyError};
use onrush_route_table::{RouteEntry, RouteTable};
use onrush_types::{Label, Permission, RouteName};
use tokio::time::{Instant, sleep_until};

use super::{CallReply, CallReplyBody, FunctionCall, hold::HeldClient};
use crate::{
    authorization::CheckedToken,
    gateway::{ClusterContext, Gateway, ServedFunctions},
    reply_body::BufferedBody,
};

/// How often the expiry of a cluster's token is checked. A revocation changes the catalog, and is noticed immediately.
const EXPIRY_CHECK: Duration = Duration::from_secs(10);

/// Completes when the credentials of a connection are no longer valid.
pub(super) type Unauthorized = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What has admitted a request.
pub(super) struct ConnectionCredentials {
    token: Option<CheckedToken>,
    namespace: Label,
    of_routes: Vec<RouteCredentials>,
    /// Events in response to another method are one long reply, and not a subscription.
    is_get: bool,
}

/// What the filter `auth` of one route has admitted.
struct RouteCredentials {
    route: RouteName,
    headers: HeaderMap,
    /// The route as it last verified them. A signature is too expensive to verify after each change of the catalog.
    verified_by: Weak<RouteEntry>,
    expires_at: Option<Instant>,
}

impl ConnectionCredentials {
    /// `None` if no credentials were checked, or if the connection cannot outlast its call.
    pub(super) fn of_call(call: &FunctionCall<'_>) -> Option<Box<Self>> {
        let headers = &call.parts.headers;
        let is_get = call.parts.method == Method::GET;
        let target = &call.target;
        let is_upgrade = target.accepts_upgrades && headers.contains_key(UPGRADE);
        if !(target.with_channels.is_some() || is_upgrade || (target.streaming && is_get)) {
            return None;
        }

        let routes = call.route.iter().flat_map(|route| route.filters.routes_with_auth(&route.entry.name));
        let of_routes = routes.map(|(route, filters)| RouteCredentials {
            route: route.clone(),
            headers: filters.select_credentials(headers),
            verified_by: Weak::new(),
            expires_at: None,
        });
        let of_routes: Vec<_> = of_routes.collect();
        if call.token.is_none() && of_routes.is_empty() {
            return None;
        }
        let namespace = target.target.function.namespace.clone();
        Some(Box::new(Self { token: call.token.clone(), namespace, of_routes, is_get }))
    }

    /// Makes a reply that holds its connection end with these credentials.
    pub(super) fn limit_connection(self, gateway: &Gateway, reply: &mut CallReply) {
        let ServedFunctions::Cluster(cluster) = &gateway.functions else { return };
        match &mut reply.body {
            CallReplyBody::Held(client) => match &mut **client {
                HeldClient::EventStream(events) => events.close_when(self.watch(cluster)),
                HeldClient::WebSocket { socket, .. } => socket.close_when(self.watch(cluster)),
            },
            CallReplyBody::Upgraded(connection) => connection.unauthorized = self.watch(cluster),
            CallReplyBody::Http(BufferedBody::Partial { rest, .. }, _)
                if self.is_get && is_event_stream(&reply.head.headers) =>
            {
                let body = std::mem::replace(rest, Body::empty());
                *rest = Body::stream(AuthorizedBody(Some((body, self.watch(cluster)))));
            }
            CallReplyBody::Http(..) => {}
        }
    }

    fn watch(self, cluster: &ClusterContext) -> Unauthorized {
        let Self { token, namespace, mut of_routes, .. } = self;
        // Copied, because a slice would keep the whole buffer of its connection.
        let token = token.map(|token| token.text().to_owned()).zip(cluster.authenticator.clone());
        for value in of_routes.iter_mut().flat_map(|credentials| credentials.headers.values_mut()) {
            *value = HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone());
        }
        let clock = Arc::clone(&cluster.clock);
        let mut catalog = cluster.catalog.clone();
        let mut routes = cluster.routes.watch_table();

        Box::pin(async move {
            loop {
                if let Some((token, authenticator)) = &token {
                    let current = Arc::clone(&catalog.borrow_and_update());
                    let principal = authenticator.authenticate(&current, token, clock.latest_ms());
                    if !principal.is_ok_and(|principal| principal.may(Some(&namespace), Permission::Invoke)) {
                        return;
                    }
                }
                if !of_routes.iter_mut().all(|credentials| credentials.verify(&routes.borrow_and_update())) {
                    return;
                }

                let expiries = of_routes.iter().filter_map(|credentials| credentials.expires_at);
                let next_check = expiries.fold(Instant::now() + EXPIRY_CHECK, Instant::min);
                tokio::select! {
                    Ok(()) = catalog.changed(), if token.is_some() => {}
                    Ok(()) = routes.changed(), if !of_routes.is_empty() => {}
                    () = sleep_until(next_check) => {}
                }
            }
        })
    }
}

impl RouteCredentials {
    /// Whether the route still accepts the credentials.
    fn verify(&mut self, table: &RouteTable) -> bool {
        let Some(entry) = table.find_entry(&self.route) else { return false };
        let now = Instant::now();
        if self.verified_by.as_ptr() != Arc::as_ptr(entry) {
            let caller = entry.filters.as_ref().ok().and_then(|filters| filters.identify_caller(&self.headers));
            let Some(caller) = caller else { return false };
            self.verified_by = Arc::downgrade(entry);
            self.expires_at = caller.valid_for.and_then(|valid_for| now.checked_add(valid_for));
        }
        self.expires_at.is_none_or(|expires_at| now < expires_at)
    }
}

fn is_event_stream(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
    content_type.to_ascii_lowercase().starts_with(b"text/event-stream")
}

/// The events that a function sends itself. `None` after their end.
struct AuthorizedBody(Option<(Body, Unauthorized)>);

impl http_body::Body for AuthorizedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Some((body, unauthorized)) = &mut self.0 else { return Poll::Ready(None) };
        if unauthorized.as_mut().poll(cx).is_pending() {
            return Pin::new(body).poll_frame(cx);
        }
        self.0 = None;
        Poll::Ready(None)
    }
}
