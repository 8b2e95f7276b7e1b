//! `onrush up --watch` deploys what is saved, and outlasts errors.

use std::{
    fs::{self, File},
    path::Path,
    process::Stdio,
};

use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::EXE;

const MANIFEST: &str = "[function.site]\nruntime = 'process'\nsource = 'out'\nhttp = true\nbuild = 'sh build.sh'\n";

/// No rule ignores its outputs. While the file `../hold` exists, it does not end.
const BUILD: &str = r#"set -e
if grep -q mistake text; then echo "text:1: a mistake"; exit 1; fi
sleep 0.02   # modification times are coarse, and those of two builds must differ
mkdir -p out
cp server.pl out/bootstrap
cp text out/text
echo "built $(cat out/text)"
while [ -e ../hold ]; do sleep 0.02; done
"#;

/// Replies with the file `text`. Every Debian has Perl.
const SERVER: &str = r#"#!/usr/bin/perl
use IO::Socket::INET;
$| = 1;
open(my $file, "<", "$ENV{LAMBDA_TASK_ROOT}/text") or die $!;
my $text = <$file>;
die "cannot start with this text\n" if $text eq "crash";
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ENV{PORT}", Listen => 64, ReuseAddr => 1) or die $!;
while (my $client = $server->accept) {
  my $request = <$client> or next;
  while (<$client>) { last if /^\r?$/ }
  print "serving $text\n";
  print $client "HTTP/1.1 200 OK\r\ncontent-length: " . length($text) . "\r\nconnection: close\r\n\r\n$text";
  close $client;
}
"#;

/// Starts the command, with all its output in `log`.
fn start_watching(cluster: &Cluster, project: &Path, log: &Path) -> Child {
    let file = File::options().create(true).append(true).open(log).unwrap();
    let mut command = Command::new(EXE);
    command.args(["up", "--watch", "--api", &cluster.members[0].api()]).current_dir(project);
    command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file).kill_on_drop(true);
    command.spawn().unwrap()
}

async fn wait_for_output(log: &Path, expected: &str) {
    let is_printed = async || {
        let printed = fs::read_to_string(log).unwrap();
        if printed.contains(expected) { Ok(()) } else { Err(printed) }
    };
    wait::until(expected, TIMEOUT, is_printed).await;
}

/// Waits until the function replies with this text, and the command shows what the function printed.
async fn wait_until_served(cluster: &Cluster, log: &Path, expected: &str) {
    let is_served = async || match cluster.call(0, "/function/site").await {
        Ok((200, _, body)) if body == expected.as_bytes() => Ok(()),
        other => Err(format!("{other:?}\n{}", fs::read_to_string(log).unwrap())),
    };
    wait::until(expected, TIMEOUT, is_served).await;
    wait_for_output(log, &format!("stdout: serving {expected}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_files_are_served_whatever_fails_in_between() {
    let mut cluster = Cluster::start_with(EXE, 1, "process-isolation = \"none\"\n").await;
    let project = cluster.root().join("project");
    let log = cluster.root().join("watch.log");
    let hold = cluster.root().join("hold");
    let save = |name: &str, text: &str| fs::write(project.join(name), text).unwrap();
    fs::create_dir(&project).unwrap();
    for (name, text) in [("onrush.toml", MANIFEST), ("build.sh", BUILD), ("server.pl", SERVER), ("text", "first")] {
        save(name, text);
    }
    let mut watch = start_watching(&cluster, &project, &log);
    wait_until_served(&cluster, &log, "first").await;
    wait_for_output(&log, "taken for its output: out/bootstrap, out/text").await;

    // A save during a build.
    fs::write(&hold, "").unwrap();
    save("text", "second");
    wait_for_output(&log, "built second").await;
    save("text", "third");
    fs::remove_file(&hold).unwrap();
    wait_until_served(&cluster, &log, "third").await;

    // Errors of the build, the program and the manifest.
    save("text", "mistake");
    wait_for_output(&log, "text:1: a mistake").await;
    save("text", "crash");
    wait_for_output(&log, "cannot start with this text").await;
    save("onrush.toml", &format!("{MANIFEST}colour = 1\n"));
    wait_for_output(&log, "colour").await;
    save("text", "fourth");
    save("onrush.toml", MANIFEST);
    wait_until_served(&cluster, &log, "fourth").await;

    // A save while no node runs.
    cluster.members[0].kill().await;
    save("text", "fifth");
    wait_for_output(&log, "no node answers").await;
    cluster.restart(0).await;
    wait_until_served(&cluster, &log, "fifth").await;

    kill_process(Pid::from_raw(watch.id().unwrap().cast_signed()).unwrap(), Signal::INT).unwrap();
    assert!(tokio::time::timeout(TIMEOUT, watch.wait()).await.unwrap().unwrap().success());
}
