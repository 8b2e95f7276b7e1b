//! Hostile and faulty clients: each costs a bounded amount, and other clients are still served.

#![allow(missing_docs, clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

#[path = "hostile/frame_floods.rs"]
mod frame_floods;
#[path = "hostile/http2_frames.rs"]
mod http2_frames;
#[path = "hostile/many_connections.rs"]
mod many_connections;
#[path = "hostile/request_bodies.rs"]
mod request_bodies;
#[path = "hostile/slow_clients.rs"]
mod slow_clients;
#[path = "hostile/test_server.rs"]
mod test_server;
