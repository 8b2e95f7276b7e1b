//! An engine has one thread for all its calls, and answers the node's requests itself. While it does not, it gets no
//! new calls. It is replaced only if one of its calls has also missed its deadline.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use http::{HeaderMap, Request};
use onrush_invoke::{Body, Deadline};
use tokio::time::{sleep, timeout};

use crate::instance::ProcessInstance;

/// How long an engine with calls may send nothing before it is probed.
const PROBE_DELAY: Duration = Duration::from_millis(250);

/// How long it may take to answer the probe before it counts as blocked.
const PROBE_TIMEOUT: Duration = Duration::from_millis(750);

/// How long it may send nothing after a missed deadline before it is replaced.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The backoff after a request to the engine has failed.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl ProcessInstance {
    /// Repeats a request without a body until the engine has answered it, or has ended. Returns the answer's headers.
    pub(crate) async fn ask_engine(&self, headers: HeaderMap) -> Option<HeaderMap> {
        let answered = async {
            loop {
                let mut request = Request::new(Body::empty());
                *request.headers_mut() = headers.clone();
                if let Ok(response) = self.send_request(request).await {
                    self.liveness.record_output();
                    return response.into_parts().0.headers;
                }
                sleep(RETRY_BACKOFF).await;
            }
        };
        tokio::select! {
            headers = answered => Some(headers),
            _reason = self.session.wait_until_ended() => None,
        }
    }

    /// Probes an engine that has calls, if it stays silent. Does nothing for other programs.
    pub(crate) fn watch_engine(self: &Arc<Self>) {
        if self.template.files.script.is_none() || self.liveness.is_watched.swap(true, Relaxed) {
            return;
        }
        self.liveness.is_silent.store(true, Relaxed);
        let instance = Arc::downgrade(self);
        tokio::spawn(async move {
            sleep(PROBE_DELAY).await;
            let Some(instance) = instance.upgrade() else { return };
            if instance.is_suspect() && !instance.session.running.is_empty() {
                instance.probe_engine().await;
            }
            instance.liveness.is_watched.store(false, Relaxed);
        });
    }

    async fn probe_engine(&self) {
        let mut probe = pin!(self.ask_engine(HeaderMap::new()));
        // An engine that answers calls meanwhile is only busy.
        while timeout(PROBE_TIMEOUT, &mut probe).await.is_err() {
            if self.liveness.is_silent.swap(true, Relaxed) {
                self.liveness.set_blocked();
            }
        }
    }

    /// Waits for `answer`, and replaces the engine if it stays silent after the deadline.
    pub(crate) async fn replace_if_blocked(&self, answer: impl Future, deadline: Deadline) {
        let mut answer = pin!(answer);
        if deadline.bound(&mut answer).await.is_ok() {
            return;
        }
        loop {
            self.liveness.set_blocked();
            if timeout(STOP_TIMEOUT, &mut answer).await.is_ok() {
                return;
            }
            if self.liveness.is_blocked() {
                return self.retire("the script kept computing after a missed deadline");
            }
        }
    }
}
