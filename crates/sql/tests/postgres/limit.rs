use std::{sync::Arc, time::Duration};

use onrush_sql::{
    VoterState,
    testing::{FakePeers, serving_voters},
};
use onrush_tests::Postgres;
use onrush_types::{Code, NodeId};
use tokio::task::JoinSet;

use crate::fixture::{PATIENCE, TestNode, await_sessions, single, wait_until};

const COUNT_SESSIONS: &str = "select count(*)::int v from pg_stat_activity where usename = 'app'";

/// Waits until the table `gate` has a row.
const AWAIT_GATE: &str =
    "do $$ begin while not exists (select from gate) loop perform pg_sleep(0.02); end loop; end $$";

/// Nodes with the ids from 1, of which the first three vote. The others are spares.
fn start_cluster(server: &Postgres, nodes: u64, connections: u32) -> (Arc<FakePeers>, Vec<TestNode>) {
    let peers = Arc::default();
    let nodes: Vec<_> = (1..=nodes).map(|id| TestNode::join(&peers, id, &server.url(), connections, None)).collect();
    let mut members = serving_voters(1..=3);
    members.spares.extend((4..=nodes.len() as u64).map(NodeId));
    nodes.iter().for_each(|node| node.databases.update(members.clone()));
    (peers, nodes)
}

/// The most sessions that any of many concurrent statements has seen.
async fn most_sessions(nodes: &[TestNode]) -> u64 {
    let mut callers = JoinSet::new();
    for node in nodes.iter().cycle().take(200) {
        let node = node.clone();
        callers.spawn(async move { node.query(COUNT_SESSIONS).await.unwrap().as_u64().unwrap() });
    }
    callers.join_all().await.into_iter().max().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn many_nodes_use_all_connections_and_no_more() {
    let server = Postgres::start();
    server.psql("create table gate (); grant all on gate to app");
    for connections in [1, 2, 7] {
        let (_, nodes) = start_cluster(&server, 8, connections);
        let callers: Vec<_> = (0..20).map(|_| nodes[7].spawn("web", AWAIT_GATE)).collect();
        await_sessions(&server, "state = 'active'", connections).await;
        server.psql("insert into gate default values");
        for caller in callers {
            caller.await.unwrap().unwrap();
        }
        assert_eq!(most_sessions(&nodes).await, u64::from(connections));

        let status = nodes[7].databases.status(&nodes[7].database()).await;
        assert_eq!(status.iter().map(|(_, pool)| pool.as_ref().unwrap().requests).sum::<u64>(), 220);
        drop(nodes);
        server.psql("delete from gate");
        await_sessions(&server, "true", 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_voter_waits_until_the_former_one_has_closed_its_connections() {
    let server = Postgres::start();
    server.psql("create table gate (); grant all on gate to app");
    let (_, nodes) = start_cluster(&server, 4, 3);
    for voter in &nodes[..3] {
        voter.query("select 1").await.unwrap();
        wait_until("the voter has its share", || voter.status().limit == 1).await;
    }
    let slow = nodes[2].spawn("web", AWAIT_GATE);
    await_sessions(&server, "state = 'active'", 1).await;
    assert_eq!(nodes[2].status().busy, 1);

    // The fourth node replaces the third, and learns of it first.
    let mut members = serving_voters([1, 2, 4]);
    members.spares.push(NodeId(3));
    nodes[3].databases.update(members.clone());
    let waiting = nodes[3].spawn("web", COUNT_SESSIONS);
    wait_until("the new voter waits for its share", || nodes[3].status().waiting == 1).await;
    for voter in &nodes[..2] {
        assert_eq!(voter.query(COUNT_SESSIONS).await.unwrap(), 3);
    }
    assert_eq!(nodes[3].status().limit, 0);
    nodes.iter().for_each(|node| node.databases.update(members.clone()));
    server.psql("insert into gate default values");
    slow.await.unwrap().unwrap();
    assert!(waiting.await.unwrap().unwrap()["rows"][0]["v"].as_u64() <= Some(3));
    assert!(most_sessions(&nodes).await <= 3);
    wait_until("the share has moved", || nodes[2].status().claim == 0 && nodes[3].status().limit == 1).await;

    for connections in [9, 2] {
        for node in &nodes {
            node.define(connections);
            node.databases.update(members.clone());
            assert!(most_sessions(&nodes).await <= 9);
        }
        let limits = || nodes.iter().map(|node| node.status().limit).sum::<u32>();
        wait_until("the shares have changed", || limits() == connections).await;
    }
    await_sessions(&server, "true", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_voter_finishes_its_requests_and_closes_its_connections() {
    let server = Postgres::start();
    server.psql("create table gate (); grant all on gate to app");
    let (_, nodes) = start_cluster(&server, 3, 6);
    nodes[2].query("select 1").await.unwrap();
    wait_until("the voter has its share", || nodes[2].status().limit == 2).await;
    let slow = nodes[2].spawn("web", AWAIT_GATE);
    await_sessions(&server, "query like 'do %'", 1).await;

    let mut members = serving_voters(1..=3);
    members.voters.insert(NodeId(3), VoterState::Stopping);
    nodes.iter().for_each(|node| node.databases.update(members.clone()));
    nodes[2].query("select 1").await.expect("another voter serves it");
    wait_until("only the running request is left", || nodes[2].status().claim == 1).await;
    assert_eq!(nodes[2].databases.count_unfinished(), 1);

    server.psql("insert into gate default values");
    slow.await.unwrap().unwrap();
    wait_until("its connections are closed", || nodes[2].databases.count_unfinished() == 0).await;
    assert_eq!(nodes[2].status().claim, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_has_not_learned_of_a_new_one_respects_its_claim() {
    let server = Postgres::start();
    let (_, nodes) = start_cluster(&server, 4, 3);
    let mut members = serving_voters([1, 2, 4]);
    members.spares.push(NodeId(3));
    nodes[3].databases.update(members.clone());
    for node in &nodes[1..] {
        node.query("select 1").await.unwrap();
        wait_until("the node has its share", || node.status().limit == 1).await;
    }

    let error = nodes[0].run("web", single("select 1"), Duration::from_secs(1)).await.unwrap_err();
    assert_eq!((error.code, nodes[0].status().limit), (Code::Unavailable, 0), "{error}");

    nodes.iter().for_each(|node| node.databases.update(members.clone()));
    assert!(most_sessions(&nodes).await <= 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_is_not_used_while_another_node_claims_it() {
    let server = Postgres::start();
    let peers = Arc::default();
    let [old, new] = [1, 2].map(|id| TestNode::join(&peers, id, &server.url(), 2, None));
    old.databases.update(serving_voters([1]));
    old.query("select 1").await.unwrap();

    let mut members = serving_voters([2]);
    members.spares.push(NodeId(1));
    new.databases.update(members.clone());
    let error = new.run("web", single("select 1"), Duration::from_secs(1)).await.unwrap_err();
    assert_eq!((error.code, new.status().limit), (Code::Unavailable, 0), "{error}");

    old.databases.update(members);
    assert!(most_sessions(&[old, new]).await <= 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_voter_takes_over_from_exited_holders_but_not_from_unreachable_ones() {
    let server = Postgres::start();
    let (peers, mut nodes) = start_cluster(&server, 3, 1);
    most_sessions(&nodes).await;
    let index = nodes.iter().position(|node| node.status().limit == 0).unwrap();
    let survivor = nodes.remove(index);

    let mut members = serving_voters(1..=3);
    for (id, state) in members.voters.iter_mut().filter(|(id, _)| id.0 != index as u64 + 1) {
        *state = VoterState::Suspected;
        peers.nodes.lock().insert(*id, None);
    }
    survivor.databases.update(members);
    let error = survivor.run("web", single("select 1"), Duration::from_secs(2)).await.unwrap_err();
    assert_eq!((error.code, survivor.status().claim), (Code::Unavailable, 0), "{error}");

    drop(nodes);
    await_sessions(&server, "true", 0).await;
    peers.nodes.lock().retain(|_, link| link.is_some());
    survivor.await_recovery().await;
    assert_eq!(most_sessions(&[survivor]).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_slow_statements_is_refused_alone() {
    let server = Postgres::start();
    server.psql("create table gate (); grant all on gate to app");
    let node = TestNode::alone(&server.url(), 3);
    node.run("quiet", single("select 1"), PATIENCE).await.unwrap();

    let mut flood: Vec<_> = (0..50).map(|_| node.spawn("flood", AWAIT_GATE)).collect();
    wait_until("the flood waits", || node.status().waiting == 48).await;
    node.run("quiet", single("select 1"), PATIENCE).await.expect("a connection was kept free");
    let error = node.run("flood", single("create table late ()"), Duration::from_secs(1)).await.unwrap_err();
    assert_eq!((error.code, error.may_have_committed), (Code::Overloaded, false), "{error}");

    flood.drain(10..).for_each(|caller| caller.abort());
    wait_until("callers that left are gone", || node.status().waiting <= 10).await;
    server.psql("insert into gate default values");
    for caller in flood {
        caller.await.unwrap().unwrap();
    }
    assert_eq!(server.psql("select to_regclass('late')"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_secret_with_the_same_url_uses_the_same_connections() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    let process = node.query("select pg_backend_pid() v").await.unwrap();
    node.catalog.spec.lock().as_mut().unwrap().secret = "renamed".parse().unwrap();
    assert_eq!(node.query("select pg_backend_pid() v").await.unwrap(), process);
}
