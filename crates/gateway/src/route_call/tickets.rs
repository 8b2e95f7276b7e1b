//! The waiting rooms that a request must pass, and the tickets that it gets from them.

use std::{net::IpAddr, sync::Arc};

use http::{
    HeaderMap, HeaderValue,
    header::{CACHE_CONTROL, SET_COOKIE},
    request::Parts,
};
use onrush_filters::{FilterRejection, RoomRequest, TicketSigner, WaitingRoom};
use onrush_route_table::{RouteEntry, RouteTable, SharedRoom};
use onrush_seams::{Entropy as _, OsEntropy};

use crate::{client_connection::ClientConnection, gateway::ClusterContext, metrics::count_refusal};

#[derive(Default)]
pub(super) struct RequestTickets {
    /// The function sees the ticket of the last one.
    rooms: Vec<(Arc<WaitingRoom>, Arc<SharedRoom>)>,
    /// How many of them have admitted the request.
    passed: usize,
    /// They are set after the cache, and also if the call fails.
    cookies: Vec<HeaderValue>,
}

impl RequestTickets {
    /// Adds the room of a route, if it has one.
    pub(super) fn require(&mut self, table: &RouteTable, route: &RouteEntry) {
        let Some((filter, room)) = route.waiting_room().zip(table.waiting_rooms.of_route(route)) else { return };
        // By name, because the table may have been rebuilt since an earlier call.
        if !self.rooms.iter().any(|(_, known)| known.name() == room.name()) {
            self.rooms.push((Arc::clone(filter), Arc::clone(room)));
        }
    }

    /// Runs the rooms that the request has not passed yet. An admitted request gets its ticket's id as an extension.
    pub(super) fn check(
        &mut self,
        cluster: &ClusterContext,
        connection: &ClientConnection,
        client: IpAddr,
        parts: &mut Parts,
    ) -> Result<(), FilterRejection> {
        while let Some((filter, room)) = self.rooms.get(self.passed) {
            let request = RoomRequest {
                headers: &parts.headers,
                client,
                uses_tls: connection.uses_tls(),
                now_ms: cluster.routes.context.tickets.clock.now_ms(),
                random: (u128::from(OsEntropy.next_u64()) << 64) | u128::from(OsEntropy.next_u64()),
                page: filter.page(),
            };
            let decision = room.check(request);
            match (&decision.outcome, &decision.cookie) {
                (Ok(_), Some(_)) => cluster.routes.metrics.admissions.increment(1),
                (Err(FilterRejection::Answered(_)), _) => count_refusal("waiting-room"),
                _ => {}
            }
            self.cookies.extend(decision.cookie);
            parts.extensions.insert(decision.outcome?);
            self.passed += 1;
        }
        Ok(())
    }

    /// The function gets the id, but not the cookie with which it could pass as the client.
    pub(super) fn remove_cookies(&self, request: &mut HeaderMap) {
        if !self.rooms.is_empty() {
            TicketSigner::remove_cookies(request);
        }
    }

    pub(super) fn set_cookies(&self, response: &mut HeaderMap) {
        for cookie in &self.cookies {
            response.append(SET_COOKIE, cookie.clone());
            // A cache in front of the gateway must not hand out the ticket.
            response.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
    }
}
