//! Valid and invalid requests of programs to the Runtime API.

use std::time::Duration;

use futures::future::join_all;
use onrush_invoke::{Body, Reached};
use onrush_process::Config;
use onrush_runtime::PrepareError;
use onrush_types::{Code, LAMBDA_FUNCTION_NAME, Origin};
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

use super::bench::{Bench, HEAD, LONG, bench, is_running, read_body, wait_until};

#[tokio::test]
async fn a_program_stays_warm_and_its_output_is_logged() {
    let script = r#"count=0; while next; do count=$((count + 1)); echo "call $count of $AWS_LAMBDA_FUNCTION_NAME"
        reply "\"$$ $count $GREETING $S3_KEY ${HOME:-nothing of the node}\""; done"#;
    let bench = bench(Config::default(), &format!("{HEAD}{script}")).await;
    let first = bench.get_root().await.unwrap();
    let second = bench.get_root().await.unwrap();
    let pid = first.split(' ').next().unwrap();
    assert_eq!(first, format!("{pid} 1 hi hunter2 nothing of the node"));
    assert_eq!(second, format!("{pid} 2 hi hunter2 nothing of the node"));
    let [first_call, second_call] = ["call 1 of shop", "call 2 of shop"].map(|line| bench.log.call_of(line).unwrap());
    assert_ne!(first_call, second_call, "each line belongs to its call");
    let pid = pid.to_owned();
    drop(bench);
    wait_until("the process to end with its version", || !is_running(&pid)).await;
}

#[tokio::test]
async fn a_prewarmed_process_gets_the_first_call_and_a_failed_start_is_explained() {
    let script = r#"echo started; while next; do reply "\"$$\""; done"#;
    let running = bench(Config::default(), &format!("{HEAD}{script}")).await;
    assert!(!running.log.contains("started"));
    running.prepared.start_one().await.unwrap();
    running.get_root().await.unwrap();
    assert_eq!(running.log.lines().iter().filter(|line| *line == "started").count(), 1);

    let broken = bench(Config::default(), "#!/bin/bash\nexit 3").await;
    let error = broken.prepared.start_one().await.unwrap_err();
    assert!(matches!(&error, PrepareError::Unfit(why) if why.contains("exit status: 3")), "{error:?}");
}

#[tokio::test]
async fn a_failed_start_is_reported_after_its_last_output() {
    // A process outside of the group writes only when the node has seen the program's exit.
    let script = r#"#!/bin/bash
        read -r < <(setsid bash -c 'echo; while kill -0 $0 2>&-; do :; done; echo "last words" >&2' $$); exit 3"#;
    let bench = bench(Config { stop_grace: LONG, ..Config::default() }, script).await;
    bench.prepared.start_one().await.unwrap_err();
    let lines = bench.log.lines();
    assert_eq!(lines.first().map(String::as_str), Some("last words"), "{lines:?}");
}

#[tokio::test]
async fn concurrent_calls_have_a_process_each_up_to_the_limit() {
    let config = Config { instances: 3, ..Config::default() };
    // Each call waits until three processes are running.
    let script = r#"while next; do : > "in-$$"; while set -- in-*; (($# < 3)); do read -r -t 0.01 <> <(:); done
        reply "\"$$\""; done"#;
    let bench = bench(config, &format!("{HEAD}{script}")).await;
    let replies = join_all((0..4).map(|_| bench.get_root())).await;
    let mut pids: Vec<_> = replies.iter().filter_map(|reply| reply.as_ref().ok()).collect();
    pids.sort_unstable();
    pids.dedup();
    assert_eq!(pids.len(), 3);
    let refused = replies.iter().find_map(|reply| reply.as_ref().err()).unwrap();
    assert_eq!((refused.code, refused.reached), (Code::Overloaded, Reached::NotSent));
}

#[tokio::test]
async fn each_failure_of_a_program_is_explained_and_the_next_call_succeeds() {
    let script = r#"while next; do case $body in
          */error*) ask POST "invocation/$id/error" '{"errorType":"Oops","errorMessage":"no such thing"}' ;;
          */exit*) exit 3 ;;
          */hang*) read -r <> <(:) ;;
          */wrong*) ask POST invocation/another/response '"x"'; reply "\"$status\"" ;;
          */twice*) reply '"once"'; ask POST "invocation/$id/response" '"x"'; echo "twice: $status" ;;
          */half*) exec 3<>"/dev/tcp/${api%:*}/${api#*:}"
            printf 'POST /2018-06-01/runtime/invocation/%s/response HTTP/1.1\r\nhost: x\r\ncontent-length: 99\r\n\r\n"h' "$id" >&3
            exec 3>&- ;;
          */large*) reply "\"$(printf '%02000d' 0)\"" ;;
          *) reply '"well"' ;;
        esac; done"#;
    let bench = bench(Config { payload_bytes: 1_500, ..Config::default() }, &format!("{HEAD}{script}")).await;
    let second = Duration::from_secs(1);
    for (path, words) in [
        ("/error", "Oops: no such thing"),
        ("/exit", "exit status: 3"),
        ("/hang", "longer than its time"),
        ("/large", "larger than 1600 bytes"),
        ("/half", "did not complete its reply"),
    ] {
        let timeout = if path == "/hang" { 3 * second } else { 20 * second };
        let error = bench.get(path, timeout).await.unwrap_err();
        assert!(error.message().contains(words), "{path}: {error}");
        assert_eq!(error.reached, Reached::MaybeRan, "{path}");
        assert_eq!(bench.get_root().await.unwrap(), "well", "after {path}");
    }
    assert!(bench.log.contains("the function took longer than its timeout; its process is ended"));
    assert_eq!(bench.get("/wrong", 20 * second).await.unwrap(), "400");
    assert_eq!(bench.get("/twice", 20 * second).await.unwrap(), "once");
    wait_until("the second reply to be refused", || bench.log.contains("twice: 400")).await;
}

#[tokio::test]
async fn a_function_has_its_own_region_and_its_name_of_the_lambda_api() {
    let variables = "$AWS_REGION $AWS_DEFAULT_REGION $AWS_LAMBDA_FUNCTION_NAME $AWS_LAMBDA_FUNCTION_VERSION";
    let program = format!("{HEAD} while next; do reply \"\\\"{variables}\\\"\"; done");
    for (region_variable, lambda_name, expected) in [
        (None, None, "us-east-1 us-east-1 shop 3"),
        (Some("AWS_REGION"), None, "eu-west-1 eu-west-1 shop 3"),
        (Some("AWS_DEFAULT_REGION"), Some("My_Function"), "eu-west-1 eu-west-1 My_Function $LATEST"),
    ] {
        let bench = Bench::start(Config::default(), &[("bootstrap", &program)], |spec| {
            spec.environment.extend(region_variable.map(|name: &str| (name.to_owned(), "eu-west-1".to_owned())));
            let name = lambda_name.map(|name: &str| (LAMBDA_FUNCTION_NAME.to_owned(), name.to_owned()));
            spec.annotations.extend(name);
        })
        .await;
        assert_eq!(bench.get_root().await.unwrap(), expected);
    }
}

#[tokio::test]
async fn programs_may_use_huge_pages_although_the_node_does_not() {
    if !std::fs::read_to_string("/proc/self/status").unwrap().contains("THP_enabled:\t1") {
        onrush_tests::skip::unsupported("this kernel has no transparent huge pages");
        return;
    }
    disable_transparent_huge_pages(true).unwrap();
    let script = r#"while next; do reply "\"$(grep -c THP_enabled:.1 /proc/self/status)\""; done"#;
    let bench = bench(Config::default(), &format!("{HEAD}{script}")).await;
    assert_eq!(bench.get_root().await.unwrap(), "1");
    assert!(transparent_huge_pages_are_disabled().unwrap(), "the node still runs without them");
}

#[tokio::test]
async fn after_a_failed_start_calls_are_refused_for_a_while() {
    // Only the program that never asks for a call may reach the limit, however busy the machine is.
    let short = Duration::from_millis(300);
    let long = Duration::from_secs(20);
    for (script, words) in [
        (
            "#!/bin/bash\nexit 7".to_owned(),
            "exit status: 7 before it asked for a call; an HTTP server is deployed with `--http`",
        ),
        ("#!/bin/bash\nread -r <> <(:)".to_owned(), "within 300ms; an HTTP server is deployed with `--http`"),
        ("#!/bin/bash\nread -r <> <(:)".to_owned(), "raise `start-timeout`"),
        (format!("{HEAD} ask POST init/error '{{\"errorMessage\":\"no key\"}}'; exit 1"), "no key"),
        ("#!/no/such/program".to_owned(), "cannot be started"),
    ] {
        let init_timeout = Some(if script.contains("read -r <>") { short } else { long });
        let config = Config { init_timeout, start_backoff: Duration::from_secs(60), ..Config::default() };
        let bench = bench(config, &script).await;
        for is_refused_at_once in [false, true] {
            let error = bench.get_root().await.unwrap_err();
            assert!(error.message().contains(words), "{words}: {error}");
            assert_eq!((error.origin, error.reached), (Origin::Function, Reached::NotSent));
            assert_eq!(error.retry_after.is_some(), is_refused_at_once, "{words}");
        }
    }
}

#[tokio::test]
async fn idle_processes_end_with_all_processes_that_they_have_started() {
    let config = Config {
        idle_timeout: Duration::from_millis(50),
        freeze: false,
        housekeeping: Duration::from_millis(10),
        ..Config::default()
    };
    let bench = bench(config, &format!("{HEAD} sleep 1000 & while next; do reply \"\\\"$$ $!\\\"\"; done")).await;
    let pids = bench.get_root().await.unwrap();
    wait_until("both processes to end", || pids.split(' ').all(|pid| !is_running(pid))).await;
    assert_ne!(bench.get_root().await.unwrap(), pids, "the next call gets a new process");
}

#[tokio::test]
async fn output_may_be_binary_or_without_line_breaks() {
    // Bytes that are not UTF-8, a line over the limit, and a line without an end.
    let script = r#"while next; do printf '\377\376\n%0500d\nafter\nno end' 0; reply '"well"'; done"#;
    let bench = bench(Config { line: 100, ..Config::default() }, &format!("{HEAD}{script}")).await;
    for _ in 0..3 {
        assert_eq!(bench.get_root().await.unwrap(), "well");
    }
    wait_until("the third call's lines", || bench.log.lines().iter().filter(|line| *line == "after").count() == 3)
        .await;
    assert!(bench.log.lines().iter().all(|line| line.len() <= 300), "lines are cut");
}

#[tokio::test]
async fn a_hundred_megabytes_of_output_do_not_stop_a_program() {
    let script = r#"while next; do [[ $body == */loud* ]] && {
        head -c 50000000 /dev/zero | tr '\0' x; echo; yes "$(printf '%0100d' 0)" | head -c 50000000 >&2; }
        reply '"well"'; done"#;
    let bench = bench(Config::default(), &format!("{HEAD}{script}")).await;
    assert_eq!(bench.get("/loud", LONG).await.unwrap(), "well");
    assert_eq!(bench.get_root().await.unwrap(), "well");
    assert!(bench.log.lines().iter().all(|line| line.len() <= Config::default().line));
}

#[tokio::test]
async fn a_payload_over_six_mebibytes_is_refused() {
    let bench = bench(Config::default(), &format!("{HEAD} while next; do reply '\"well\"'; done")).await;
    let body = |bytes| Body::whole(vec![b'x'; bytes]);
    let post = || http::Request::post("http://shop.example/").header("content-type", "text/plain");
    let error = bench.send(post(), body((6 << 20) + 1), LONG).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::TooLarge, Reached::NotSent));
    assert_eq!(read_body(bench.send(post(), body(1 << 20), LONG).await.unwrap()).await, "well");
}

/// `begin MODE HEADERS` sends the head and the first chunk of a streamed reply. The program sends the rest.
const STREAM: &str = r#"begin() {
  exec 3<>"/dev/tcp/${api%:*}/${api#*:}"
  local text
  text=$(printf 'POST /2018-06-01/runtime/invocation/%s/response HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n'"\
"'lambda-runtime-function-response-mode: %s\r\ncontent-type: text/plain\r\n%s\r\n5\r\nfirst\r\n' "$id" "$1" "$2")
  # In a single write, unlike printf: the server may close the connection after a head that it refuses.
  cat <<<"$text" >&3
}
"#;

#[tokio::test]
async fn a_streamed_reply_ends_completely_or_with_an_error() {
    let script = r#"while next; do case $body in
          */well*) begin streaming; printf '4\r\nlast\r\n0\r\n\r\n' >&3; read -r _ status _ <&3; echo "well: $status" ;;
          */failed*) begin streaming $'trailer: Lambda-Runtime-Function-Error-Type\r\n'
            printf '0\r\nLambda-Runtime-Function-Error-Type: Oops\r\nLambda-Runtime-Function-Error-Body: %s\r\n\r\n' \
              "$(printf '{"errorMessage":"no more"}' | base64 -w0)" >&3; read -r _ status _ <&3 ;;
          */half*) begin streaming ;;
          */mode*) begin buffered; read -r _ status _ <&3; exec 3>&-; reply "\"$status\"" ;;
          */hang*) begin streaming; read -r <> <(:) ;;
          *) reply "\"$$\"" ;;
        esac; exec 3>&-; done"#;
    let bench = bench(Config::default(), &format!("{HEAD}{STREAM}{script}")).await;
    let get = async |path: &str, timeout| {
        let request = http::Request::get(format!("http://shop.example{path}"));
        let reply = bench.send(request, Body::empty(), timeout).await.unwrap();
        assert_eq!(reply.status(), 200);
        reply.into_body().collect(1 << 20).await
    };
    assert_eq!(get("/well", LONG).await.unwrap(), "firstlast");
    wait_until("its acknowledgement", || bench.log.contains("well: 202")).await;
    assert!(get("/failed", LONG).await.unwrap_err().message.contains("Oops: no more"));
    assert!(get("/half", LONG).await.unwrap_err().message.contains("did not complete its reply"));
    assert_eq!(get("/mode", LONG).await.unwrap(), "400");
    let before = bench.get_root().await.unwrap();
    assert!(get("/hang", Duration::from_secs(2)).await.is_err());
    assert_ne!(bench.get_root().await.unwrap(), before, "a process that stalls in its reply is ended");
}

#[tokio::test]
async fn a_stopping_node_lets_programs_clean_up_and_kills_those_that_do_not_end() {
    for (trap, words) in [("echo cleaned up; exit", "cleaned up"), ("echo ignored", "ignored")] {
        let config = Config { stop_grace: Duration::from_millis(500), ..Config::default() };
        let script = format!("{HEAD} trap '{trap}' TERM; while next; do reply \"\\\"$$\\\"\"; done");
        let bench = bench(config, &script).await;
        let pid = bench.get_root().await.unwrap();
        onrush_runtime::Runtime::shut_down(&*bench.runtime).await;
        wait_until("the process to end", || !is_running(&pid)).await;
        wait_until(words, || bench.log.contains(words)).await;
        assert_eq!(bench.get_root().await.unwrap_err().code, Code::Unavailable, "no process is started again");
    }
}
