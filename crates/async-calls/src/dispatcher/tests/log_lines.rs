//! What the log says about calls that fail.

use std::io;

use tracing::subscriber::DefaultGuard;

use super::*;

#[derive(Clone, Default)]
struct CapturedLog(Arc<Mutex<Vec<u8>>>);

impl io::Write for CapturedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl CapturedLog {
    /// Captures the lines of this thread at the default level.
    fn start() -> (Self, DefaultGuard) {
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
        (log, tracing::subscriber::set_default(subscriber))
    }

    fn lines_with(&self, words: &str) -> Vec<String> {
        String::from_utf8_lossy(&self.0.lock()).lines().filter(|line| line.contains(words)).map(str::to_owned).collect()
    }
}

/// Loses every call, and logs a line without its id.
struct Losing;

#[async_trait]
impl Invoke for Losing {
    async fn invoke(&self, _: Invocation) -> Result<Reply, InvokeError> {
        tracing::info!("inside of an attempt");
        Err(InvokeError::interrupted(Code::OutcomeUnknown, "connection reset"))
    }
}

#[tokio::test(start_paused = true)]
async fn lost_attempts_and_dead_letters_are_logged_with_their_id_up_to_a_limit() {
    let (log, _guard) = CapturedLog::start();
    let bench = Bench::start(Arc::new(Losing)).await;
    let id = bench.accept("a", CallOptions::default()).await;
    bench.end_of(id).await;
    let lines = log.lines_with(&id.to_string());
    let count = |words| lines.iter().filter(|line| line.contains(words)).count();
    assert_eq!(["inside of an attempt", "got no reply", "dead letter"].map(count), [3, 3, 1], "{lines:#?}");

    sleep(Duration::from_secs(10)).await;
    bench.deploy(AsyncPolicy { retries: Some(0), ..AsyncPolicy::default() }).await;
    for _ in 0..250 {
        bench.accept("a", CallOptions::default()).await;
    }
    sleep(Duration::from_secs(20)).await;
    assert_eq!(log.lines_with("became a dead letter").len(), 1 + 200);
    assert!(log.lines_with("more dead letters")[0].contains("suppressed=50"));
}
