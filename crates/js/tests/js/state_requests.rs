//! Requests to a store, beside timers and the end of a call.

use std::{future::pending, sync::Arc};

use async_trait::async_trait;
use onrush_kv::{Consistency, Entry, Key, KeyPage, KeyRange, KeyValueStore, StoreError, StoreUsage, Write, Written};
use onrush_seams::SystemClock;
use onrush_store_api::{ClusterState, PlatformHandle};
use onrush_types::{Label, ScriptEngine, StoreName};

use crate::fixture::{JsFixture, on_both_engines};

on_both_engines! {
    the_error_of_a_request_has_the_line_that_made_it,
    an_unanswered_request_delays_neither_a_timer_nor_another_request,
    more_requests_than_the_node_takes_at_once_wait_for_their_turn,
}

/// Has no keys, and answers nothing but reads of them.
struct StalledStore;

#[async_trait]
impl KeyValueStore for StalledStore {
    async fn get(&self, _: &StoreName, _: &[Key], _: Consistency) -> Result<Vec<Option<Entry>>, StoreError> {
        Ok(vec![None])
    }

    async fn list(&self, _: &StoreName, _: &KeyRange, _: Consistency) -> Result<KeyPage, StoreError> {
        pending().await
    }

    async fn write(&self, _: &StoreName, _: Vec<Write>) -> Result<Written, StoreError> {
        pending().await
    }

    async fn stores(&self, _: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        pending().await
    }
}

fn fixture_without_state() -> JsFixture {
    let mut fixture = JsFixture::new();
    fixture.spec.stores = vec!["votes".to_owned()];
    fixture
}

pub(crate) fn stalled_state() -> ClusterState {
    let keys = Arc::new(StalledStore);
    ClusterState { keys, objects: None, clock: Arc::new(SystemClock), platform: PlatformHandle::default() }
}

fn stalled_fixture() -> JsFixture {
    let fixture = fixture_without_state();
    fixture.wasm.use_state(stalled_state());
    fixture
}

async fn the_error_of_a_request_has_the_line_that_made_it(engine: ScriptEngine) {
    let source = "
        const save = (env: any) => env.VOTES.put('x'.repeat(2000), '1');
        const load = () => fetch('https://a.invalid');
        export default async (request: Request, env: any) => { await (request.url.endsWith('/save') ? save(env) : load()); };";
    let fixture = stalled_fixture().using(engine);
    let function = fixture.deploy(source).await;
    for (path, place) in [("/save", "OnrushError at app.ts:2;"), ("/load", "TypeError at app.ts:3;")] {
        let error = function.get(path).await.err().unwrap();
        assert!(error.message().contains(place), "{error}");
    }
    assert!(fixture.log.wait_for("at save (app.ts:2)").await.is_some());
}

#[tokio::test]
async fn a_top_level_that_copies_the_variables_is_in_the_snapshot() {
    let fixture = stalled_fixture();
    let source = "const all = { ...process.env }; export default () => new Response(all.ONRUSH_STATE_URL)";
    assert_eq!(fixture.deploy(source).await.text("/").await, "http://state.onrush.internal/v1");
    assert_eq!(fixture.log.text(), "");
}

async fn an_unanswered_request_delays_neither_a_timer_nor_another_request(engine: ScriptEngine) {
    let source = "
        export default async (request, { VOTES }) => {
          const stalled = VOTES.increment('total');
          const timeout = (delay) => new Promise((resolve) => setTimeout(resolve, delay, 'late'));
          const results = [
            await Promise.race([stalled, timeout(1)]),
            await VOTES.get('total'),
            await Promise.race([VOTES.get('total'), timeout(3_600_000)]),
          ];
          return Response.json(results);
        }";
    assert_eq!(stalled_fixture().using(engine).deploy(source).await.text("/").await, r#"["late",null,null]"#);
}

async fn more_requests_than_the_node_takes_at_once_wait_for_their_turn(engine: ScriptEngine) {
    let source = "
        export default async (request, { VOTES }) => {
          const values = await Promise.all(Array.from({ length: 1000 }, () => VOTES.get('total')));
          return Response.json([values.length, ...new Set(values)]);
        }";
    assert_eq!(stalled_fixture().using(engine).deploy(source).await.text("/").await, "[1000,null]");
}

#[tokio::test]
async fn unanswered_requests_end_with_their_call() {
    let mut fixture = stalled_fixture();
    fixture.spec.limits.reuse = 10;
    let source = "
        let calls = 0;
        export default async (request, { VOTES }) => {
          await VOTES.get('total');
          // More than run at once.
          for (let count = 0; count < 300; count += 1) VOTES.increment('total');
          await new Promise((resolve) => setTimeout(resolve));
          return Response.json(++calls);
        }";
    let function = fixture.deploy(source).await;
    // A response can arrive before its call has ended, and the next call then gets another instance.
    for _ in 0..20 {
        if function.text("/").await == "3" {
            return;
        }
    }
    panic!("no instance has served three calls");
}

#[tokio::test]
async fn a_request_that_cannot_be_sent_rejects_its_promise() {
    let source = "
        export default async (request, { VOTES }) => {
          const results = await Promise.allSettled([VOTES.increment(''), VOTES.increment('total')]);
          return new Response(results.map(({ reason }) => reason).join('\\n'));
        }";
    let text = fixture_without_state().deploy(source).await.text("/").await;
    let (invalid, unsent) = text.split_once('\n').unwrap();
    assert!(invalid.starts_with("TypeError: invalid key"), "{invalid}");
    assert_eq!(unsent, "TypeError: fetch failed for http://state.onrush.internal: this node has no stores");
}
