//! Metrics of a listener's connections. Their handles are created once.

use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge};

const OPEN: &str = "onrush_server_open_connections";
const MAX: &str = "onrush_server_max_connections";
const CONNECTIONS: &str = "onrush_server_connections_total";
const ACCEPT_ERRORS: &str = "onrush_server_accept_errors_total";

pub(crate) struct ListenerMetrics {
    pub(crate) open: Gauge,
    pub(crate) max: Gauge,
    pub(crate) served: Counter,
    pub(crate) refused: Counter,
    pub(crate) evicted: Counter,
    pub(crate) accept_errors: Counter,
}

impl ListenerMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new(listener: &'static str) -> Self {
        describe_gauge!(OPEN, "open connections, by `listener`: `gateway`, `api` or `peer`");
        describe_gauge!(MAX, "connections that a `listener` may have, by its setting and the limit of open files");
        describe_counter!(
            CONNECTIONS,
            "connections by `listener` and `event`: `served`, `refused` because their address had too many, or \
             `evicted` while idle in favour of a new one"
        );
        describe_counter!(
            ACCEPT_ERRORS,
            "failures of a `listener` to accept a connection, usually for lack of file descriptors"
        );
        let connections = |event| counter!(CONNECTIONS, "listener" => listener, "event" => event);
        Self {
            open: gauge!(OPEN, "listener" => listener),
            max: gauge!(MAX, "listener" => listener),
            served: connections("served"),
            refused: connections("refused"),
            evicted: connections("evicted"),
            accept_errors: counter!(ACCEPT_ERRORS, "listener" => listener),
        }
    }

    /// For listeners without a name.
    pub(crate) fn disabled() -> Self {
        Self {
            open: Gauge::noop(),
            max: Gauge::noop(),
            served: Counter::noop(),
            refused: Counter::noop(),
            evicted: Counter::noop(),
            accept_errors: Counter::noop(),
        }
    }

    /// Counts a connection as open until the guard is dropped.
    pub(crate) fn open_connection(&self) -> OpenConnection {
        self.served.increment(1);
        self.open.increment(1);
        OpenConnection(self.open.clone())
    }
}

pub(crate) struct OpenConnection(Gauge);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
