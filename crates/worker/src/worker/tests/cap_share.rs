//! A worker's share of a function's `concurrency`.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_just_started_leaves_the_cap_to_workers_that_it_has_not_heard_yet() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits { concurrency: Some(3), ..Limits::default() }).await;
    let mut catalog = Catalog::clone(&node.store.watch().borrow());
    for id in [NodeId(2), NodeId(3)] {
        let other = onrush_catalog::NodeRecord { id, ..onrush_catalog::NodeRecord::clone(&catalog.nodes[&NodeId(1)]) };
        catalog.nodes.insert(id, Arc::new(other));
    }

    for heard in [&[1][..], &[1, 2]] {
        node.worker.serving_nodes.update(&view_of(1, heard), &catalog);
        assert_eq!(node.call(&target, "/echo").await.unwrap_err().code, Code::Overloaded);
    }
    tokio::time::advance(Duration::from_secs(4)).await;
    node.call(&target, "/echo").await.unwrap();
}
