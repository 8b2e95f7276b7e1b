//! Advances the queues of the waiting rooms, and exchanges their reports. The node carries the messages.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use onrush_filters::{QueueReport, TicketQueue};
use onrush_route_table::TicketContext;
use onrush_seams::WallClock;
use onrush_trust::Vault;
use onrush_types::{ClusterId, NodeId};
use tokio::sync::watch;

use super::RouteUpdates;
use crate::{Gateway, gateway::ServedFunctions};

/// Keeps a message below a megabyte.
const ROOMS_PER_MESSAGE: usize = 16;

impl RouteUpdates {
    pub(super) async fn advance_rooms(&self) -> Infallible {
        let mut tables = self.table.subscribe();
        loop {
            // The sender is in `self`, so this cannot fail.
            let _has_rooms = tables.wait_for(|table| !table.waiting_rooms.by_name().is_empty()).await.is_ok();
            tokio::time::sleep(Duration::from_millis(TicketQueue::TICK_MS)).await;

            let catalog = self.catalog.borrow().clone();
            self.context.tickets.load_kept_keys(&catalog);
            let table = self.table.borrow().clone();
            let rooms = table.waiting_rooms.by_name();
            let reports: Vec<_> =
                rooms.iter().filter_map(|(name, room)| Some((name, room.tick(&self.context)?))).collect();
            self.metrics.waiting.set(rooms.values().map(|room| room.lock_queue().waiting()).sum::<u64>() as f64);
            if !reports.is_empty() {
                let messages = reports.chunks(ROOMS_PER_MESSAGE).filter_map(|rooms| serde_json::to_vec(rooms).ok());
                self.room_reports.send_replace(messages.map(Bytes::from).collect());
            }
        }
    }
}

impl Gateway {
    /// Signs and dates the tickets of waiting rooms like the other gateways of this cluster.
    #[must_use]
    pub fn with_tickets(mut self, cluster: ClusterId, vault: Vault, clock: Arc<dyn WallClock>) -> Self {
        if let ServedFunctions::Cluster(context) = &mut self.functions {
            context.routes.context.tickets = TicketContext::new(vault, cluster.to_string(), clock);
        }
        self
    }

    /// The newest messages for all other gateways, while waiting rooms are in use. `None` without a cluster.
    pub fn room_reports(&self) -> Option<watch::Receiver<Vec<Bytes>>> {
        let ServedFunctions::Cluster(cluster) = &self.functions else { return None };
        Some(cluster.routes.room_reports.subscribe())
    }

    /// Receives such messages from another gateway. Rooms that this one does not know yet are skipped.
    pub fn room_report_sink(&self) -> impl Fn(NodeId, &[u8]) + Send + Sync + use<> {
        let rooms = match &self.functions {
            ServedFunctions::Cluster(cluster) => {
                let me = cluster.routes.view.borrow().me;
                Some((me, cluster.routes.table.subscribe(), Arc::clone(&cluster.routes.context.tickets.clock)))
            }
            ServedFunctions::Standalone(_) => None,
        };
        move |sender: NodeId, message: &[u8]| {
            let Some((me, tables, clock)) = &rooms else { return };
            let table = tables.borrow().clone();
            for (name, report) in serde_json::from_slice::<Vec<(String, QueueReport)>>(message).unwrap_or_default() {
                if let Some(room) = table.waiting_rooms.by_name().get(&name) {
                    room.lock_queue().receive(me.0, sender.0, report, clock.now_ms());
                }
            }
        }
    }
}
