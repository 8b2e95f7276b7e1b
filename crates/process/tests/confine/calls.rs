//! Calls of programs in sandboxes. They work as without isolation.

use std::time::Duration;

use onrush_runtime::Runtime;
use onrush_types::Code;

use super::{
    bench::Bench,
    function::{LONG, SandboxedFunction},
};

/// Replies to each call with its task root and the number of the call.
const PROGRAM: &str = r#"#!/bin/bash
api=$AWS_LAMBDA_RUNTIME_API
ask() {
  exec 3<>"/dev/tcp/${api%:*}/${api#*:}" || exit 9
  printf '%s /2018-06-01/runtime/invocation/%s HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: %d\r\n\r\n%s' "$1" "$2" "${#3}" "$3" >&3
  while IFS= read -r line <&3; do
    line=${line%$'\r'}
    [[ ${line,,} == lambda-runtime-aws-request-id:* ]] && id=${line#*: }
  done
  exec 3>&-
}
while ask GET next ''; do ask POST "$id/response" "\"$LAMBDA_TASK_ROOT $((++count))\""; done
"#;

/// An HTTP server that stops the init process, which opens connections to it for the node.
const INIT_STOPPER: &str = r#"#!/usr/bin/perl
use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => $ENV{PORT}, Listen => 9) or die;
$/ = "\r\n\r\n";
while (1) {
  my $client = $server->accept or next;
  <$client> or next;
  kill STOP => getppid();
  print $client "HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
}
"#;

/// An HTTP server on a fixed port, which replies with what it could do before.
const WRITER: &str = r#"#!/bin/bash
{
  echo '# changed' >> bootstrap && mkdir data && echo written > data/shop.db && cat data/shop.db
  head -c 100M /dev/zero > large 2> /dev/null; du -m large | cut -f 1; rm large
  for path in /new /usr/new /dev/new /run/scratch/new; do touch $path 2> /dev/null && echo "$path is writable"; done
  ls -A /run/scratch 2> /dev/null
  cat /proc/[0-9]*/status 2> /dev/null | grep -E '^Cap(Prm|Eff|Amb)' | cut -f 2 | sort -u
  echo "${AWS_LAMBDA_FUNCTION_NAME-no Lambda}"
} > /tmp/report 2>&1
exec perl -MIO::Socket::INET -e '
  my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => 3000, Listen => 9) or die;
  $/ = "\r\n\r\n";
  while (my $client = $server->accept) { <$client> and print $client "HTTP/1.0 200 OK$/", `cat /tmp/report` }'
"#;

#[tokio::test]
async fn a_server_has_its_own_port_and_a_small_writable_package_but_no_further_rights() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let function = SandboxedFunction::start(&bench, WRITER, |spec| {
        spec.process.http = true;
        spec.process.container = true;
    })
    .await;
    function.prepared.start_one().await.unwrap();
    assert_eq!(function.text().await, "written\n8\n0000000000000000\nno Lambda\n");

    let log = function.log.lines().join("\n");
    assert!(log.contains("calls go to port 3000"), "{log}");
    let folders = std::fs::read_dir(bench.folder.path().join("unpacked")).unwrap().flatten();
    let unpacked = folders.filter_map(|folder| std::fs::read_to_string(folder.path().join("bootstrap")).ok());
    assert_eq!(unpacked.collect::<Vec<_>>(), [WRITER], "the node's copy is unchanged");
}

/// An HTTP server that replies with the paths that it could write.
const PROBER: &str = r#"#!/bin/bash
for path in bootstrap new .cache/a var/cache/a var/a var/app.log /tmp/a; do
  echo '#' >> $path && echo $path
done > /tmp/report
exec perl -MIO::Socket::INET -e '
  my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => $ENV{PORT}, Listen => 9) or die;
  $/ = "\r\n\r\n";
  while (my $client = $server->accept) { <$client> and print $client "HTTP/1.0 200 OK$/", `xargs < /tmp/report` }'
"#;

#[tokio::test]
async fn only_the_paths_in_scratch_are_writable_and_the_log_names_that_key() {
    for (scratch, expected) in [
        (&[][..], "/tmp/a\n"),
        (&[".cache", "var/cache", "var/app.log"], ".cache/a var/cache/a var/app.log /tmp/a\n"),
        (&["bootstrap"], "bootstrap /tmp/a\n"),
        (&["."], "bootstrap new /tmp/a\n"),
    ] {
        let Some(bench) = Bench::new(|_| {}).await else { return };
        let function = SandboxedFunction::start(&bench, PROBER, |spec| {
            spec.process.http = true;
            spec.process.scratch = Some(scratch.iter().map(ToString::to_string).collect());
        })
        .await;
        assert_eq!(function.text().await, expected);
        let hints = function.log.lines().iter().filter(|line| line.contains("scratch = [")).count();
        assert_eq!(hints, usize::from(scratch != ["."]), "{scratch:?}");
    }
}

#[tokio::test]
async fn a_database_that_the_start_writes_is_refused_also_without_a_trial() {
    let program = PROGRAM.replacen("api=", "touch /tmp/a.db /dev/shm/b.db /tmp/kept.db\napi=", 1);
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let scratch = Some(vec!["/tmp/kept.db".to_owned()]);
    let function = SandboxedFunction::start(&bench, &program, |spec| spec.process.scratch = scratch).await;
    let error = function.call(LONG).await.unwrap_err().to_string();
    assert!(error.contains(r#"scratch = ["/tmp/kept.db", "/dev/shm/b.db", "/tmp/a.db"]"#), "{error}");
}

#[tokio::test]
async fn a_sandboxed_program_serves_several_calls() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let function = SandboxedFunction::start(&bench, PROGRAM, |_| {}).await;
    for count in 1..=3 {
        assert_eq!(function.text().await, format!("/var/task {count}"));
    }
}

#[tokio::test]
async fn a_sandboxed_server_reaches_its_stores() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let function = SandboxedFunction::start(&bench, include_str!("../programs/counter.pl"), |spec| {
        spec.process.http = true;
        spec.stores = vec!["visits".to_owned()];
    })
    .await;
    assert_eq!([function.text().await, function.text().await], ["1", "2"]);
}

#[tokio::test]
async fn a_program_that_stops_its_init_process_does_not_block_the_shutdown() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let function = SandboxedFunction::start(&bench, INIT_STOPPER, |spec| spec.process.http = true).await;
    assert_eq!(function.call(LONG).await.unwrap().status(), 204);
    // Waits for a connection that the init process does not open, and goes on waiting after its deadline.
    let late = function.call(Duration::from_millis(200)).await.unwrap_err();
    assert_eq!(late.code, Code::DeadlineExceeded);
    assert!(tokio::time::timeout(LONG, function.runtime.shut_down()).await.is_ok());
}
