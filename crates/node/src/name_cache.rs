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
use tokio::{sync::watch, time::timeout};

/// How long a caller waits for a new lookup if it can have the addresses of an earlier one.
const REFRESH_WAIT: Duration = Duration::from_millis(250);

/// Maximum number of names. A cluster has fewer nodes.
const MAX_NAMES: usize = 1_024;

/// A lookup that several callers may wait for.
#[derive(Debug, Clone)]
enum Lookup {
    Running,
    Found(Vec<SocketAddr>),
    Failed(io::ErrorKind, String),
}

#[derive(Default)]
struct CachedName {
    /// The addresses of the last successful lookup.
    known: Option<Vec<SocketAddr>>,
    running: Option<watch::Receiver<Lookup>>,
}

type Names = Mutex<BTreeMap<String, CachedName>>;

/// Adds the cache to another network.
pub(crate) struct NameCache {
    network: Arc<dyn Network>,
    names: Arc<Names>,
}

impl NameCache {
    /// A cache without names.
    pub(crate) fn new(network: Arc<dyn Network>) -> Arc<Self> {
        Arc::new(Self { network, names: Arc::default() })
    }

    /// Joins the running lookup of a name, or begins one. Also returns the addresses that are known already.
    fn begin_lookup(&self, name: &str) -> (watch::Receiver<Lookup>, Option<Vec<SocketAddr>>) {
        let mut names = lock(&self.names);
        if names.len() >= MAX_NAMES && !names.contains_key(name) {
            names.retain(|_, cached| cached.running.is_some());
        }
        let cached = names.entry(name.to_owned()).or_default();
        let known = cached.known.clone();
        if let Some(running) = &cached.running {
            return (running.clone(), known);
        }
        let (sender, lookup) = watch::channel(Lookup::Running);
        cached.running = Some(lookup.clone());
        tokio::spawn(run_lookup(Arc::clone(&self.network), Arc::clone(&self.names), name.to_owned(), sender));
        (lookup, known)
    }
}

async fn run_lookup(network: Arc<dyn Network>, names: Arc<Names>, name: String, sender: watch::Sender<Lookup>) {
    let outcome = match network.resolve(&name).await {
        Ok(addresses) if addresses.is_empty() => {
            Lookup::Failed(io::ErrorKind::NotFound, format!("{name} has no address"))
        }
        Ok(addresses) => Lookup::Found(addresses),
        Err(error) => Lookup::Failed(error.kind(), error.to_string()),
    };
    if let Some(cached) = lock(&names).get_mut(&name) {
        cached.running = None;
        if let Lookup::Found(addresses) = &outcome {
            cached.known = Some(addresses.clone());
        }
    }
    sender.send_replace(outcome);
}

fn lock(names: &Names) -> MutexGuard<'_, BTreeMap<String, CachedName>> {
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
        let (mut lookup, known) = self.begin_lookup(name);
        let finished = async {
            let outcome = lookup.wait_for(|lookup| !matches!(lookup, Lookup::Running)).await;
            // The sender is dropped early only if the runtime stops.
            outcome.map_or(Lookup::Running, |outcome| outcome.clone())
        };
        let limit = if known.is_some() { REFRESH_WAIT } else { Duration::MAX };
        match (timeout(limit, finished).await, known) {
            (Ok(Lookup::Found(addresses)), _) | (_, Some(addresses)) => Ok(addresses),
            (Ok(Lookup::Failed(kind, why)), None) => Err(io::Error::new(kind, why)),
            (Ok(Lookup::Running) | Err(_), None) => Err(io::ErrorKind::Interrupted.into()),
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
