use std::fs;

use onrush_seams::{SystemClock, TokioNetwork, WallClock as _};
use onrush_server::Accept;
use onrush_types::{ClusterId, NodeId};
use rcgen::{CertificateParams, KeyPair};
use rustls::{
    HandshakeKind,
    pki_types::{CertificateDer, ServerName},
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use super::*;
use crate::{Fingerprint, PrivateNetwork, authority::generate_key};

const RSA_KEY: &str = include_str!("../../../filters/src/filter/auth/keys/rsa.pem");

/// A certificate for `*.example.com` with its key.
struct TestCertificate {
    der: CertificateDer<'static>,
    chain: String,
    key: String,
}

impl TestCertificate {
    fn new(key: &KeyPair) -> Self {
        let params = CertificateParams::new(vec!["*.example.com".to_owned()]).unwrap();
        let certificate = params.self_signed(key).unwrap();
        Self { der: certificate.der().clone(), chain: certificate.pem(), key: key.serialize_pem() }
    }

    fn generate() -> Self {
        Self::new(&generate_key().unwrap())
    }
}

fn write_files(dir: &TempDir, chain: &str, key: &str) {
    fs::write(dir.path().join("fullchain.pem"), chain).unwrap();
    fs::write(dir.path().join("privkey.pem"), key).unwrap();
}

fn open(dir: &TempDir) -> Result<Arc<GatewayCertificate>, TrustError> {
    GatewayCertificate::open(dir.path().join("fullchain.pem"), dir.path().join("privkey.pem"))
}

async fn bind() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

/// Sends a byte over TLS with HTTP/2 as its protocol, and returns the server's chain. With `authority`, the client
/// trusts only that one.
async fn handshake<A: Accept>(
    listener: &A,
    name: &'static str,
    authority: Option<Fingerprint>,
) -> Vec<CertificateDer<'static>> {
    let clock: Arc<dyn onrush_seams::WallClock> = Arc::new(onrush_seams::SystemClock);
    let mut config = tls::client_by_fingerprint(authority, crate::verify::ServerCheck::ValidNow, &clock).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    let send = async {
        let connector = TlsConnector::from(Arc::new(config));
        let mut client = connector.connect(ServerName::try_from(name).unwrap(), socket).await.unwrap();
        client.write_u8(7).await.unwrap();
        client.flush().await.unwrap();
        client
    };
    let (client, received) = tokio::join!(Box::pin(send), server.read_u8());
    assert_eq!(received.unwrap(), 7);
    assert!(A::tls_flag(&server).is_none_or(|flag| flag.is_set()));
    let session = client.get_ref().1;
    assert_eq!(session.alpn_protocol(), Some(b"h2".as_slice()));
    session.peer_certificates().unwrap().to_vec()
}

#[tokio::test]
async fn chains_with_ecdsa_and_rsa_keys_are_served_also_from_files_of_windows() {
    let dir = tempfile::tempdir().unwrap();
    let to_windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let issuer = TestCertificate::generate();
    for key in [generate_key().unwrap(), KeyPair::from_pem(RSA_KEY).unwrap()] {
        let own = TestCertificate::new(&key);
        write_files(&dir, &to_windows(&format!("{}{}", own.chain, issuer.chain)), &to_windows(&own.key));
        let listener = open(&dir).unwrap().wrap_plain_listener(bind().await);
        assert_eq!(handshake(&listener, "127.0.0.1", None).await, [own.der, issuer.der.clone()]);
    }
}

#[tokio::test]
async fn a_client_resumes_its_session_after_many_others() {
    let dir = tempfile::tempdir().unwrap();
    let own = TestCertificate::generate();
    write_files(&dir, &own.chain, &own.key);
    let listener = open(&dir).unwrap().wrap_plain_listener(bind().await);
    let visit = async |browser: &TlsConnector| {
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        let receive = async {
            socket.set_nodelay(true).unwrap();
            let mut client = browser.connect(ServerName::try_from("a.example.com").unwrap(), socket).await.unwrap();
            client.write_u8(7).await.unwrap();
            // The tickets precede this byte.
            client.read_u8().await.unwrap();
            client.get_ref().1.handshake_kind()
        };
        let echo = async {
            let byte = server.read_u8().await.unwrap();
            server.write_u8(byte).await.unwrap();
        };
        tokio::join!(Box::pin(receive), echo).0
    };
    let clock: Arc<dyn onrush_seams::WallClock> = Arc::new(SystemClock);
    let new_browser = || {
        let config = tls::client_by_fingerprint(None, crate::verify::ServerCheck::ValidNow, &clock);
        TlsConnector::from(Arc::new(config.unwrap()))
    };

    let first = new_browser();
    assert_eq!(visit(&first).await, Some(HandshakeKind::Full));
    for _ in 0..200 {
        visit(&new_browser()).await;
    }
    assert_eq!(visit(&first).await, Some(HandshakeKind::Resumed));
}

#[tokio::test]
async fn an_insecure_listener_still_accepts_plain_text() {
    let dir = tempfile::tempdir().unwrap();
    let own = TestCertificate::generate();
    write_files(&dir, &own.chain, &own.key);
    let listener = open(&dir).unwrap().wrap_plain_listener(bind().await);
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    client.write_u8(b'G').await.unwrap();
    assert_eq!(server.read_u8().await.unwrap(), b'G');
    assert!(!OptionalTlsListener::tls_flag(&server).unwrap().is_set());
}

#[tokio::test]
async fn a_private_listener_keeps_the_certificate_of_the_node_for_other_names() {
    let dir = tempfile::tempdir().unwrap();
    let own = TestCertificate::generate();
    write_files(&dir, &own.chain, &own.key);
    let network = PrivateNetwork::open(dir.path(), Arc::new(TokioNetwork), false, None).unwrap();
    let listener = open(&dir).unwrap().wrap_private_listener(network.wrap_client_listener(bind().await));
    assert_eq!(handshake(&listener, "app.example.com", None).await[0], own.der, "before there is a cluster");
    network.form_cluster(ClusterId::new(), NodeId(1), "127.0.0.1:1", SystemClock.now_ms()).unwrap();
    assert_eq!(handshake(&listener, "app.example.com", None).await[0], own.der);
    for name in ["onrush", "localhost", "127.0.0.1", "example.com"] {
        assert_ne!(handshake(&listener, name, network.fingerprint()).await[0], own.der, "{name}");
    }
}

#[tokio::test]
async fn the_command_line_gets_the_certificate_of_the_node_whatever_names_the_other_has() {
    let dir = tempfile::tempdir().unwrap();
    let key = generate_key().unwrap();
    let own = CertificateParams::new(vec![CLIENT_SERVER_NAME.to_owned()]).unwrap().self_signed(&key).unwrap();
    write_files(&dir, &own.pem(), &key.serialize_pem());
    let network = PrivateNetwork::open(dir.path(), Arc::new(TokioNetwork), false, None).unwrap();
    network.form_cluster(ClusterId::new(), NodeId(1), "127.0.0.1:1", SystemClock.now_ms()).unwrap();
    let listener = open(&dir).unwrap().wrap_private_listener(network.wrap_client_listener(bind().await));
    assert_eq!(handshake(&listener, CLIENT_SERVER_NAME, None).await[0], *own.der(), "a browser");

    let client = crate::build_client_network(network.fingerprint().unwrap()).unwrap();
    let send = async { client.connect(listener.local_addr()?).await?.write_u8(7).await };
    let receive = async { listener.accept().await?.0.read_u8().await };
    let (sent, _) = tokio::join!(send, receive);
    sent.unwrap();
}

#[test]
fn files_from_windows_give_the_same_chain() {
    let dir = tempfile::tempdir().unwrap();
    let own = TestCertificate::generate();
    let from_windows = |text: &str| format!("\u{feff}{}", text.replace('\n', " \r\n"));
    let chain = from_windows(&own.chain) + &from_windows(&TestCertificate::generate().chain);
    write_files(&dir, &chain, &from_windows(&own.key));
    assert_eq!(open(&dir).unwrap().current.load().cert.len(), 2);
    assert_eq!(Fingerprint::of_pem(chain.as_bytes()).unwrap(), Fingerprint::of(&own.der));
    let refusal = onrush_egress::public_tls(Some(&dir.path().join("fullchain.pem"))).unwrap_err();
    assert!(refusal.contains("byte order mark"), "{refusal}");
}

#[tokio::test]
async fn a_renewal_is_served_once_both_files_are_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let old = TestCertificate::generate();
    let new = TestCertificate::generate();
    write_files(&dir, &old.chain, &old.key);
    let certificate = open(&dir).unwrap();
    let listener = certificate.wrap_plain_listener(bind().await);
    assert!(!certificate.reload().unwrap());

    write_files(&dir, &new.chain, &old.key);
    assert!(certificate.reload().unwrap_err().why.contains("does not match"));
    assert_eq!(handshake(&listener, "app.example.com", None).await[0], old.der);

    write_files(&dir, &new.chain, &new.key);
    assert!(certificate.reload().unwrap());
    assert_eq!(handshake(&listener, "app.example.com", None).await[0], new.der);
}

#[test]
fn errors_name_the_file_and_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    let missing = open(&dir).unwrap_err().to_string();
    assert!(missing.starts_with("--tls-cert: ") && missing.contains("fullchain.pem: cannot be read"), "{missing}");
    let own = TestCertificate::generate();
    let other = TestCertificate::generate();
    let encrypted = own.key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let cases: [(&str, &str, &str); 7] = [
        ("text", &own.key, "fullchain.pem: contains no certificate in PEM"),
        (&own.chain[..100], &own.key, "fullchain.pem: invalid PEM"),
        (&own.key, &own.chain, "swapped"),
        (&own.chain, "", "privkey.pem: contains no private key in PEM"),
        (&own.chain, &own.chain, "privkey.pem: contains a certificate but no private key"),
        (&own.chain, &encrypted, "privkey.pem: the key has a passphrase"),
        (&own.chain, &other.key, "privkey.pem: the key does not match"),
    ];
    for (chain, key, expected) in cases {
        write_files(&dir, chain, key);
        let error = open(&dir).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
