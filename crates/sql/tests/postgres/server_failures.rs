use std::sync::Arc;

use onrush_egress::{AddressRules, HostConnector};
use onrush_sql::{
    Databases, DatabasesDependencies, SqlError,
    testing::{FakePeers, serving_voters},
};
use onrush_tests::Postgres;
use onrush_types::{Code, NodeId};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
    time::Instant,
};

use crate::fixture::{TestNode, await_sessions, wait_until};

async fn expect_refusal(node: &TestNode, sqlstate: Option<&str>, text: &str) -> SqlError {
    let error = node.query("select 1").await.unwrap_err();
    assert_eq!(
        (error.code, error.sqlstate(), error.may_have_committed),
        (Code::Unavailable, sqlstate, false),
        "{error}"
    );
    assert!(error.message.contains(text), "{error}");
    error
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_url_is_named_and_a_rotated_secret_applies_to_the_next_request() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url().replace("secret", "wrong"), 2);
    let error = expect_refusal(&node, Some("28P01"), "password authentication failed").await;
    assert_eq!(node.status().last_error, Some(error.message));
    for (url, sqlstate, text) in [
        (format!("{}x", server.url()), Some("3D000"), "does not exist"),
        (format!("{}?sslmode=require", server.url()), None, "offers no TLS"),
        (format!("{}?channel_binding=require", server.url()), None, "needs TLS"),
        ("mysql://app@localhost/app".to_owned(), None, "the secret url is not a database's URL"),
    ] {
        node.set_url(&url);
        expect_refusal(&node, sqlstate, text).await;
    }

    node.set_url(&format!("{}?sslmode=prefer&options=-c%20search_path%3Dshop", server.url()));
    assert_eq!(node.query("select current_setting('search_path') v").await.unwrap(), "shop");
    assert_eq!(node.status().last_error, None);

    server.psql("create role next login password 'n@w'");
    node.set_url(&server.url().replace("app:secret", "next:n%40w"));
    assert_eq!(node.query("select current_user::text v").await.unwrap(), "next");
    await_sessions(&server, "true", 0).await;

    let parts = Arc::new(FakePeers::default()).parts(NodeId(1), Arc::clone(&node.catalog), None);
    let databases =
        Databases::new(DatabasesDependencies { hosts: HostConnector::new(AddressRules::default()), ..parts });
    databases.update(serving_voters([1]));
    let error = TestNode { databases, ..node }.query("select 1").await.unwrap_err();
    assert!(error.code == Code::Forbidden && error.message.contains("allow-networks"), "{error}");
}

/// Which server a session is on, and what its URL has set.
const SESSION: &str = "select concat_ws(' ', inet_server_port(), current_setting('TimeZone'), \
                       current_setting('search_path'), current_setting('transaction_read_only')) v";

#[tokio::test(flavor = "multi_thread")]
async fn a_url_leads_to_the_same_session_as_in_psql() {
    let writable = Postgres::start();
    let read_only = Postgres::start();
    read_only.psql("alter role app set default_transaction_read_only = on");
    // Bound, but it accepts no connection.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = |server: &Postgres| server.url().split(['@', '/']).nth(3).unwrap().to_owned();
    let hosts = format!("{},{},{}", closed.local_addr().unwrap(), address(&read_only), address(&writable));
    let url = writable.url().replace(&address(&writable), &hosts);

    let node = TestNode::alone(&url, 1);
    for parameters in [
        "keepalives=1&keepalives_idle=30&channel_binding=prefer&gssencmode=disable&client_encoding=UTF8",
        "options=-c%20TimeZone%3DEtc/GMT+1%20-c%20search_path%3Da+b",
        "target_session_attrs=any",
        "target_session_attrs=read-write",
        "target_session_attrs=read-only",
        "target_session_attrs=primary",
        "target_session_attrs=prefer-standby",
    ] {
        let url = format!("{url}?{parameters}");
        node.set_url(&url);
        assert_eq!(node.query(SESSION).await.unwrap(), writable.psql_at(&url, SESSION).trim(), "{parameters}");
    }
    node.set_url(&format!("{url}?target_session_attrs=standby"));
    expect_refusal(&node, None, "host 3: the server does not match target_session_attrs").await;

    // What only other clients accept.
    for (parameters, search_path) in [
        ("schema=public&pgbouncer=true&supa=base-pooler.x", "\"public\""),
        ("schema=My%22shop", "\"My\"\"shop\""),
        ("options=-c+search_path%3Dshop", "shop"),
    ] {
        node.set_url(&format!("{url}?{parameters}"));
        assert_eq!(node.query("select current_setting('search_path') v").await.unwrap(), search_path);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_needs_a_known_authority_and_the_right_name() {
    let mut server = Postgres::start();
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    let authority_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let authority = CertifiedIssuer::self_signed(authority, authority_key).unwrap();
    let key = KeyPair::generate().unwrap();
    let names = ["127.0.0.1".to_owned(), "db.invalid".to_owned()];
    let certificate = CertificateParams::new(names).unwrap().signed_by(&key, &authority).unwrap();
    server.write_file("server.crt", &certificate.pem());
    server.write_file("server.key", &key.serialize_pem());
    let roots = server.write_file("authority.crt", &authority.pem());
    server.configure("ssl = on");
    server.restart();

    for mode in ["prefer", "require", "verify-ca", "verify-full"] {
        expect_refusal(&TestNode::alone(&format!("{}?sslmode={mode}", server.url()), 1), None, "UnknownIssuer").await;
    }
    let node = TestNode::join(&Arc::default(), 1, "", 1, Some(&roots));
    for mode in ["require", "verify-ca"] {
        node.set_url(&format!("{}?sslmode={mode}", server.url().replace("127.0.0.1", "localhost")));
        let error = expect_refusal(&node, None, "not valid for name").await;
        assert!(error.message.contains("add hostaddr=IP"), "{error}");
    }

    for (host, parameters) in [
        ("127.0.0.1", "sslmode=require"),
        ("127.0.0.1", "sslmode=verify-full&channel_binding=require"),
        ("db.invalid", "sslmode=verify-full&channel_binding=prefer&hostaddr=127.0.0.1"),
    ] {
        node.set_url(&format!("{}?{parameters}", server.url().replace("127.0.0.1", host)));
        assert_eq!(node.query("select ssl v from pg_stat_ssl where pid = pg_backend_pid()").await.unwrap(), true);
    }
    let caller = node.spawn("web", "select pg_sleep(1000)");
    await_sessions(&server, "wait_event = 'PgSleep'", 1).await;
    caller.abort();
    await_sessions(&server, "true", 0).await;

    // `openssl req -x509` makes such a certificate.
    server.write_file("server.crt", &authority.pem());
    server.write_file("server.key", &authority.key().serialize_pem());
    server.restart();
    expect_refusal(&node, None, "basicConstraints=CA:FALSE").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_are_cancelled_through_pgbouncer() {
    let mut server = Postgres::start();
    let node = TestNode::alone(&server.start_pgbouncer(), 1);
    for _ in 0..8 {
        node.await_recovery().await;
        let caller = node.spawn("web", "select pg_sleep(1000)");
        await_sessions(&server, "wait_event = 'PgSleep'", 1).await;
        caller.abort();
        await_sessions(&server, "wait_event = 'PgSleep'", 0).await;
    }
    node.query("select 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pool_recovers_from_a_server_that_stops_restarts_or_is_full() {
    let mut server = Postgres::start();
    let node = TestNode::alone(&server.url(), 4);
    node.query("select 1").await.unwrap();
    server.restart();
    node.query("select 1").await.expect("a connection that ended while it was idle is replaced");

    let interrupted = node.spawn("web", "select pg_sleep(1000)");
    await_sessions(&server, "wait_event = 'PgSleep'", 1).await;
    server.stop();
    let error = interrupted.await.unwrap().unwrap_err();
    assert_eq!((error.code, error.may_have_committed), (Code::OutcomeUnknown, true), "{error}");
    expect_refusal(&node, None, "refused").await;
    server.restart();
    node.await_recovery().await;

    server.psql("alter role app connection limit 1");
    let callers: Vec<_> = (0..20).map(|_| node.spawn("web", "select pg_sleep(0.01)")).collect();
    for caller in callers {
        caller.await.unwrap().expect("callers wait for the connection that the pool has");
    }
    server.psql("alter role app connection limit 0");
    expect_refusal(&TestNode::alone(&server.url(), 4), Some("53300"), "too many connections").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_to_a_server_that_has_become_read_only_are_replaced() {
    let server = Postgres::start();
    let node = TestNode::alone(&server.url(), 1);
    server.psql("alter role app set default_transaction_read_only = on");
    node.query("select 1").await.unwrap();
    server.psql("alter role app reset default_transaction_read_only");
    let error = node.query("create table t ()").await.unwrap_err();
    assert_eq!((error.code, error.sqlstate()), (Code::Unavailable, Some("25006")));
    node.query("create table t ()").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_connection_that_was_lost_without_a_packet_causes_no_error() {
    let server = Postgres::start();
    let port = server.port();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = server.url().replace(&port.to_string(), &proxy.local_addr().unwrap().port().to_string());
    let losses = watch::Sender::new(());
    let lose_connections = losses.clone();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = proxy.accept().await {
            let mut lost = losses.subscribe();
            tokio::spawn(async move {
                let mut upstream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
                tokio::select! {
                    _ = copy_bidirectional(&mut client, &mut upstream) => {}
                    _ = lost.changed() => std::future::pending().await,
                }
            });
        }
    });

    let node = TestNode::alone(&url, 2);
    let before = node.query("select pg_backend_pid() v").await.unwrap();
    let used_at = Instant::now();
    lose_connections.send_replace(());
    wait_until("the connection is not trusted", || used_at.elapsed().as_secs() >= 1).await;
    assert_ne!(node.query("select pg_backend_pid() v").await.unwrap(), before);
}
