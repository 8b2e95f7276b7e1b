use std::{collections::BTreeMap, sync::Mutex};

use async_trait::async_trait;
use onrush_seams::{Connection, DatagramSocket, Listener, TokioNetwork};

use super::*;

/// A network whose names a test changes.
#[derive(Default)]
pub(crate) struct FakeNames(Mutex<BTreeMap<String, Vec<IpAddr>>>);

impl FakeNames {
    pub(crate) fn set(&self, host: &str, addresses: &[&str]) {
        let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
        self.0.lock().unwrap().insert(host.to_owned(), addresses);
    }
}

#[async_trait]
impl Network for FakeNames {
    async fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        TokioNetwork.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Connection> {
        TokioNetwork.connect(address).await
    }

    async fn datagrams(&self, address: SocketAddr) -> io::Result<Arc<dyn DatagramSocket>> {
        TokioNetwork.datagrams(address).await
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let (host, port) = name.rsplit_once(':').unwrap();
        let port = port.parse().unwrap();
        if let Some(ip) = parse_ip(host) {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        let names = self.0.lock().unwrap();
        let addresses = names.get(host).ok_or_else(|| io::Error::other("Name or service not known"))?;
        Ok(addresses.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
    }
}

/// A machine with two interfaces: 10.0.2.15 has the default route, 10.77.1.2 is in the network of the other nodes.
pub(crate) fn two_interfaces(target: SocketAddr) -> io::Result<IpAddr> {
    let source = match target.ip() {
        ip if ip.is_loopback() => ip,
        IpAddr::V4(ip) if ip.octets()[..2] == [10, 77] => [10, 77, 1, 2].into(),
        IpAddr::V4(_) => [10, 0, 2, 15].into(),
        IpAddr::V6(_) => IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 2]),
    };
    Ok(source)
}

/// A machine without a network.
pub(crate) fn no_interface(target: SocketAddr) -> io::Result<IpAddr> {
    if target.ip().is_loopback() { Ok(target.ip()) } else { Err(io::ErrorKind::NetworkUnreachable.into()) }
}

/// Finds the addresses of a node that listens on `ip`, with ports 1 (gateway), 2 (API) and 3 (peers).
pub(crate) fn finder(ip: &str, advertise: Option<&str>, seeds: &[&str], names: &Arc<FakeNames>) -> AddressFinder {
    let listen = |port| SocketAddr::new(ip.parse().unwrap(), port);
    AddressFinder {
        bound: ListenAddresses { gateway: listen(1), api: listen(2), peer: listen(3) },
        advertise: advertise.map(str::to_owned),
        gateway: None,
        seeds: seeds.iter().map(|seed| (*seed).to_owned()).collect(),
        network: Arc::clone(names) as Arc<dyn Network>,
        route: two_interfaces,
    }
}

async fn advertised(ip: &str, advertise: Option<&str>, seeds: &[&str], names: &Arc<FakeNames>) -> AdvertisedAddresses {
    finder(ip, advertise, seeds, names).find(&[], None).await
}

/// As on Debian: a machine's own name has a loopback address.
fn debian() -> Arc<FakeNames> {
    let names = Arc::new(FakeNames::default());
    names.set("node2", &["127.0.1.1"]);
    names.set("localhost", &["127.0.0.1"]);
    names.set("node1", &["10.77.1.1"]);
    names
}

#[tokio::test]
async fn a_node_announces_the_address_from_which_it_reaches_its_seeds() {
    for advertise in [None, Some("node2")] {
        let found = advertised("0.0.0.0", advertise, &["node1:7071"], &debian()).await;
        assert_eq!(found.addresses.peer, "10.77.1.2:3".parse().unwrap(), "not that of the default route");
        assert_eq!(found.addresses.gateway, "10.77.1.2:1".parse().unwrap());
        assert_eq!(found.problem, None);
    }
    let by_name = advertised("0.0.0.0", Some("node2"), &["node1:7071"], &debian()).await;
    assert_eq!(by_name.registered_peer, "node2:3");
}

#[tokio::test]
async fn the_first_node_uses_the_default_route_until_it_knows_another_node() {
    for (advertise, seeds) in [(Some("node2"), &["node2:3"][..]), (None, &["node2:3"]), (None, &[])] {
        let finder = finder("0.0.0.0", advertise, seeds, &debian());
        let alone = finder.find(&[], None).await;
        assert_eq!((alone.addresses.peer, alone.problem), ("10.0.2.15:3".parse().unwrap(), None));
        let with_member = finder.find(&["node1:7071".to_owned()], Some(alone.addresses.peer.ip())).await;
        assert_eq!(with_member.addresses.peer, "10.77.1.2:3".parse().unwrap());
    }
}

#[tokio::test]
async fn loopback_is_announced_only_if_the_operator_asked_for_it() {
    for seed in ["127.0.0.1:7071", "localhost:7071"] {
        let found = advertised("0.0.0.0", None, &[seed], &debian()).await;
        assert_eq!((found.addresses.api, found.problem), ("127.0.0.1:2".parse().unwrap(), None), "{seed}");
    }
    let found = advertised("0.0.0.0", Some("localhost"), &["node1:7071"], &debian()).await;
    assert_eq!((found.registered_peer.as_str(), found.problem), ("localhost:3", None));
    assert!(found.addresses.peer.ip().is_loopback());
    let found = advertised("127.0.0.1", None, &[], &debian()).await;
    assert_eq!((found.registered_peer.as_str(), found.problem), ("127.0.0.1:3", None));
}

#[tokio::test]
async fn only_addresses_of_a_family_on_which_the_node_listens_are_announced() {
    let names = debian();
    names.set("both", &["fd00::1", "10.77.1.1"]);
    names.set("only6", &["fd00::1"]);
    let found = advertised("0.0.0.0", None, &["both:7071"], &names).await;
    assert_eq!((found.addresses.peer, found.problem), ("10.77.1.2:3".parse().unwrap(), None));
    for (advertise, seed) in [(None, "only6:7071"), (Some("only6"), "node1:7071")] {
        let found = advertised("0.0.0.0", advertise, &[seed], &names).await;
        assert!(found.addresses.peer.is_ipv4());
        assert!(found.problem.unwrap().contains("--peer [::]:3"));
        let found = advertised("::", advertise, &[seed], &names).await;
        assert!(found.addresses.peer.is_ipv6() && found.problem.is_none());
    }
    let mut mixed = finder("::", None, &["only6:7071"], &names);
    mixed.bound.gateway = "0.0.0.0:1".parse().unwrap();
    let found = mixed.find(&[], None).await.addresses;
    assert_eq!(found.gateway, "10.0.2.15:1".parse().unwrap(), "the gateway listens on IPv4");
}

#[tokio::test]
async fn a_node_without_a_way_to_its_seeds_says_so() {
    for (advertise, seed, expected) in [
        (None, "unknown:7071", "none of their names resolves: unknown:7071"),
        (None, "node1:7071", "no route to a seed yet"),
        (Some("unknown"), "node1:7071", "\"unknown\" does not resolve: Name or service not known"),
        (Some("node2"), "node1:7071", "node2 resolves to loopback"),
    ] {
        let finder = AddressFinder { route: no_interface, ..finder("0.0.0.0", advertise, &[seed], &debian()) };
        let found = finder.find(&[], None).await;
        let problem = found.problem.unwrap();
        assert!(problem.contains(expected), "{problem}");
    }
    let alone = AddressFinder { route: no_interface, ..finder("0.0.0.0", None, &[], &debian()) };
    assert_eq!(alone.find(&[], None).await.problem, None, "a node without seeds needs no network");
}

#[tokio::test]
async fn a_published_gateway_is_announced_instead_of_the_listener() {
    let published = "127.0.0.1:8081".parse().unwrap();
    let finder = AddressFinder { gateway: Some(published), ..finder("0.0.0.0", None, &["node1:7071"], &debian()) };
    let found = finder.find(&[], None).await.addresses;
    assert_eq!((found.gateway, found.peer), (published, "10.77.1.2:3".parse().unwrap()));
}

#[tokio::test]
async fn a_valid_address_is_kept_and_addresses_are_announced_as_given() {
    let names = debian();
    names.set("remote", &["192.0.2.9"]);
    let finder = finder("0.0.0.0", None, &["node1:7071", "remote:7071"], &names);
    let current = "10.0.2.15".parse().ok();
    assert_eq!(finder.find(&[], current).await.addresses.peer.ip(), current.unwrap());
    for (advertise, registered) in
        [("192.0.2.7", "192.0.2.7:3"), ("fd00::7", "[fd00::7]:3"), ("[fd00::7]", "[fd00::7]:3")]
    {
        let found = advertised("0.0.0.0", Some(advertise), &[], &names).await;
        assert_eq!((found.registered_peer.as_str(), found.problem), (registered, None));
        assert_eq!(found.addresses.peer, registered.parse().unwrap());
    }
}

#[test]
fn the_kernel_names_the_source_address() {
    assert_eq!(find_source_address("127.0.0.1:9".parse().unwrap()).unwrap(), IpAddr::from([127, 0, 0, 1]));
}
