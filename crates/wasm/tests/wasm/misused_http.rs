//! Components that misuse `wasi:http` in ways that release 0.3.0 accepted keep running.

use onrush_wasm::Config;
use wit_component::{ComponentEncoder, StringEncoding};
use wit_parser::Resolve;

use crate::fixture::{Guest, WasmFixture, digest, read};

const CHUNK_BYTES: usize = 4_096;

/// Drops its request before the request's headers, writes `CHUNKS` chunks, and returns without finishing the body.
const CARELESS_HANDLER: &str = r#"(module
    (import "wasi:http/types@0.2.0" "[method]incoming-request.headers" (func $headers (param i32) (result i32)))
    (import "wasi:http/types@0.2.0" "[resource-drop]incoming-request" (func $drop_request (param i32)))
    (import "wasi:http/types@0.2.0" "[resource-drop]fields" (func $drop_fields (param i32)))
    (import "wasi:http/types@0.2.0" "[constructor]fields" (func $fields (result i32)))
    (import "wasi:http/types@0.2.0" "[constructor]outgoing-response" (func $response (param i32) (result i32)))
    (import "wasi:http/types@0.2.0" "[method]outgoing-response.body" (func $body (param i32 i32)))
    (import "wasi:http/types@0.2.0" "[method]outgoing-body.write" (func $stream (param i32 i32)))
    (import "wasi:http/types@0.2.0" "[static]response-outparam.set"
        (func $set (param i32 i32 i32 i32 i64 i32 i32 i32 i32)))
    (import "wasi:io/streams@0.2.0" "[method]output-stream.blocking-write-and-flush" (func $write (param i32 i32 i32 i32)))
    (memory (export "memory") 1)
    (func (export "wasi:http/incoming-handler@0.2.0#handle") (param $request i32) (param $out i32)
        (local $headers i32) (local $response i32) (local $stream i32) (local $written i32)
        (local.set $headers (call $headers (local.get $request)))
        (call $drop_request (local.get $request))
        (call $drop_fields (local.get $headers))

        (local.set $response (call $response (call $fields)))
        (call $body (local.get $response) (i32.const 0))
        (call $stream (i32.load (i32.const 4)) (i32.const 0))
        (local.set $stream (i32.load (i32.const 4)))
        (call $set (local.get $out) (i32.const 0) (local.get $response)
            (i32.const 0) (i64.const 0) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0))
        (loop $next
            (call $write (local.get $stream) (i32.const 1024) (i32.const 4096) (i32.const 0))
            (local.set $written (i32.add (local.get $written) (i32.const 1)))
            (br_if $next (i32.lt_u (local.get $written) (i32.const CHUNKS))))))"#;

async fn prepare_handler(fixture: &WasmFixture, chunks: usize) -> Guest {
    let mut resolve = Resolve::default();
    let world = include_str!("../../../../examples/templates/python/wit/function.wit");
    let package = resolve.push_str("function.wit", world).unwrap();
    let world = resolve.select_world(&[package], None).unwrap();
    let mut module = wat::parse_str(CARELESS_HANDLER.replace("CHUNKS", &chunks.to_string())).unwrap();
    wit_component::embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();

    let mut artifact = fixture.artifact("hello", |_| {});
    artifact.path = fixture.artifacts.path().join(format!("careless-{chunks}.wasm"));
    std::fs::write(&artifact.path, ComponentEncoder::default().module(&module).unwrap().encode().unwrap()).unwrap();
    artifact.digest = digest(&artifact.path);
    fixture.prepare_artifact(artifact).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_may_drop_its_request_before_the_headers_and_leave_its_body_unfinished() {
    let fixture = WasmFixture::new();
    let streamed_chunks = 2 * Config::default().whole_reply / CHUNK_BYTES;
    for chunks in [1, streamed_chunks] {
        let reply = prepare_handler(&fixture, chunks).await.get("/").await.unwrap();
        assert_eq!(read(reply).await.len(), chunks * CHUNK_BYTES);
    }
}
