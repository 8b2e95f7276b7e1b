//! Ten thousand concurrent connections.
//!
//! Both ends are in this process, so each connection needs two open files. The tests raise the limit to what the
//! system allows (`ulimit -Hn`), and open fewer connections if that is too low.

use std::num::NonZeroUsize;

use onrush_server::Config;
use onrush_system::{open_file_limit, raise_open_file_limit};
use tokio::{io::AsyncWriteExt, net::TcpStream};

use crate::test_server::{GET, TestServer, read_to_close, send_request, start, wait_until};

/// Settings with this limit, which a single client may reach.
fn single_client_config(max_connections: usize) -> Config {
    let max_connections = NonZeroUsize::new(max_connections).unwrap();
    Config { max_connections, max_connections_per_ip: Some(max_connections), ..Config::default() }
}

/// Resident memory of this process in bytes.
fn resident_memory() -> usize {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
    statm.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * rustix::param::page_size()
}

/// Opens connections of one hostile client and sends these bytes on each.
async fn open_many(server: &TestServer, count: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    for _ in 0..count {
        let Ok(mut stream) = server.connect_from("127.0.0.2").await else { break };
        // The server may have refused the connection already.
        stream.write_all(bytes).await.ok();
        connections.push(stream);
    }
    connections
}

#[tokio::test]
async fn ten_thousand_connections_cost_little_memory_and_others_are_served() {
    let count = 10_000.min((raise_open_file_limit() - 300) / 2);
    assert!(count >= 1_000, "the limit of open files is too low for this test: {}", open_file_limit());
    let server = start(single_client_config(12_000));
    server.assert_serves_others().await;
    let memory_before = resident_memory();
    let unfinished_heads = open_many(&server, count / 2 - 100, b"GET / HTTP/1.1\r\nhost: h\r\nx: ").await;
    let waiting = open_many(&server, count / 2 - 100, b"GET /wait HTTP/1.1\r\nhost: h\r\n\r\n").await;
    wait_until("the requests to start", || server.started_requests() > waiting.len()).await;
    server.assert_serves_others().await;
    let bytes = (resident_memory() - memory_before) / (unfinished_heads.len() + waiting.len());
    println!("{count} connections, {} open files: {bytes} bytes per connection, both ends", open_file_limit());
    assert!(bytes < 40 << 10, "{bytes} bytes per connection");
    drop(unfinished_heads);
    drop(waiting);
    server.wait_until_released().await;
    server.assert_serves_others().await;
}

#[tokio::test]
async fn a_client_at_its_connection_limit_leaves_connections_for_others() {
    let server = start(Config { max_connections_per_ip: None, ..single_client_config(200) });
    let connections = open_many(&server, 400, b"GET /wait HTTP/1.1\r\nhost: h\r\n\r\n").await;
    wait_until("three quarters of the slots to be taken", || server.started_requests() == 150).await;
    for _ in 0..20 {
        server.assert_serves_others().await;
    }
    assert_eq!(server.started_requests(), 170, "the client's other connections are refused");
    drop(connections);
    server.drain.cancel();
    let summary = server.task.await.unwrap();
    assert_eq!((summary.refused, summary.evicted), (250, 0));
}

#[tokio::test]
async fn many_connections_without_requests_are_evicted_for_other_clients() {
    let server = start(single_client_config(200));
    let mut regular = server.connect().await;
    assert!(send_request(&mut regular, GET).await.starts_with("HTTP/1.1 200"));
    let mut hostile = open_many(&server, 199, b"GET ").await;
    let mut others = Vec::new();
    for _ in 0..20 {
        let mut other = server.connect().await;
        assert!(send_request(&mut other, GET).await.starts_with("HTTP/1.1 200"));
        others.push(other);
    }
    // This connection has been idle for the longest time, but its client has only a few.
    assert!(send_request(&mut regular, GET).await.starts_with("HTTP/1.1 200"));
    assert!(read_to_close(&mut hostile[0]).await.is_empty());
    server.drain.cancel();
    drop((hostile, others, regular));
    let summary = server.task.await.unwrap();
    assert!((20..=24).contains(&summary.evicted), "{summary:?}");
}

#[tokio::test]
async fn endless_unauthenticated_requests_are_evicted_for_other_clients() {
    let server = start(single_client_config(200));
    let mut regular = server.connect().await;
    assert!(send_request(&mut regular, GET).await.starts_with("HTTP/1.1 200"));
    regular.write_all(b"GET /wait HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
    let watching = open_many(&server, 199, b"GET /watch HTTP/1.1\r\nhost: h\r\n\r\n").await;
    wait_until("all slots to be taken", || server.started_requests() == 201).await;
    for _ in 0..20 {
        server.assert_serves_others().await;
    }
    let error = regular.try_read(&mut [0; 9]).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock, "an authenticated request is still in flight");
    server.drain.cancel();
    drop((watching, regular));
    assert!(server.task.await.unwrap().evicted >= 1, "an unauthenticated connection was evicted");
}
