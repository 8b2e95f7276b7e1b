//! Connections of sandboxed programs to other hosts. All of these are servers of the tests.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::{
    bench::{Bench, function_spec},
    function::SandboxedFunction,
};

/// The first line of the servers' replies.
const NO_CONTENT: &str = "HTTP/1.1 204 No Content";

/// An HTTP server with empty replies. Returns its port.
async fn start_server(address: &str) -> u16 {
    let listener = TcpListener::bind((address, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                match client.read_u8().await {
                    Ok(byte) => head.push(byte),
                    // The client only connected.
                    Err(_) => break,
                }
            }
            // Fails if the client has closed the connection.
            client.write_all(format!("{NO_CONTENT}\r\nconnection: close\r\n\r\n").as_bytes()).await.ok();
        }
    });
    port
}

#[tokio::test]
async fn a_program_reaches_the_hosts_that_its_egress_lists_and_the_node_allows() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let listed = start_server("127.0.0.1").await;
    let unlisted = start_server("127.0.0.1").await;
    let forbidden = start_server("127.0.0.2").await;
    let function = SandboxedFunction::start(&bench, include_str!("../programs/connector.pl"), |spec| {
        spec.process.http = true;
        spec.egress = vec![format!("tcp://localhost:{listed}"), format!("tcp://127.0.0.2:{forbidden}")];
        for (name, port) in [("LISTED", listed), ("UNLISTED", unlisted), ("FORBIDDEN", forbidden)] {
            spec.environment.insert(name.to_owned(), port.to_string());
        }
    })
    .await;
    let expected = [NO_CONTENT, "nothing", "HTTP/1.1 200 OK", "HTTP/1.1 403 Forbidden", NO_CONTENT];
    assert_eq!(function.text().await, expected.join("\n"));
    let log = function.log.lines().join("\n");
    assert!(log.contains(&format!("localhost:{unlisted}: the function's 'egress' does not list it")), "{log}");
    assert!(log.contains(&format!("127.0.0.2:{forbidden}: 'egress' lists it, but 127.0.0.2 is this machine")), "{log}");
}

#[tokio::test]
async fn the_node_listens_on_low_ports_of_a_sandbox_whose_program_has_no_capabilities() {
    let Some(mut bench) = Bench::new(|_| {}).await else { return };
    let mut spec = function_spec();
    // No connection is made.
    spec.egress.push("https://api.invalid".to_owned());
    let package = bench.folder.path().join("package");
    let files = onrush_sandbox::SandboxFiles { package: Some(&package), ..Default::default() };
    bench.sandbox = bench.confinement.create_sandbox(&spec, files, bench.folder.path()).unwrap();
    let mut listeners = bench.sandbox.prepare_launch().await.unwrap().take_egress_listeners();
    let address = std::net::TcpListener::from(listeners.remove(1).socket.unwrap()).local_addr().unwrap();
    assert_eq!(address.to_string(), "127.100.0.1:443");
    let script = "cat /etc/hosts; grep ^Cap /proc/self/status | grep -v 0000000000000000
        echo x > /dev/null && ls /dev/fd/1";
    let text = bench.output_of(script).await;
    assert_eq!(text, "127.0.0.1 localhost\n::1 localhost\n127.0.0.1 function\n127.100.0.1 api.invalid\n/dev/fd/1\n");
}
