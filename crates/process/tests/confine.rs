//! Hostile programs in sandboxes with the layers that this host supports. Without namespaces only refusals are tested.
#![allow(missing_docs, clippy::unwrap_used, reason = "tests; clippy exempts only the bodies of test functions")]

#[path = "confine/bench.rs"]
mod bench;
#[path = "confine/calls.rs"]
mod calls;
#[path = "confine/egress.rs"]
mod egress;
#[path = "confine/function.rs"]
mod function;
#[path = "confine/refusal.rs"]
mod refusal;

use std::{net::TcpListener, os::unix::fs::PermissionsExt};

use futures::future::join_all;
use onrush_types::IsolationLayer;
use tokio::io::AsyncReadExt;

use self::bench::{Bench, ProgramOutput};

#[tokio::test]
async fn a_program_sees_its_package_and_the_system_but_not_the_node() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    assert_eq!(bench.output_of("pwd; cat file").await, "/var/task\nof the package");
    let secret = bench.folder.path().join("secret");
    let ProgramOutput { text, code } = bench.run(&format!("cat {}", secret.display())).await;
    assert!(code == Some(1) && text.contains("No such file"), "{text}");
    // The shell, and one or two processes of bubblewrap.
    let processes = bench.output_of("echo /proc/[0-9]*").await;
    assert!((2..=3).contains(&processes.split_whitespace().count()), "{processes}");
    let this = std::process::id();
    let text = bench.output_of(&format!("kill -9 {this}; kill -9 -1 || true")).await;
    assert!(text.contains("No such process"), "{text}");
    // No names of the host's users, and not the host's name.
    assert_eq!(bench.output_of("id -un; grep -c . /etc/passwd; hostname").await, "function\n2\nfunction\n");
}

#[tokio::test]
async fn a_program_can_write_only_to_a_small_tmp() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    for path in [
        "/var/task/file",
        "/var/task/new",
        "/new",
        "/usr/new",
        "/etc/new",
        "/dev/new",
        "/run/onrush",
        "/proc/sys/kernel/domainname",
    ] {
        let ProgramOutput { text, code } = bench.run(&format!("echo x > {path}")).await;
        assert!(code == Some(1) && !text.is_empty(), "{path}: {text}");
    }
    let text = bench.output_of("echo x > /tmp/a && cat /tmp/a; head -c 100M /dev/zero > /tmp/b; du -m /tmp/b").await;
    assert!(text.starts_with("x\n") && text.contains("No space left"), "{text}");
    let size = text.lines().last().unwrap().split('\t').next().unwrap();
    assert!(size.parse::<u32>().unwrap() <= 8, "{text}");
    assert_eq!(bench.output_of("ls -A /tmp").await, "", "the next process has a new one");
}

#[tokio::test]
async fn a_program_has_no_network() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    // Stands for the node's API.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let ProgramOutput { text, code } = bench.run(&format!("exec 3<>/dev/tcp/127.0.0.1/{port}")).await;
    assert!(code != Some(0) && text.contains("refused"), "{text}");
    let ProgramOutput { text, code } = bench.run("exec 3<>/dev/tcp/192.0.2.1/80").await;
    assert!(code != Some(0) && text.contains("unreachable"), "{text}");
    if bench.has(IsolationLayer::Seccomp) {
        // A vsock reaches the host of a virtual machine from every network namespace.
        let errno = bench.output_of("perl -e 'socket(S, 40, 1, 0) or print int($!)'").await;
        assert_eq!(errno, libc::ENOSYS.to_string());
    }
}

#[tokio::test]
async fn a_program_cannot_gain_privileges() {
    // A setuid program. If the test runs as root, it would make the program root.
    let folder = tempfile::tempdir().unwrap();
    let setuid_id = folder.path().join("id");
    std::fs::copy("/usr/bin/id", &setuid_id).unwrap();
    std::fs::set_permissions(&setuid_id, std::fs::Permissions::from_mode(0o4755)).unwrap();
    std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    let Some(bench) = Bench::new(|config| config.readable.push(folder.path().into())).await else { return };
    let ids = bench.output_of(&format!("id; {}", setuid_id.display())).await;
    let (before, after) = ids.trim_end().split_once('\n').unwrap();
    assert!(before == after && !before.contains("root"), "{ids}");
    let status = bench.output_of("cat /proc/self/status").await;
    let capabilities = status.lines().filter(|line| line.starts_with("Cap") && !line.ends_with("\t0000000000000000"));
    assert_eq!(capabilities.collect::<Vec<_>>(), Vec::<&str>::new());
    assert!(status.contains("NoNewPrivs:\t1"), "{status}");
}

/// The error number of a system call, or 0. Perl can make any system call.
async fn errno_of(bench: &Bench, call: libc::c_long, arguments: &str) -> i32 {
    let errno = bench.output_of(&format!("perl -e 'syscall({call}, {arguments}) < 0 and print int($!)'")).await;
    errno.parse().unwrap_or(0)
}

#[tokio::test]
async fn dangerous_system_calls_are_denied() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let calls = [
        (libc::SYS_mount, "0, 0, 0, 0, 0"),
        (libc::SYS_unshare, "0x10000000"),
        (libc::SYS_clone, "0x10000011, 0, 0, 0, 0"),
        (libc::SYS_ptrace, "16, getppid(), 0, 0"),
        (libc::SYS_bpf, "0, 0, 0"),
        (libc::SYS_io_uring_setup, "1, 0"),
        (libc::SYS_keyctl, "0, -4, 1"),
    ];
    for (call, arguments) in calls {
        let errno = errno_of(&bench, call, arguments).await;
        if bench.has(IsolationLayer::Seccomp) {
            assert_eq!(errno, libc::ENOSYS, "system call {call}");
        } else {
            assert_ne!(errno, 0, "system call {call}");
        }
    }
    if bench.has(IsolationLayer::Landlock) {
        // The mounts alone would allow this.
        let ProgramOutput { text, code } = bench.run("echo x > /proc/self/comm").await;
        assert!(code == Some(1) && text.contains("Permission denied"), "{text}");
    }
}

#[tokio::test]
async fn processes_memory_and_open_files_are_limited() {
    let Some(bench) = Bench::new(|config| config.open_files = 512).await else { return };
    // Without control groups, resource limits enforce the same bounds. This records that only those are tested.
    bench.has(IsolationLayer::Cgroups);
    let fork_bomb = r#"perl -e 'for (1..200) { my $pid = fork; defined $pid or do { print $_ - 1; exit }; $pid or do { sleep 100; exit } }'"#;
    let count: u32 = bench.output_of(fork_bomb).await.parse().unwrap();
    assert!((1..=40).contains(&count), "{count} processes");
    // Without control groups, the runtime watches smaller amounts (`tests/processes/projects.rs`).
    let ProgramOutput { text, code } = bench.run(r#"perl -e '$n = 3e9; $x = "a" x $n; print length $x'"#).await;
    assert!(code != Some(0) && !text.contains("3000000000"), "{text}");
    assert_eq!(bench.output_of("ulimit -n; ulimit -Hn; ulimit -c").await, "512\n512\n0\n");
}

#[tokio::test]
async fn the_exit_code_of_a_program_is_returned() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    // The background process ends with the program; otherwise its open output would block this test.
    assert_eq!(bench.run("sleep 1000 & exit 7").await.code, Some(7));
    assert_eq!(bench.run("kill -9 $$").await.code, Some(128 + 9));
    for is_server in [false, true] {
        let why = bench.start("/var/task/file", &[], is_server).await.err().unwrap();
        assert!(why.contains("Permission denied") && why.contains("#!"), "{why}");
    }
}

#[tokio::test]
async fn the_node_can_connect_to_a_server_and_terminate_it() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    let script = r#"use IO::Socket::INET; $SIG{TERM} = sub { exit 3 };
        my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => 8080, Listen => 9) or die;
        while (1) { my $client = $server->accept or next; print $client "served"; close $client }"#;
    let mut server = bench.start("/usr/bin/perl", &["-e", script], true).await.unwrap();
    for _ in 0..3 {
        let mut connection = loop {
            // Fails until the server listens.
            match server.handle.connect(8080).await {
                Ok(connection) => break connection,
                Err(_) => tokio::task::yield_now().await,
            }
        };
        let mut text = String::new();
        connection.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "served");
    }
    assert!(server.handle.connect(8081).await.is_err());
    server.handle.terminate().await;
    assert_eq!(server.child.wait().await.unwrap().code(), Some(3));
    // For a program that is not a server, a connection must not reach a port of the node instead.
    let mut other = bench.start("/bin/sleep", &["1000"], false).await.unwrap();
    assert!(other.handle.connect(8080).await.is_err());
    other.handle.terminate().await;
    assert_eq!(other.child.wait().await.unwrap().code(), Some(128 + 15));
}

#[tokio::test]
async fn a_busy_port_does_not_block_connections_to_others() {
    let Some(bench) = Bench::new(|_| {}).await else { return };
    // Accepts connections on the busy port only after one on the other port. Its backlog has room for two.
    let script = r#"use IO::Socket::INET;
        sub listen_on { IO::Socket::INET->new(LocalAddr => "127.0.0.1", LocalPort => $_[0], Listen => 1) or die }
        my ($other, $busy) = (listen_on(8081), listen_on(8080));
        $other->accept;
        my @clients; while (1) { push @clients, scalar $busy->accept }"#;
    let server = bench.start("/usr/bin/perl", &["-e", script], true).await.unwrap();
    while server.handle.connect(8080).await.is_err() {
        tokio::task::yield_now().await;
    }
    let busy = join_all((0..4).map(|_| server.handle.connect(8080)));
    let (busy, other) = tokio::join!(busy, server.handle.connect(8081));
    assert!(other.is_ok() && busy.iter().all(Result::is_ok), "{other:?} {busy:?}");
}
