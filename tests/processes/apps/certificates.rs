//! Certificates from Pebble, the test authority of Let's Encrypt, as curl sees them.

use std::{fs, path::Path, process::Stdio, time::Duration};

use onrush_tests::{Cluster, cluster::TIMEOUT, ports::Port, process, skip, wait};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::{EXE, up};

/// A certificate for `localhost`, its key and its authority.
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/wasm/tests/wasm/tls");

/// The key of the external account that Pebble requires, in base64url.
const EAB_KEY: &str = "b25ydXNoIHRlc3RzOiBhbiBleHRlcm5hbCBhY2NvdW50";

const SITE: &str = "[function.web]\nsource = HELLO\n[[route]]\nhost = 'shop.test'\nfunction = 'web'\n";

/// Pebble, and a DNS server for it that resolves every name to loopback. Both end when this is dropped.
struct Authority {
    directory: Port,
    management: Port,
    dns: Port,
    dns_management: Port,
    /// Where Pebble sends its challenges.
    challenges: Port,
    folder: tempfile::TempDir,
    processes: Vec<Child>,
}

async fn curl(arguments: &[&str]) -> process::Output {
    process::run(Path::new("curl"), &[&["-sS", "--noproxy", "*", "-m", "10"], arguments].concat()).await
}

impl Authority {
    /// Does not start it yet. None if the test cannot run.
    fn new() -> Option<Self> {
        if ["pebble", "pebble-challtestsrv"].into_iter().any(|name| skip::find_program(name).is_none()) {
            skip::missing_tool("pebble is not installed");
            return None;
        }
        let [directory, management, dns, dns_management, challenges] = [(); 5].map(|()| Port::reserve());
        let folder = tempfile::tempdir().unwrap();
        Some(Self { directory, management, dns, dns_management, challenges, folder, processes: Vec::new() })
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn spawn(&mut self, program: &str, arguments: &[&str]) {
        let log = fs::File::create(self.file(program)).unwrap();
        let mut command = Command::new(program);
        command.args(arguments).env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_AUTHZREUSE", "0");
        self.processes.push(command.stdout(log).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap());
    }

    /// Starts it with certificates that are valid for this many seconds.
    async fn start(&mut self, validity: u64) {
        let config = json!({ "pebble": {
            "listenAddress": self.directory.address(),
            "managementListenAddress": self.management.address(),
            "certificate": format!("{FIXTURES}/server.pem"),
            "privateKey": format!("{FIXTURES}/server.key"),
            "httpPort": self.challenges.number(),
            "tlsPort": self.challenges.number(),
            "certificateValidityPeriod": validity,
            "externalAccountBindingRequired": true,
            "externalAccountMACKeys": { "tests": EAB_KEY },
        }});
        fs::write(self.file("pebble.json"), config.to_string()).unwrap();
        let (dns, management) = (self.dns.address(), self.dns_management.address());
        let unused = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="];
        self.spawn("pebble-challtestsrv", &[&["-dns01", &dns, "-management", &management], &unused[..]].concat());
        self.spawn("pebble", &["-config", &self.file("pebble.json"), "-dnsserver", &dns]);

        let (url, ca) =
            (format!("https://localhost:{}/roots/0", self.management.number()), format!("{FIXTURES}/ca.pem"));
        wait::until("Pebble's root", TIMEOUT, async || {
            let fetched = curl(&["-f", "--cacert", &ca, "-o", &self.file("root.pem"), &url]).await;
            if fetched.code == 0 { Ok(()) } else { Err(fetched.stderr) }
        })
        .await;
    }

    /// Only the first node answers challenges, as if DNS named only that one.
    async fn start_cluster(&self, nodes: usize) -> Cluster {
        let mut cluster = Cluster::new(EXE, nodes, "");
        let eab_file = self.file("eab-key");
        fs::write(&eab_file, format!("{EAB_KEY}\n")).unwrap();
        for (index, member) in cluster.members.iter_mut().enumerate() {
            let http = if index == 0 { self.challenges.address() } else { "127.0.0.1:0".to_owned() };
            member.config = self.file(&format!("{index}.toml")).into();
            let settings = format!(
                "[tune.acme]\nenabled = true\ndirectory = 'https://localhost:{}/dir'\nhttp = '{http}'\n\
                 authorities = '{FIXTURES}/ca.pem'\nbackoff = '500ms'\n\
                 eab-key-id = 'tests'\neab-key-file = '{eab_file}'",
                self.directory.number()
            );
            fs::write(&member.config, settings).unwrap();
        }
        cluster.start_all().await;
        cluster
    }

    /// Calls the site through one gateway, as a browser that trusts Pebble.
    async fn visit(&self, cluster: &Cluster, node: usize) -> process::Output {
        let target = format!("::{}", cluster.members[node].gateway().rsplit('/').next().unwrap());
        curl(&["--connect-to", &target, "--cacert", &self.file("root.pem"), "https://shop.test/"]).await
    }

    fn count_in_log(&self, text: &str) -> usize {
        fs::read_to_string(self.file("pebble")).unwrap().matches(text).count()
    }
}

/// Waits until a node's status has a certificate for the site that passes `is_expected`.
async fn wait_for(cluster: &Cluster, node: usize, what: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
    let status = cluster.status_until(node, what, TIMEOUT, |status| is_expected(&status["certificates"][0])).await;
    status.0["certificates"][0].clone()
}

fn has_error(certificate: &Value, text: &str) -> bool {
    certificate["state"] == "failing" && certificate["error"].as_str().unwrap().contains(text)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_gets_its_certificate_once_the_authority_and_dns_work() {
    let Some(mut authority) = Authority::new() else { return };
    let cluster = authority.start_cluster(1).await;
    up(&cluster, &SITE.replace("shop.test", "early.test"), &[]).await.success();
    wait_for(&cluster, 0, "the authority's absence", |it| has_error(it, "does not answer")).await;
    cluster.onrush(0, &["route", "remove", "web-early-test"]).await.success();

    authority.start(3_600).await;
    let change_dns = async |change: &str| {
        let url = format!("http://{}/{change}", authority.dns_management.address());
        curl(&[
            "-f",
            "--retry",
            "9",
            "--retry-connrefused",
            "-d",
            r#"{"host":"shop.test","addresses":["127.0.0.3"]}"#,
            &url,
        ])
        .await
        .success()
    };
    change_dns("add-a").await;
    up(&cluster, SITE, &[]).await.success();
    wait_for(&cluster, 0, "the wrong address", |it| has_error(it, "DNS records must point to gateways")).await;
    let doctor = cluster.onrush(0, &["doctor"]).await;
    assert!(doctor.code == 1 && doctor.stdout.contains("wrong certificate     shop.test: "), "{doctor:?}");
    assert_challenges_on_both_ports(&authority, &cluster).await;
    change_dns("clear-a").await;
    wait_for(&cluster, 0, "the certificate", |it| it["state"] == "valid").await;

    assert!(authority.visit(&cluster, 0).await.success().contains("Hello"));
    let plain = format!("http://{}/cart", authority.challenges.address());
    let location = curl(&["-H", "host: shop.test", "-w", "%{redirect_url}", &plain]).await.success();
    assert!(location.starts_with("https://shop.test:") && location.ends_with("/cart"), "{location}");
    assert_eq!(cluster.onrush(0, &["secret", "list", "-o", "json"]).await.json(), json!([]));

    // Pebble forgets its accounts when it restarts.
    for process in &mut authority.processes {
        process.kill().await.unwrap();
    }
    authority.start(3_600).await;
    up(&cluster, &SITE.replace("shop.test", "later.test"), &[]).await.success();
    wait_for(&cluster, 0, "a new account", |it| it["host"] == "later.test" && it["state"] == "valid").await;

    up(&cluster, &SITE.replace("shop.test", "*.shop.test"), &[]).await.success();
    let wildcard = wait_for(&cluster, 0, "the wildcard", |it| it["state"] == "excluded").await;
    assert!(wildcard["error"].is_null() && wildcard["reason"].as_str().unwrap().contains("wildcard"), "{wildcard}");
}

/// The host has no certificate yet, and authorities do not check the one that they get instead.
async fn assert_challenges_on_both_ports(authority: &Authority, cluster: &Cluster) {
    let path = "/.well-known/acme-challenge/token";
    let plain = curl(&["-f", &format!("http://{}{path}", authority.challenges.address())]).await.success();
    let target = format!("::{}", cluster.members[0].gateway().rsplit('/').next().unwrap());
    assert_eq!(curl(&["-k", "--connect-to", &target, &format!("https://shop.test{path}")]).await.success(), plain);
}

/// Kills the leader before each renewal, and visits all other gateways meanwhile.
#[expect(clippy::print_stdout, reason = "the figures of `./x chaos certificates`")]
async fn renew_while_leaders_die(validity: u64, renewals: usize) {
    let Some(mut authority) = Authority::new() else { return };
    authority.start(validity).await;
    let mut cluster = authority.start_cluster(3).await;
    up(&cluster, SITE, &[]).await.success();
    let mut expiry = Value::Null;
    for node in 0..3 {
        expiry = wait_for(&cluster, node, "the certificate", |it| it["state"] == "valid").await["expires_ms"].clone();
    }

    let mut handshakes = 0;
    for _ in 0..renewals {
        let leader = cluster.leader(0).await;
        let survivors = [(leader + 1) % 3, (leader + 2) % 3];
        cluster.members[leader].kill().await;
        // Challenges need the first node. Another one stays away for the whole renewal.
        if leader == 0 {
            cluster.restart(leader).await;
        }
        (expiry, _) = wait::until("the renewal", Duration::from_secs(validity), async || {
            for node in survivors {
                let visit = authority.visit(&cluster, node).await;
                assert_eq!(visit.code, 0, "{visit:?}");
                handshakes += 1;
            }
            let certificate = cluster.status(survivors[0]).await["certificates"][0].clone();
            if certificate["expires_ms"] == expiry {
                Err(certificate.to_string())
            } else {
                Ok(certificate["expires_ms"].clone())
            }
        })
        .await;
        if leader != 0 {
            cluster.restart(leader).await;
        }
    }

    let orders = authority.count_in_log("Added order");
    println!("{renewals} renewals, {orders} orders, {handshakes} handshakes");
    assert_eq!(orders, authority.count_in_log("Issued certificate"));
    assert_eq!(orders, renewals + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_renews_a_certificate_with_one_order() {
    renew_while_leaders_die(45, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 11 minutes: ./x chaos certificates"]
async fn ten_renewals_fail_no_handshake() {
    renew_while_leaders_die(90, 10).await;
}
