//! The calls of a busy function do not grow their memory.

use std::time::Duration;

use crate::fixture::{JsFixture, lock_shared_cache};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_function_whose_calls_grow_gets_a_larger_heap() {
    let fixture = JsFixture::new();
    let source = "console.log('loaded');
        export default (request) => new Response(String(new Uint8Array(1_500_000).fill(request.url.length).at(-1)));";
    let function = fixture.deploy(source).await;
    let has_grown = async || {
        let before = fixture.wasm.memory_growths();
        assert_eq!(function.text("/").await, "20");
        fixture.wasm.memory_growths() > before
    };
    assert!(has_grown().await);

    // The second snapshot is written to the cache, whose unfinished files each new runtime deletes.
    let _lock = lock_shared_cache();
    let until_enlarged = async { while has_grown().await {} };
    tokio::time::timeout(Duration::from_secs(120), until_enlarged).await.unwrap();
    assert!(!has_grown().await);
    assert_eq!(fixture.log.text(), "loaded\n");
}
