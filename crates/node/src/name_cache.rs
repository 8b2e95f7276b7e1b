//! Name lookups that take longer than their callers wait.
//!
//! The resolver asks the second name server when the first one has not answered for five seconds (resolv.conf(5)), but
//! connections have less time. So a lookup continues after its caller has given up, and later callers join it. Once a
//! name has resolved, its addresses are used whenever a new lookup is slow or fails.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use onrush_seams::{Connection, DatagramSocket, Listener, Network};
use onrush_system::Flights;
use tokio::time::timeout;

/// How long a caller waits for a new lookup if it can have the addresses of an earlier one.
const REFRESH_WAIT: Duration = Duration::from_millis(250);

/// Maximum number of names. A cluster has fewer nodes.
const MAX_NAMES: usize = 1_024;

type Lookup = Result<Vec<SocketAddr>, (io::ErrorKind, String)>;

/// The addresses of each name's last successful lookup.
type Names = Mutex<BTreeMap<String, Vec<SocketAddr>>>;

/// Adds the cache to another network.
pub(crate) struct NameCache {
    network: Arc<dyn Network>,
    names: Arc<Names>,
    lookups: Flights<String, Lookup>,
}

impl NameCache {
    /// A cache without names.
    pub(crate) fn new(network: Arc<dyn Network>) -> Arc<Self> {
        Arc::new(Self { network, names: Arc::default(), lookups: Flights::default() })
    }
}

async fn run_lookup(network: Arc<dyn Network>, names: Arc<Names>, name: String) -> Lookup {
    let addresses = network.resolve(&name).await.map_err(|error| (error.kind(), error.to_string()))?;
    if addresses.is_empty() {
        return Err((io::ErrorKind::NotFound, format!("{name} has no address")));
    }
    let mut names = lock(&names);
    if names.len() >= MAX_NAMES && !names.contains_key(&name) {
        names.clear();
    }
    names.insert(name, addresses.clone());
    Ok(addresses)
}

fn lock(names: &Names) -> MutexGuard<'_, BTreeMap<String, Vec<SocketAddr>>> {
    names.lock().unwrap_or_else(PoisonError::into_inner)
}

#[async_trait]
impl Network for NameCache {
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        self.network.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        self.network.connect(address).await
    }

    async fn connect_to_node(&self, address: SocketAddr, node: Option<u64>) -> io::Result<Connection> {
        self.network.connect_to_node(address, node).await
    }

    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        self.network.datagrams(address).await
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        let known = lock(&self.names).get(name).cloned();
        let lookup = run_lookup(Arc::clone(&self.network), Arc::clone(&self.names), name.to_owned());
        let lookup = self.lookups.join_task(name.to_owned(), lookup);
        match known {
            Some(known) => Ok(timeout(REFRESH_WAIT, lookup).await.ok().and_then(Result::ok).unwrap_or(known)),
            None => lookup.await.map_err(|(kind, why)| io::Error::new(kind, why)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use onrush_seams::TokioNetwork;
    use tokio::time::Instant;

    use super::*;

    const NAME: &str = "node1:7071";
    const SECOND: Duration = Duration::from_secs(1);

    /// The first name server is dead: each lookup takes five seconds.
    #[derive(Default)]
    struct SlowNames {
        lookups: AtomicU32,
        fails: AtomicBool,
    }

    fn address() -> SocketAddr {
        ([10, 0, 0, 1], 7071).into()
    }

    #[async_trait]
    impl Network for SlowNames {
        async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
            TokioNetwork.listen(address).await
        }

        async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
            TokioNetwork.connect(address).await
        }

        async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
            TokioNetwork.datagrams(address).await
        }

        async fn resolve(&self, _name: &str) -> io::Result<Vec<SocketAddr>> {
            self.lookups.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(SECOND * 5).await;
            if self.fails.load(Ordering::Relaxed) { Err(io::Error::other("no answer")) } else { Ok(vec![address()]) }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lookup_that_takes_longer_than_its_callers_wait_succeeds_for_a_later_one() {
        let network = Arc::new(SlowNames::default());
        let cache = NameCache::new(Arc::clone(&network) as Arc<dyn Network>);
        for _ in 0..4 {
            assert!(timeout(SECOND, cache.resolve(NAME)).await.is_err());
        }
        let found = timeout(SECOND * 2, cache.resolve(NAME)).await.unwrap().unwrap();
        assert_eq!(found, [address()]);
        assert_eq!(network.lookups.load(Ordering::Relaxed), 1, "all callers share a lookup");
    }

    #[tokio::test(start_paused = true)]
    async fn known_addresses_are_used_while_a_lookup_is_slow_and_after_it_has_failed() {
        let network = Arc::new(SlowNames::default());
        let cache = NameCache::new(Arc::clone(&network) as Arc<dyn Network>);
        assert_eq!(cache.resolve(NAME).await.unwrap(), [address()]);
        network.fails.store(true, Ordering::Relaxed);
        let started = Instant::now();
        assert_eq!(cache.resolve(NAME).await.unwrap(), [address()]);
        assert_eq!(started.elapsed(), REFRESH_WAIT);
        tokio::time::sleep(SECOND * 10).await;
        assert_eq!(cache.resolve(NAME).await.unwrap(), [address()]);
        let unknown = cache.resolve("node2:7071").await.unwrap_err();
        assert!(unknown.to_string().contains("no answer"), "{unknown}");
    }

    #[tokio::test]
    async fn an_address_needs_no_lookup() {
        let network = Arc::new(SlowNames::default());
        let cache = NameCache::new(Arc::clone(&network) as Arc<dyn Network>);
        assert_eq!(cache.resolve("10.0.0.1:7071").await.unwrap(), [address()]);
        assert_eq!(network.lookups.load(Ordering::Relaxed), 0);
    }
}
