//! Reads which host a program wants from the beginning of its TLS handshake (SNI).

use rustls::server::Acceptor;
use tokio::{io::AsyncReadExt as _, net::TcpStream};

/// The name, and the bytes that were read for it. None if the connection is not TLS, or names no host.
pub(super) async fn read_server_name(connection: &mut TcpStream) -> Option<(String, Vec<u8>)> {
    let mut acceptor = Acceptor::default();
    let mut received = Vec::new();
    let mut chunk = [0; 4 << 10];
    // The acceptor fails beyond the maximum size of a handshake message.
    loop {
        let length = connection.read(&mut chunk).await.ok().filter(|length| *length > 0)?;
        let mut unread = &chunk[..length];
        received.extend_from_slice(unread);
        while !unread.is_empty() {
            acceptor.read_tls(&mut unread).ok().filter(|length| *length > 0)?;
            if let Some(accepted) = acceptor.accept().ok()? {
                return Some((accepted.client_hello().server_name()?.to_owned(), received));
            }
        }
    }
}
