//! A waiting room in front of three gateways, of which one is killed.

use std::{fs, time::Duration};

use futures::future::join_all;
use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use tokio::time::{Instant, sleep};

use super::{EXE, up};

const SITE: &str = r#"
[function.shop]
source = HELLO
assets = "public"
idempotent = true

[[route]]
path = "/{*rest}"
function = "shop"
filters = [{ use = "waiting-room", new-users = "10/s", page = "/wait.html" }]

[[route]]
path = "/open"
function = "shop"
"#;

/// Follows the waiting page on changing gateways, like a browser behind a balancer. Returns the time of the admission
/// and the body.
async fn wait_in_queue(http: &reqwest::Client, gateways: &[String], number: usize) -> (Instant, String) {
    let mut cookie = String::new();
    for gateway in gateways.iter().cycle().skip(number).take(100) {
        let request = http.get(format!("{gateway}/buy")).header("accept", "text/html").header("cookie", &cookie);
        let Ok(response) = request.send().await else { continue };
        let header = |name: &str| response.headers()[name].to_str().unwrap().to_owned();
        cookie = header("set-cookie").split(';').next().unwrap().to_owned();
        if response.status() != 429 {
            return (Instant::now(), response.text().await.unwrap_or_default());
        }
        let refresh = Duration::from_secs(header("refresh").parse().unwrap());
        if let Ok(page) = response.text().await {
            let place = page.strip_prefix("number ").and_then(|rest| rest.split_once("<script>"));
            assert!(place.is_some_and(|(place, _)| place.parse::<u32>().is_ok()), "{page}");
        }
        sleep(refresh).await;
    }
    panic!("client {number} was not admitted");
}

#[tokio::test(flavor = "multi_thread")]
async fn gateways_share_one_queue_and_outlast_the_loss_of_one() {
    let mut cluster = Cluster::start(EXE, 3).await;
    fs::create_dir(cluster.root().join("public")).unwrap();
    fs::write(cluster.root().join("public/wait.html"), "number {{position}}").unwrap();
    up(&cluster, SITE, &[]).await.success();
    for node in 0..3 {
        wait::until("the route and the files", TIMEOUT, async || {
            let page = cluster.call(node, "/function/shop/wait").await.map(|(status, ..)| status).ok();
            let open = cluster.call(node, "/open").await.map(|(status, ..)| status).ok();
            if (page, open) == (Some(200), Some(200)) { Ok(()) } else { Err(format!("{page:?}, {open:?}")) }
        })
        .await;
    }

    let gateways: Vec<_> = cluster.members.iter().map(|member| member.gateway()).collect();
    let http = reqwest::Client::builder().no_proxy().timeout(TIMEOUT).build().unwrap();
    let started = Instant::now();
    let client = async |number: usize| {
        sleep(Duration::from_millis(20) * number as u32).await;
        wait_in_queue(&http, &gateways, number).await
    };
    let kill = async {
        sleep(Duration::from_secs(6)).await;
        cluster.members[2].kill().await;
    };
    let (admissions, ()) = tokio::join!(join_all((0..140).map(client)), kill);

    // 20 are admitted immediately, and the others at 10 per second.
    let seconds: Vec<_> = admissions.iter().map(|(at, _)| (*at - started).as_secs_f64()).collect();
    let last = seconds.iter().copied().fold(0.0, f64::max);
    assert!((10.5..17.0).contains(&last), "{seconds:.1?}");
    for (number, at) in seconds.iter().enumerate() {
        assert!(seconds[number..].iter().all(|later| later + 5.0 > *at), "{number} was overtaken: {seconds:.1?}");
    }
    // A few calls may have been on the killed node.
    assert!(admissions.iter().filter(|(_, body)| body.contains("Hello")).count() >= 130, "{admissions:?}");
}
