//! The waiting rooms of the routes. Routes of one function whose `waiting-room` has the same terms share one.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use onrush_filters::{QueueReport, RoomDecision, RoomRequest, TicketQueue, TicketSigner, WaitingRoom};
use onrush_types::RouteName;
use parking_lot::RwLock;

use super::{RouteEntry, TableContext, TicketContext};

/// A queue with its routes.
pub struct SharedRoom {
    /// Sorted. The first one names the room in reports.
    routes: Vec<RouteName>,
    /// The filter with the strictest `tickets-per-ip`.
    filter: Arc<WaitingRoom>,
    queue: Arc<Mutex<TicketQueue>>,
    signer: RwLock<TicketSigner>,
}

impl SharedRoom {
    /// Its name in reports and metrics.
    pub fn name(&self) -> String {
        self.routes[0].to_string()
    }

    /// Its queue on this gateway.
    pub fn lock_queue(&self) -> MutexGuard<'_, TicketQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks a request's ticket, or issues one.
    pub fn check(&self, request: RoomRequest<'_>) -> RoomDecision {
        self.filter.check(&self.queue, &self.signer.read(), request)
    }

    /// Starts the queue's next round, and follows a rotation of the cluster's keys.
    pub fn tick(&self, context: &TableContext) -> Option<QueueReport> {
        self.derive_keys(&context.tickets);
        self.lock_queue().tick(&self.filter, context.gateways.count(), context.tickets.clock.now_ms())
    }

    fn derive_keys(&self, context: &TicketContext) {
        let mut signer = TicketSigner::default();
        for route in &self.routes {
            let keys = context.keys_of(route);
            signer.add_route(&route.to_string(), keys.iter().map(|key| *key.expose()).collect());
        }
        *self.signer.write() = signer;
    }
}

/// All rooms of a route table.
#[derive(Default)]
pub struct WaitingRooms {
    by_route: HashMap<RouteName, Arc<SharedRoom>>,
    by_name: HashMap<String, Arc<SharedRoom>>,
}

impl WaitingRooms {
    /// A room continues the queue that one of its routes had in `previous`, so a new rate costs no client its place.
    pub(super) fn build(entries: &[Arc<RouteEntry>], previous: &Self, context: &TableContext) -> Self {
        let mut groups = BTreeMap::new();
        for entry in entries {
            let Some(filter) = entry.waiting_room() else { continue };
            let (strictest, routes) = groups.entry((&entry.function, filter.terms())).or_insert((filter, Vec::new()));
            routes.push(entry.name.clone());
            if filter.address_interval() > strictest.address_interval() {
                *strictest = filter;
            }
        }

        let mut rooms = Self::default();
        let mut continued = HashSet::new();
        for (filter, mut routes) in groups.into_values() {
            routes.sort();
            let mut earlier = routes.iter().filter_map(|route| previous.by_route.get(route));
            let earlier = earlier.find(|room| continued.insert(room.name()));
            let had_room = |route: &RouteName| {
                let filters = context.first_routes.get(route).map_or(&[][..], |route| &route.spec.filters[..]);
                filters.iter().any(|used| used.filter == "waiting-room")
            };
            let queue = match earlier {
                Some(room) => Arc::clone(&room.queue),
                None if routes.iter().any(had_room) => Arc::new(Mutex::new(TicketQueue::resumed())),
                None => Arc::default(),
            };
            let room = Arc::new(SharedRoom { routes, filter: Arc::clone(filter), queue, signer: RwLock::default() });
            if earlier.is_some() {
                room.derive_keys(&context.tickets);
            } else {
                room.tick(context);
            }
            rooms.by_route.extend(room.routes.iter().map(|route| (route.clone(), Arc::clone(&room))));
            rooms.by_name.insert(room.name(), room);
        }
        rooms
    }

    /// The room of a route.
    pub fn of_route(&self, entry: &RouteEntry) -> Option<&Arc<SharedRoom>> {
        entry.waiting_room().and_then(|_| self.by_route.get(&entry.name))
    }

    /// All rooms, by [`SharedRoom::name`].
    pub const fn by_name(&self) -> &HashMap<String, Arc<SharedRoom>> {
        &self.by_name
    }
}
