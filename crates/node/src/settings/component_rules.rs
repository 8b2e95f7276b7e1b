//! The rules of `[tune.*]`: those that the components state themselves, and the ranges outside of which a component
//! would panic, serve no call, or use another value than the one that was set.

use std::{fmt::Display, ops::RangeInclusive, time::Duration};

use onrush_egress::public_tls;

use super::{ComponentSettings, problems::Problems};

/// Above every useful count, and within what semaphores and queues can hold.
const MAX_COUNT: usize = 1 << 40;

/// The largest window of HTTP/2 (RFC 9113, 6.9.1).
const MAX_WINDOW: u32 = (1 << 31) - 1;

pub(super) fn check_components(problems: &mut Problems, tune: &ComponentSettings) {
    problems.add_table("tune.consensus", tune.consensus.problems());
    problems.add_table("tune.cluster", tune.gossip.problems());
    problems.add_table("tune.clock", tune.clock.problems());
    problems.add_table("tune.artifacts", tune.artifacts.problems());
    problems.add_table("tune.objects", tune.objects.problems());
    problems.add_table("tune.objects.s3", tune.objects.s3.iter().flat_map(onrush_objects::S3Config::problems));
    problems.add_table("tune.stores", tune.stores.problems());
    problems.add_table("tune.calls", tune.calls.problems());
    problems.add_table("tune.workflows", tune.workflows.problems(&tune.calls));
    problems.add_table("tune.acme", tune.acme.problems());
    problems.check("tune.acme.authorities", public_tls(tune.acme.authorities.as_deref()));
    problems.add_table("tune.nats", tune.nats.problems());
    problems.check("tune.nats.authorities", public_tls(tune.nats.authorities.as_deref()));
    problems.check("tune.wasm.egress.authorities", public_tls(tune.wasm.egress.authorities.as_deref()));

    let mut ranges = Ranges(problems);
    ranges.check_counts(tune);
    ranges.check_listener(&tune.gateway.server);
    ranges.check_execution(tune);
    ranges.check_api(&tune.api);
}

/// Takes keys without `tune.`.
struct Ranges<'a>(&'a mut Problems);

impl Ranges<'_> {
    fn add(&mut self, key: &str, why: impl Display) {
        self.0.add(&format!("tune.{key}"), why);
    }

    fn between<T: PartialOrd + Display>(&mut self, key: &str, value: T, range: RangeInclusive<T>) {
        if !range.contains(&value) {
            self.add(key, format_args!("must be between {} and {}", range.start(), range.end()));
        }
    }

    fn above_zero<T: PartialEq + Default>(&mut self, key: &str, value: T) {
        if value == T::default() {
            self.add(key, "must be above 0");
        }
    }

    fn check_counts(&mut self, tune: &ComponentSettings) {
        let ComponentSettings { api, artifacts, consensus, .. } = tune;
        let counts = [
            ("api.max-uploads", api.max_uploads),
            ("api.max-changes", api.max_changes),
            ("api.max-store-writes", api.max_store_writes),
            ("api.max-log-readers", api.max_log_readers),
            ("api.max-stats-readers", api.max_stats_readers),
            ("artifacts.max-uploads", artifacts.max_uploads),
            ("artifacts.max-pulls", artifacts.max_pulls),
            ("artifacts.max-pushes", artifacts.max_pushes),
            ("artifacts.max-reads", artifacts.max_reads),
            ("calls.waiters", tune.calls.waiters),
            ("consensus.queue", consensus.queue),
            ("consensus.batches-in-flight", consensus.batches_in_flight),
            ("consensus.reads-in-flight", consensus.reads_in_flight),
            ("objects.max-uploads", tune.objects.max_uploads),
            ("stores.queue", tune.stores.queue),
            ("traces.queue", tune.traces.queue.get()),
            ("wasm.compile-queue", tune.wasm.compile_queue),
            ("wasm.egress.at-once", tune.wasm.egress.at_once),
            ("wasm.egress.idle-connections", tune.wasm.egress.idle_connections),
            ("worker.prepare-parallel", tune.worker.prepare_parallel),
        ];
        for (key, _) in counts.into_iter().filter(|(_, count)| *count > MAX_COUNT) {
            self.add(key, format_args!("must be at most {MAX_COUNT}"));
        }
        // The memory for these is allocated in advance.
        self.between("router.known-functions", tune.router.known_functions, 0..=1 << 24);
        self.between("worker.logs.backlog", tune.worker.logs.backlog, 0..=1 << 24);
        self.between("node.io-threads", tune.node.io_threads, 0..=4_096);
        self.between("node.guest-threads", tune.node.guest_threads, 0..=4_096);
        self.above_zero("consensus.largest-proposal", consensus.largest_proposal.0);
        self.above_zero("consensus.storage.max-snapshot", consensus.storage.max_snapshot.0);
    }

    fn check_listener(&mut self, server: &onrush_server::Config) {
        let key = |key: &str| format!("gateway.server.{key}");
        // The range of Linux.
        if !(Duration::from_secs(1)..=Duration::from_secs(32_767)).contains(&server.tcp_keepalive) {
            self.add(&key("tcp-keepalive"), "must be between 1s and 9h");
        }
        self.between(&key("max-headers"), server.max_headers, 1..=1 << 20);
        self.between(&key("max-header-bytes"), server.max_header_bytes, 8 << 10..=1 << 30);
        self.above_zero(&key("http2-max-streams"), server.http2_max_streams);
        self.above_zero(&key("http2-max-header-list-bytes"), server.http2_max_header_list_bytes);
        self.between(&key("http2-stream-window-bytes"), server.http2_stream_window_bytes, 1..=MAX_WINDOW);
        self.between(&key("http2-connection-window-bytes"), server.http2_connection_window_bytes, 1..=MAX_WINDOW);
        self.between(&key("http2-max-frame-bytes"), server.http2_max_frame_bytes, 16 << 10..=16 << 20);
        self.between(&key("http2-send-buffer-bytes"), server.http2_send_buffer_bytes, 1..=MAX_WINDOW as usize);
    }

    fn check_execution(&mut self, tune: &ComponentSettings) {
        let ComponentSettings { wasm, worker, router, .. } = tune;
        if tune.node.stalled_after < Duration::from_secs(2) {
            self.add("node.stalled-after", "must be at least 2s");
        }
        self.between("node.guest-niceness", tune.node.guest_niceness, 0..=19);
        self.between("worker.function-share", worker.function_share, 1..=100);
        self.between("worker.namespace-share", worker.namespace_share, 1..=100);
        self.between("worker.memory-share", worker.memory_share, 0..=100);
        self.between("gateway.refusal-share", tune.gateway.refusal_share, 0..=100);
        self.above_zero("worker.slots", worker.slots);
        self.above_zero("worker.max-running", worker.max_running);
        self.between("router.sampled", router.sampled, 0..=7);
        self.between("router.sampled-large", router.sampled_large, 0..=7);
        self.between("router.ejection-percent", router.ejection_percent, 0..=100);
        self.between("wasm.function-share", wasm.function_share, 1..=100);
        // With less, the thread would only handle its signals.
        let yield_range = Duration::from_micros(100)..=Duration::from_secs(1);
        if !wasm.async_yield.is_zero() && !yield_range.contains(&wasm.async_yield) {
            self.add("wasm.async-yield", "must be 0s, or between 100us and 1s");
        }
        self.between("wasm.table-elements", wasm.table_elements, 1..=u32::MAX as usize);
        self.above_zero("wasm.core-instances", wasm.core_instances);
        self.above_zero("wasm.handles", wasm.handles);
        self.above_zero("wasm.host-call-bytes", wasm.host_call_bytes);
        self.above_zero("wasm.header-bytes", wasm.header_bytes);
        self.above_zero("wasm.reply-chunk", wasm.reply_chunk);
        self.above_zero("wasm.compile-memory", wasm.compile_memory);
        self.between("wasm.egress.head-bytes", wasm.egress.head_bytes, 8 << 10..=1 << 30);
    }

    fn check_api(&mut self, api: &onrush_api::Config) {
        self.above_zero("api.commit-timeout", api.commit_timeout);
        self.above_zero("api.fresh-timeout", api.fresh_timeout);
        for runtime in api.base_images.keys().filter(|runtime| runtime.version.is_none()) {
            self.add("api.base-images", format_args!("{runtime} needs its version, as in python3.12 or nodejs22.x"));
        }
        for entry in &api.default_egress {
            if let Err(why) = onrush_types::EgressRule::parse_http(entry) {
                self.add("api.default-egress", format_args!("{entry:?}: {why}"));
            }
        }
        // Requests are compared by their host alone, so such an entry would match none.
        let is_host = |host: &&String| host.parse::<http::uri::Authority>().is_ok_and(|parsed| parsed.host() == *host);
        for host in api.allowed_hosts.iter().filter(|host| !is_host(host) || host.contains('*')) {
            self.add("api.allowed-hosts", format_args!("invalid host {host:?}: expected one without a scheme or port"));
        }
    }
}
