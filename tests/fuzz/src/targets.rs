//! The list of targets.

use onrush_channels::websocket::fuzzing as websocket;

use crate::{commands, lambda, layers, paths, repeat::expand_repeats, stored, tokens};

/// One kind of untrusted input.
#[derive(Clone, Copy)]
pub struct FuzzTarget {
    /// Its name for `./x fuzz`, and that of its program in `fuzz_targets/`.
    pub name: &'static str,
    /// Checks one input. Panics if a guarantee is violated.
    pub check: fn(&[u8]),
    /// Inputs to start mutating from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

impl std::fmt::Debug for FuzzTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

const fn target(name: &'static str, check: fn(&[u8]), seeds: fn() -> Vec<Vec<u8>>) -> FuzzTarget {
    FuzzTarget { name, check, seeds }
}

/// Every target. Those with `expand_repeats` accept the notation of `repeat.rs`.
pub const ALL_TARGETS: [FuzzTarget; 17] = [
    target("commands", commands::check, commands::seeds),
    target("gossip", check_gossip, gossip_seeds),
    target("http", |input| check_http(&expand_repeats(input)), http_seeds),
    target("lambda", |input| lambda::check(&expand_repeats(input)), lambda::seeds),
    target("layers", layers::check, layers::seeds),
    target("packages", onrush_process::fuzzing::check_package, onrush_process::fuzzing::package_seeds),
    target("paths", paths::check, paths::seeds),
    target("peers", |input| check_peer_messages(&expand_repeats(input)), peer_message_seeds),
    target("pictures", onrush_pictures::fuzzing::check_url, onrush_pictures::fuzzing::url_seeds),
    target("purges", onrush_cache::fuzzing::check_purge, onrush_cache::fuzzing::purge_seeds),
    target(
        "replies",
        |input| onrush_process::fuzzing::check_reply(&expand_repeats(input)),
        onrush_process::fuzzing::reply_seeds,
    ),
    target("routes", onrush_route_table::fuzzing::check_routes, onrush_route_table::fuzzing::route_seeds),
    target("sites", onrush_assets::fuzzing::check_site, onrush_assets::fuzzing::site_seeds),
    target("sockets", check_sockets, socket_seeds),
    target("sql", |input| onrush_sql::fuzzing::check_script(&expand_repeats(input)), onrush_sql::fuzzing::script_seeds),
    target("stored", stored::check, stored::seeds),
    target("tokens", |input| tokens::check(&expand_repeats(input)), tokens::seeds),
];

/// Finds a target by name.
///
/// # Panics
/// If there is none.
pub fn find_target(name: &str) -> FuzzTarget {
    ALL_TARGETS.into_iter().find(|target| target.name == name).unwrap_or_else(|| panic!("unknown fuzz target {name:?}"))
}

/// Passes the input to one of several checks, selected by its first byte.
pub(crate) fn dispatch(input: &[u8], checks: &[fn(&[u8])]) {
    let Some((selector, rest)) = input.split_first() else { return };
    checks[usize::from(*selector) % checks.len()](rest);
}

/// Prefixes the seeds of several checks with the byte that selects the check in [`dispatch`].
pub(crate) fn with_selectors(seeds_by_check: Vec<Vec<Vec<u8>>>) -> Vec<Vec<u8>> {
    let numbered = (0_u8..).zip(seeds_by_check);
    numbered.flat_map(|(selector, seeds)| seeds.into_iter().map(move |seed| [&[selector], &*seed].concat())).collect()
}

fn check_gossip(input: &[u8]) {
    dispatch(
        input,
        &[
            onrush_trust::fuzzing::check_datagram,
            onrush_trust::fuzzing::check_replay_window,
            onrush_gossip::fuzzing::check_frame,
            onrush_gossip::fuzzing::check_metadata,
        ],
    );
}

fn gossip_seeds() -> Vec<Vec<u8>> {
    let counts = [&[1, 1, 2, 0, 65, 3][..], &[0, 255, 1, 64, 2, 2]].map(<[u8]>::to_vec).to_vec();
    with_selectors(vec![
        vec![vec![7; 60]],
        counts,
        vec![b"ONG\x01hello".to_vec()],
        onrush_gossip::fuzzing::metadata_seeds(),
    ])
}

/// No listener and no runtime accepts a longer head.
const MAX_HEAD: usize = 64 << 10;

fn check_http(input: &[u8]) {
    let head = &input[..input.len().min(MAX_HEAD)];
    dispatch(head, &[onrush_gateway::fuzzing::check_request, onrush_cache::fuzzing::check_caching]);
}

fn http_seeds() -> Vec<Vec<u8>> {
    with_selectors(vec![onrush_gateway::fuzzing::request_seeds(), onrush_cache::fuzzing::caching_seeds()])
}

fn check_peer_messages(input: &[u8]) {
    dispatch(
        input,
        &[
            onrush_proto::worker::fuzzing::check_call,
            onrush_proto::worker::fuzzing::check_reply,
            onrush_catalog_raft::fuzzing::check_message,
        ],
    );
}

fn peer_message_seeds() -> Vec<Vec<u8>> {
    with_selectors(vec![
        onrush_proto::worker::fuzzing::call_seeds(),
        onrush_proto::worker::fuzzing::reply_seeds(),
        onrush_catalog_raft::fuzzing::message_seeds(),
    ])
}

fn check_sockets(input: &[u8]) {
    dispatch(input, &[websocket::check_frames, websocket::check_events]);
}

fn socket_seeds() -> Vec<Vec<u8>> {
    with_selectors(vec![websocket::frame_seeds(), websocket::event_seeds()])
}
