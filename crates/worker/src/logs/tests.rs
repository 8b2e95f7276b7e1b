use bytesize::ByteSize;
use onrush_seams::SystemClock;

use super::*;

fn function(name: &str) -> FunctionName {
    FunctionName::new("default".parse().unwrap(), name.parse().unwrap())
}

fn ring(config: LogConfig) -> Arc<LogRing> {
    LogRing::new(config, "node-1".into(), Arc::new(SystemClock), None)
}

fn write(ring: &Arc<LogRing>, name: &str, lines: impl IntoIterator<Item = u32>) {
    let log = ring.guest_log(function(name), VersionNumber(2));
    for number in lines {
        log.line(None, LogStream::Stdout, &format!("line {number}"));
    }
}

async fn tail(ring: &Arc<LogRing>, name: &str, tail: u32) -> Vec<String> {
    let query = LogQuery::newest(function(name), tail);
    ring.stream(&query).map(|line| line.unwrap().text).collect().await
}

#[tokio::test]
async fn the_newest_lines_are_kept_and_returned_in_order() {
    let ring = ring(LogConfig { lines: 3, ..LogConfig::default() });
    write(&ring, "a", 1..=5);
    assert_eq!(tail(&ring, "a", 10).await, ["line 3", "line 4", "line 5"]);
    assert_eq!(tail(&ring, "a", 1).await, ["line 5"]);
    assert!(tail(&ring, "b", 10).await.is_empty());
    let query = LogQuery::newest(function("a"), 1);
    let line = ring.stream(&query).next().await.unwrap().unwrap();
    assert_eq!((&*line.node, line.version, line.stream), ("node-1", VersionNumber(2), LogStream::Stdout));
}

#[tokio::test]
async fn a_query_for_one_call_returns_only_its_lines() {
    let ring = ring(LogConfig::default());
    let log = ring.guest_log(function("a"), VersionNumber(2));
    let calls = [InvocationId::new(), InvocationId::new()];
    for number in 0..6 {
        log.line(Some(calls[number % 2]), LogStream::Stdout, &format!("line {number}"));
    }
    let query = LogQuery { invocation: Some(calls[1]), ..LogQuery::newest(function("a"), 2) };
    let lines: Vec<_> = ring.stream(&query).map(|line| line.unwrap().text).collect().await;
    assert_eq!(lines, ["line 3", "line 5"]);
}

#[tokio::test]
async fn bytes_functions_and_lines_are_bounded() {
    let config = LogConfig {
        function_bytes: ByteSize::b(20),
        bytes: ByteSize::b(30),
        functions: 2,
        line: 10,
        ..LogConfig::default()
    };
    let ring = ring(config);
    let log = ring.guest_log(function("a"), VersionNumber(1));
    log.line(None, LogStream::Stderr, "12345678äöü");
    assert_eq!(tail(&ring, "a", 9).await, ["12345678ä"], "cut between characters");
    log.line(None, LogStream::Stderr, "1234567890");
    log.line(None, LogStream::Stderr, "0987654321");
    assert_eq!(tail(&ring, "a", 9).await, ["1234567890", "0987654321"]);
    write(&ring, "b", 1..=1);
    assert_eq!(tail(&ring, "a", 9).await.len(), 2);
    write(&ring, "c", 1..=1);
    assert!(tail(&ring, "a", 9).await.is_empty(), "of two functions the one with the older last line is evicted");
    write(&ring, "b", 2..=3);
    assert_eq!(ring.state.lock().bytes, 24);
    write(&ring, "b", 4..=9);
    assert!(ring.state.lock().bytes <= 30);
}

#[tokio::test]
async fn a_follower_gets_every_new_line_or_a_notice_that_lines_are_missing() {
    let ring = ring(LogConfig { backlog: 2, ..LogConfig::default() });
    write(&ring, "a", 1..=2);
    let mut follower = ring.stream(&LogQuery { follow: true, ..LogQuery::newest(function("a"), 1) });
    assert_eq!(follower.next().await.unwrap().unwrap().text, "line 2");
    write(&ring, "b", 100..=100);
    write(&ring, "a", 3..=3);
    assert_eq!(follower.next().await.unwrap().unwrap().text, "line 3");
    write(&ring, "a", 4..=9);
    let notice = follower.next().await.unwrap().unwrap();
    assert_eq!(notice.stream, LogStream::Platform);
    assert!(notice.text.starts_with("4 lines are missing"), "{}", notice.text);
    assert_eq!(follower.next().await.unwrap().unwrap().text, "line 8");
    drop(follower);
    write(&ring, "a", 10..=10);
    assert!(ring.state.lock().followers.is_empty());
}

#[tokio::test]
async fn the_number_of_followed_functions_is_bounded() {
    let ring = ring(LogConfig { followed: 1, ..LogConfig::default() });
    let query = |name| LogQuery { follow: true, ..LogQuery::newest(function(name), 0) };
    let first = ring.stream(&query("a"));
    let error = ring.stream(&query("b")).next().await.unwrap().unwrap_err();
    assert_eq!(error.code, Code::Overloaded);
    drop(first);
    write(&ring, "b", 1..=1);
    let mut second = ring.stream(&query("b"));
    write(&ring, "b", 2..=2);
    assert_eq!(second.next().await.unwrap().unwrap().text, "line 2");
}

fn stored_ring(config: LogConfig, path: &std::path::Path) -> Arc<LogRing> {
    let directory = LogDirectory { path: path.join("logs"), reserve: onrush_system::DiskReserve { bytes: 0 } };
    LogRing::new(config, "node-1".into(), Arc::new(SystemClock), Some(directory))
}

fn numbered(lines: impl IntoIterator<Item = u32>) -> Vec<String> {
    lines.into_iter().map(|number| format!("line {number}")).collect()
}

#[tokio::test]
async fn lines_beyond_the_ring_and_of_an_earlier_process_come_from_the_disk_once_and_in_order() {
    let folder = tempfile::tempdir().unwrap();
    let config = || LogConfig { lines: 3, ..LogConfig::default() };
    let first = stored_ring(config(), folder.path());
    write(&first, "a", 1..=10);
    first.flush().await;

    let second = stored_ring(config(), folder.path());
    write(&second, "a", 11..=20);
    assert_eq!(tail(&second, "a", 100).await, numbered(1..=20));
    assert_eq!(tail(&second, "a", 12).await, numbered(9..=20));

    let texts = |query| second.stream(&query).map(|line| line.unwrap().text).collect::<Vec<_>>();
    assert_eq!(texts(LogQuery { grep: "0".into(), ..LogQuery::newest(function("a"), 9) }).await, numbered([10, 20]));
    assert!(texts(LogQuery { since_ms: u64::MAX, ..LogQuery::newest(function("a"), 9) }).await.is_empty());
}

#[tokio::test]
async fn any_period_is_read_from_many_files() {
    let folder = tempfile::tempdir().unwrap();
    let config = LogConfig { lines: 3, disk_bytes: bytesize::ByteSize::mib(1), ..LogConfig::default() };
    let ring = stored_ring(config, folder.path());
    let start = SystemClock.now_ms();
    for number in 0..2_000 {
        let line =
            ring.create_line(&function("a"), VersionNumber(1), None, LogStream::Stdout, &format!("line {number}"));
        ring.state.lock().push(Arc::new(LogLine { at_ms: start + number, ..line }), &ring.config);
        if number % 250 == 0 {
            ring.flush().await;
        }
    }
    assert!(std::fs::read_dir(folder.path().join("logs/default/a")).unwrap().count() > 5);

    let period = |tail| {
        let query =
            LogQuery { since_ms: start + 7, until_ms: Some(start + 1_500), ..LogQuery::newest(function("a"), tail) };
        ring.stream(&query).map(|line| line.unwrap().text).collect::<Vec<_>>()
    };
    assert_eq!(period(LogQuery::ALL).await, numbered(7..1_500));
    assert_eq!(period(1_000_000).await, numbered(7..1_500));
    assert_eq!(period(600).await, numbered(900..1_500));
}

#[tokio::test]
async fn a_flood_loses_only_its_own_lines_and_the_log_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let config = LogConfig {
        lines: 1,
        disk_bytes: ByteSize::kib(64),
        unwritten_bytes: ByteSize::kib(64),
        ..LogConfig::default()
    };
    let ring = stored_ring(config, folder.path());
    write(&ring, "quiet", 1..=3);
    for _ in 0..30 {
        write(&ring, "flood", 1..=1_000);
        ring.flush().await;
    }

    assert_eq!(tail(&ring, "quiet", 100).await, numbered(1..=3));
    assert!(tail(&ring, "flood", 2).await[0].contains("lines are missing here"));
    let files = std::fs::read_dir(folder.path().join("logs/default/flood")).unwrap();
    assert!(files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>() <= 64 << 10);
}

#[test]
fn files_expire_by_the_time_in_their_names() {
    const DAY_MS: u64 = 86_400_000;
    let folder = tempfile::tempdir().unwrap();
    let directory = LogDirectory { path: folder.path().into(), reserve: onrush_system::DiskReserve { bytes: 0 } };
    let mut files = files::LogFiles::open(directory.clone(), &LogConfig::default());
    [1, 5].into_iter().for_each(|day| files.append(&function("a"), b"{}\n", day * DAY_MS).unwrap());

    let mut files = files::LogFiles::open(directory, &LogConfig::default());
    let left_on = |day| {
        files.enforce_limits(day * DAY_MS);
        files.select_files(&LogQuery::newest(function("a"), 1)).len()
    };
    assert_eq!([8, 9, 13].map(left_on), [2, 1, 0]);
}
