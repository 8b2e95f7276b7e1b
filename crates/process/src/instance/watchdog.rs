//! Replaces a server that has missed a deadline, and then answers no request or probe for a further timeout.

mod engine; // the shorter times for the engine of a script

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use onrush_invoke::Deadline;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep_until, timeout_at},
};

use super::ProcessInstance;
use crate::{http_probe::probe_http, metrics};

/// Whether a server has sent anything since its watchdog started.
#[derive(Default)]
pub(crate) struct Liveness {
    is_watched: AtomicBool,
    is_silent: AtomicBool,
    /// An engine has missed a deadline or a probe, and has sent nothing since.
    is_blocked: AtomicBool,
}

impl Liveness {
    /// Whether further calls would probably wait behind an endless loop.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Relaxed)
    }

    /// Keeps new calls from an engine until it sends anything.
    pub(crate) fn set_blocked(&self) {
        self.is_blocked.store(true, Relaxed);
    }

    /// The server has sent a head, or a part of a body.
    pub(crate) fn record_output(&self) {
        // Not written otherwise, so that cores do not contend for the cache line.
        for flag in [&self.is_silent, &self.is_blocked] {
            if flag.load(Relaxed) {
                flag.store(false, Relaxed);
            }
        }
    }
}

impl ProcessInstance {
    /// Starts the watchdog for a call that has ended without a response, unless it runs already.
    pub(crate) fn watch(self: &Arc<Self>, deadline: Deadline) {
        // The last calls may be dropped together with the runtime.
        let Ok(runtime) = Handle::try_current() else { return };
        if self.liveness.is_watched.swap(true, Relaxed) {
            return;
        }
        self.liveness.is_silent.store(true, Relaxed);
        let liveness = Arc::clone(&self.liveness);
        let instance = Arc::downgrade(self);
        runtime.spawn(async move {
            if let Some(instance) = find_unresponsive(&instance, deadline).await {
                instance.replace().await;
            }
            liveness.is_watched.store(false, Relaxed);
        });
    }

    fn is_suspect(&self) -> bool {
        self.liveness.is_silent.load(Relaxed) && self.frozen.lock().is_none() && self.session.end_reason().is_none()
    }

    /// Takes the process out of its pool, which kills it after its last call.
    fn retire(&self, why: &'static str) {
        self.template.log_event(&format!("{why}; it is replaced"));
        metrics::record_crash();
        self.session.end(why);
    }

    async fn replace(self: Arc<Self>) {
        self.retire("the server answered no request or probe for a further timeout after a missed deadline");
        Arc::clone(&self).stop().await;
        // Its remaining calls would keep it alive.
        self.group.kill();
    }
}

/// Does not keep the process alive while it waits.
async fn find_unresponsive(instance: &Weak<ProcessInstance>, deadline: Deadline) -> Option<Arc<ProcessInstance>> {
    let suspect = || instance.upgrade().filter(|instance| instance.is_suspect());
    // The client may have gone long before.
    sleep_until(deadline.instant()).await;

    let (probe, until) = suspect().and_then(|instance| {
        let template = &instance.template;
        let port = instance.http_port.as_ref()?.number();
        let tolerance = Arc::clone(&template.options_tolerance);
        let probe = probe_http(Arc::clone(&instance.program), port, template.spec.process.ready.clone(), tolerance);
        Some((probe, Instant::now() + template.spec.limits.timeout))
    })?;
    if let Ok(Some(_status)) = timeout_at(until, probe).await {
        return None;
    }
    sleep_until(until).await;
    suspect()
}
