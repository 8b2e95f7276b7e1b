//! The examples `links` and `poll` in a burst: two hundred clients at once, while a node dies and the functions are
//! deployed again. Nothing that a client was told is lost.
#![allow(clippy::print_stdout, reason = "a helper of the tests prints its counts")]

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use onrush_tests::{Cluster, cluster::TIMEOUT, guests, skip, stores::wait_for_voters, wait};
use reqwest::{Client, header::LOCATION, redirect::Policy};
use tokio::task::JoinSet;

use crate::EXE;

/// Runs programs with the node's own permissions, because not every machine can isolate them.
const NO_ISOLATION: &str = "process-isolation = \"none\"\n";

const CLIENTS: usize = 200;

/// How often each client shortens a link and votes.
const ROUNDS: usize = 3;

/// Deploys an example in this language: a component for Rust, otherwise a program.
async fn deploy_example(cluster: &Cluster, node: usize, name: &str, language: &str, version: &str) {
    let (example, store) = if name.starts_with("links") { ("links", "links") } else { ("poll", "votes") };
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    let (source, kind) = match language {
        "rust" => (guests::component(example), &["--wasm"][..]),
        _ => (examples.join(example).join(language), &["--http", "--process"][..]),
    };
    let (source, version) = (source.display().to_string(), format!("VERSION={version}"));
    let options = [source.as_str(), "--store", store, "--env", &version, "--env", "ANSWERS=tea coffee"];
    cluster.onrush(node, &[&["deploy", name][..], kind, &options].concat()).await.success();
}

fn has_node_js() -> bool {
    let is_installed = Path::new("/usr/bin/node").is_file();
    if !is_installed {
        skip::missing_tool("Node.js is not installed");
    }
    is_installed
}

/// A client that does not follow short links.
fn new_client() -> Client {
    Client::builder().redirect(Policy::none()).timeout(TIMEOUT).build().unwrap()
}

/// What a client knows about its requests.
#[derive(Debug, Default)]
struct Answers {
    /// The URL of each short link, by its path.
    links: BTreeMap<String, String>,
    /// Votes that were counted.
    votes: usize,
    /// Votes without a clear answer.
    unknown_votes: usize,
}

/// Shortens a URL, through the next gateway if one fails. Returns the path of the short link.
async fn shorten(http: &Client, gateways: &[String], url: &str) -> String {
    for gateway in gateways.iter().cycle() {
        let request = http.post(format!("{gateway}/function/links")).body(url.to_owned());
        let Ok(reply) = request.send().await else { continue };
        if reply.status() == 201
            && let Ok(link) = reply.text().await
        {
            let path = link.trim().splitn(4, '/').last().unwrap();
            return format!("/{path}");
        }
    }
    unreachable!("the gateways are repeated forever")
}

async fn use_applications(http: Client, gateways: Vec<String>, client: usize, done: Arc<AtomicUsize>) -> Answers {
    let mut answers = Answers::default();
    for round in 0..ROUNDS {
        let url = format!("https://example.com/{client}/{round}");
        let link = shorten(&http, &gateways, &url).await;
        answers.links.insert(link, url);
        match http.post(format!("{}/function/poll/tea", gateways[0])).send().await {
            Ok(reply) if reply.status() == 200 => answers.votes += 1,
            _ => answers.unknown_votes += 1,
        }
        done.fetch_add(1, Ordering::SeqCst);
    }
    answers
}

/// Opens a short link. Returns the URL that it leads to.
async fn follow(http: &Client, gateway: &str, link: &str) -> Result<String, String> {
    let reply = http.get(format!("{gateway}{link}")).send().await.map_err(|error| error.to_string())?;
    let location = reply.headers().get(LOCATION).and_then(|url| url.to_str().ok()).map(str::to_owned);
    location.ok_or(format!("{link}: {}", reply.status()))
}

async fn check_burst(language: &str) {
    let mut cluster = Cluster::start_with(EXE, 3, NO_ISOLATION).await;
    for name in ["links", "poll"] {
        deploy_example(&cluster, 0, name, language, "1").await;
    }
    let http = new_client();
    let gateways: Vec<_> = cluster.members.iter().map(|member| member.gateway()).collect();
    follow(&http, &gateways[0], &shorten(&http, &gateways, "https://example.com").await).await.unwrap();
    wait_for_voters(&cluster, "keys").await;

    let done = Arc::<AtomicUsize>::default();
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        // All begin at a gateway that stays.
        let order = if client % 2 == 0 { [1, 0, 2] } else { [2, 0, 1] };
        let gateways = order.map(|gateway| gateways[gateway].clone()).to_vec();
        clients.spawn(use_applications(http.clone(), gateways, client, Arc::clone(&done)));
    }
    let wait_for = async |share: usize| {
        let enough = CLIENTS * ROUNDS * share / 100;
        let has_enough = async || {
            let done = done.load(Ordering::SeqCst);
            if done >= enough { Ok(()) } else { Err(format!("{done} of {enough}")) }
        };
        wait::until("answers", TIMEOUT, has_enough).await;
    };
    wait_for(20).await;
    cluster.members[0].kill().await;
    wait_for(40).await;
    for name in ["links", "poll"] {
        deploy_example(&cluster, 1, name, language, "2").await;
    }
    let answers = tokio::time::timeout(2 * TIMEOUT, clients.join_all()).await.unwrap();

    let links: BTreeMap<_, _> = answers.iter().flat_map(|answers| answers.links.clone()).collect();
    assert_eq!(links.len(), CLIENTS * ROUNDS, "two links have the same code");
    for (number, (link, url)) in links.iter().enumerate() {
        assert_eq!(follow(&http, &gateways[1 + number % 2], link).await.as_ref(), Ok(url));
    }
    let votes: usize = answers.iter().map(|answers| answers.votes).sum();
    let unknown: usize = answers.iter().map(|answers| answers.unknown_votes).sum();
    let (_, _, results) = cluster.call(1, "/function/poll").await.unwrap();
    let results = String::from_utf8(results.to_vec()).unwrap();
    println!("{} links; {votes} votes, {unknown} without an answer; {results}", links.len());
    let counted: usize = results.lines().next().unwrap().strip_prefix("tea ").unwrap().parse().unwrap();
    assert!((votes..=votes + unknown).contains(&counted), "{counted} votes instead of {votes} to {unknown} more");
    assert!(votes > CLIENTS, "most votes should be answered");
}

#[tokio::test(flavor = "multi_thread")]
async fn links_and_votes_in_rust_survive_a_dead_node_and_a_deploy() {
    check_burst("rust").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_and_votes_in_python_survive_a_dead_node_and_a_deploy() {
    check_burst("python").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_and_votes_in_node_js_survive_a_dead_node_and_a_deploy() {
    if has_node_js() {
        check_burst("node").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_examples_in_all_languages_share_their_data() {
    let cluster = Cluster::start_with(EXE, 1, NO_ISOLATION).await;
    let gateway = cluster.members[0].gateway();
    let http = new_client();
    let mut languages = vec!["rust", "python"];
    if has_node_js() {
        languages.push("node");
    }
    for language in &languages {
        for name in ["links", "poll"] {
            deploy_example(&cluster, 0, &format!("{name}-{language}"), language, "1").await;
        }
    }

    for (votes, language) in (1_u32..).zip(&languages) {
        let url = format!("https://example.com/{language}?a=b");
        let made = http.post(format!("{gateway}/function/links-{language}")).body(url.clone()).send().await.unwrap();
        assert_eq!(made.status(), 201, "{language}");
        let link = made.text().await.unwrap();
        assert!(link.starts_with(&format!("{gateway}/function/links-{language}/")), "{link}");
        let path = link.trim().strip_prefix(&gateway).unwrap();
        assert_eq!(follow(&http, &gateway, path).await, Ok(url), "{language}");
        let refused = http.post(format!("{gateway}/function/links-{language}")).body("ftp://x").send().await.unwrap();
        assert_eq!(refused.status(), 400, "{language}");
        let unknown = follow(&http, &gateway, &format!("/function/links-{language}/aaaaaaaaaaa")).await;
        assert!(unknown.as_ref().is_err_and(|error| error.contains("404")), "{language}: {unknown:?}");

        let voted = http.post(format!("{gateway}/function/poll-{language}/tea")).send().await.unwrap();
        assert_eq!(voted.text().await.unwrap(), votes.to_string(), "{language}");
        for reader in &languages {
            let results = http.get(format!("{gateway}/function/poll-{reader}")).timeout(Duration::from_secs(30));
            let results = results.send().await.unwrap().text().await.unwrap();
            assert_eq!(results, format!("tea {votes}\ncoffee 0\n"), "{reader}");
        }
    }
}
