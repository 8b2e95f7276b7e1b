//! A worker's share of a function's `concurrency`.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_just_started_leaves_the_cap_to_workers_that_it_has_not_heard_yet() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits { concurrency: Some(1), ..Limits::default() }).await;
    let mut catalog = Catalog::clone(&node.store.watch().borrow());
    let mut other = onrush_catalog::NodeRecord::clone(&catalog.nodes[&NodeId(1)]);
    other.id = NodeId(2);
    catalog.nodes.insert(other.id, Arc::new(other));
    node.worker.serving_nodes.update(&node.view.borrow(), &catalog);

    assert_eq!(node.call(&target, "/echo").await.unwrap_err().code, Code::Overloaded);
    tokio::time::advance(Duration::from_secs(4)).await;
    node.call(&target, "/echo").await.unwrap();
}
