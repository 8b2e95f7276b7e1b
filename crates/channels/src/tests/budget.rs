//! The budget of held connections.

use super::*;

fn hold(node: &Channels, namespace: &str, client: u8) -> Result<Viewer, Code> {
    let function = function(namespace);
    let request = SubscribeRequest { client: IpAddr::from([192, 0, 2, client]), ..request(&function, &["live"]) };
    node.subscribe(request).map(Viewer::new).map_err(|error| error.code)
}

fn hold_until_refused(node: &Channels, namespace: &str, client: u8) -> Vec<Viewer> {
    std::iter::from_fn(|| hold(node, namespace, client).ok()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_full_gateway_is_shared_evenly_between_namespaces_and_then_clients() {
    let node = Channels::new(NodeId(0), Arc::new(NoPeers), 8);
    let mut first = hold_until_refused(&node, "first", 1);
    assert_eq!(first.len(), 8);
    assert_eq!(hold(&node, "first", 1).err(), Some(Code::Overloaded));

    let second = hold_until_refused(&node, "second", 1);
    assert_eq!(second.len(), 4);
    let other_client = hold_until_refused(&node, "first", 2);
    assert_eq!(other_client.len(), 2);
    for (index, viewer) in first.iter_mut().enumerate() {
        assert_eq!(viewer.read().await == ["end"], index >= 2, "connection {index}");
    }

    drop((first, second, other_client));
    assert!(node.held_connections().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_drain_closes_connections_a_few_at_a_time() {
    let node = Channels::new(NodeId(0), Arc::new(NoPeers), 2_000);
    let mut viewers = hold_until_refused(&node, "default", 1);
    node.stop_holding();
    tokio::join!(node.close_gradually(), async {
        sleep(SECOND / 2).await;
        assert!((800..=1_200).contains(&node.held_connections()[0].1));
        assert_eq!(hold(&node, "default", 1).err(), Some(Code::Unavailable));
    });
    assert!(node.held_connections().is_empty());
    assert_eq!(viewers[1_999].read().await, ["end"]);
}
