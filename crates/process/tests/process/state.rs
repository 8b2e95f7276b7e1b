//! Programs that use the cluster's state.

use futures::future::join_all;
use onrush_invoke::Body;
use onrush_kv::{Consistency, KeyValueStore};
use onrush_process::Config;
use onrush_types::StoreName;

use super::bench::{Bench, HEAD, LONG, bench, function_name, read_body};

/// Sends a request with METHOD PATH BODY to the state, and sets `code` and `value`.
const STATE: &str = r#"
state() {
  local url=${ONRUSH_STATE_URL#http://} port line
  port=${url#*:}
  exec 4<>"/dev/tcp/${url%%:*}/${port%%/*}" || exit 9
  printf '%s /%s/%s HTTP/1.1\r\nhost: x\r\ncontent-length: %d\r\nconnection: close\r\n\r\n%s' "$1" "${url#*/}" "$2" "${#3}" "$3" >&4
  read -r _ code _ <&4
  while IFS= read -r line <&4 && [[ $line != $'\r' ]]; do :; done
  value=$(cat <&4)
  exec 4>&-
}
"#;

/// An HTTP server that counts its requests in the state.
const COUNTER: &str = include_str!("../programs/counter.pl");

fn store(name: &str) -> StoreName {
    StoreName::new(function_name().namespace, name.parse().unwrap())
}

#[tokio::test]
async fn a_program_stores_and_reads_a_key_in_the_stores_that_it_names() {
    let script = r#"while next; do
          state PUT keys/links/a/b 'of the program'; written=$code
          state GET keys/links/a/b ''; read="$code $value"
          state GET keys/others/a ''
          reply "\"$written $read $code\""; done"#;
    let program = format!("{HEAD}{STATE}{script}");
    let bench = Bench::start(Config::default(), &[("bootstrap", &program)], |spec| {
        spec.stores = vec!["links".to_owned()];
    })
    .await;
    assert_eq!(bench.get_root().await.unwrap(), "204 200 of the program 403");
    let stored = bench.store.get(&store("links"), &["a/b".parse().unwrap()], Consistency::Fresh).await.unwrap();
    assert_eq!(stored[0].as_ref().unwrap().value, "of the program");
}

#[tokio::test]
async fn objects_are_changed_at_the_depth_of_the_running_call() {
    let program = format!(r#"{HEAD}{STATE}while next; do state PUT objects/links/a x; reply "\"$code\""; done"#);
    let bench = Bench::start(Config::default(), &[("bootstrap", &program)], |spec| {
        spec.stores = vec!["links".to_owned()];
    })
    .await;
    for depth in [3_u32, 5] {
        let request = http::Request::get("http://shop.example/").header("x-onrush-depth", depth);
        read_body(bench.send(request, Body::empty(), LONG).await.unwrap()).await;
        assert_eq!(bench.objects.last_depth(), depth);
    }
}

#[tokio::test]
async fn an_http_server_uses_the_state_too() {
    let bench =
        Bench::start(Config { init_timeout: Some(LONG), ..Config::default() }, &[("bootstrap", COUNTER)], |spec| {
            spec.process.http = true;
            spec.stores = vec!["visits".to_owned()];
        })
        .await;
    let replies = join_all((0..3).map(|_| bench.get_root())).await;
    let mut counts: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    counts.sort_unstable();
    assert_eq!(counts, ["1", "2", "3"]);
}

#[tokio::test]
async fn a_program_without_stores_may_use_none() {
    let program = format!(r#"{HEAD}{STATE}while next; do state GET keys/links/a; reply "\"$code\""; done"#);
    assert_eq!(bench(Config::default(), &program).await.get_root().await.unwrap(), "403");
}
