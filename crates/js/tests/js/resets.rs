//! A reset instance cannot be told from a new one. In this build, each reset also compares every byte of the memory
//! with that of a new instance, and is not counted if one differs.

use std::time::Duration;

use onrush_wasm::Config;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use crate::fixture::{JsFixture, JsFunction};

/// Each changes the state that `SCRIPT` reports. `N` stands for a number.
const CHANGES: [&str; 10] = [
    "state.count += N",
    "state.list.push('x'.repeat(N))",
    "state.map.set(`key${N}`, { at: N })",
    "state.bytes.fill(N, N, N * 40)",
    "state.bytes.fill(0)",
    "Array.prototype[`extra${N}`] = N",
    "globalThis[`leak${N}`] = new Uint8Array(N * 50).fill(7)",
    "delete state.nested.inner",
    "await new Promise((resolve) => setTimeout(resolve))",
    "console.log(await request.text())",
];

const SCRIPT: &str = "
    const state = { count: 1, list: ['a'], map: new Map(), bytes: new Uint8Array(50_000).fill(3), nested: { inner: 1 } };
    export default async (request) => {
      const sum = state.bytes.reduce((sum, byte) => sum + byte);
      const names = [Object.keys(globalThis), Object.keys(Array.prototype)];
      const seen = JSON.stringify([state.count, state.list, [...state.map], sum, state.nested, names]);
      CHANGES;
      return new Response(seen);
    }";

/// `None` if the kernel cannot list written pages.
fn busy_fixture() -> Option<JsFixture> {
    let config = Config { prewarm_within: Duration::from_hours(1), ..Config::default() };
    let fixture = JsFixture::with(config, onrush_js::engine_source());
    if fixture.wasm.instance_resets().is_none() {
        onrush_tests::skip::unsupported("the kernel cannot list written pages (PAGEMAP_SCAN)");
        return None;
    }
    Some(fixture)
}

/// Calls the function until its instances were reset several times, and returns the responses.
async fn call_until_reset(fixture: &JsFixture, function: &JsFunction) -> Vec<String> {
    let (before, mut texts) = (fixture.wasm.instance_resets().unwrap(), Vec::new());
    while fixture.wasm.instance_resets().unwrap() < before + 8 {
        assert!(texts.len() < 150, "instances are not reset");
        texts.push(function.text("/").await);
    }
    texts
}

#[tokio::test]
async fn each_call_of_a_generated_script_starts_from_the_snapshot() {
    let Some(fixture) = busy_fixture() else { return };
    for seed in 0..6 {
        let mut random = Pcg64::seed_from_u64(seed);
        let changes = (0..5).map(|_| {
            let change = CHANGES[random.random_range(0..CHANGES.len())];
            change.replace('N', &random.random_range(1..200).to_string())
        });
        let source = SCRIPT.replace("CHANGES", &changes.collect::<Vec<_>>().join(";\n"));
        let texts = call_until_reset(&fixture, &fixture.deploy(&source).await).await;
        assert!(texts.iter().all(|text| *text == texts[0]), "seed {seed}: {texts:?}");
    }
}

#[tokio::test]
async fn calls_share_no_random_numbers() {
    let Some(fixture) = busy_fixture() else { return };
    let function = fixture.deploy("export default () => new Response(`${Math.random()} ${crypto.randomUUID()}`)").await;
    let texts = call_until_reset(&fixture, &function).await;
    let values: std::collections::BTreeSet<_> = texts.iter().flat_map(|text| text.split(' ')).collect();
    assert_eq!(values.len(), 2 * texts.len());
}

#[tokio::test]
async fn an_instance_that_has_grown_or_failed_is_discarded() {
    let Some(mut fixture) = busy_fixture() else { return };
    fixture.spec.limits.memory = 32 << 20;
    let source = "export default (request) => {
        const kept = [];
        if (request.url.endsWith('/grow')) kept.push(new Uint8Array(8_000_000).fill(1));
        while (request.url.endsWith('/fail')) kept.push(new Uint8Array(8_000_000));
        return new Response('done');
    }";
    let function = fixture.deploy(source).await;
    call_until_reset(&fixture, &function).await;
    for path in ["/grow", "/fail"].repeat(5) {
        let growths = fixture.wasm.memory_growths();
        assert_eq!(function.get(path).await.is_ok(), path == "/grow");
        assert!(fixture.wasm.memory_growths() > growths, "{path} has got an instance that had grown");
    }
    let resets = fixture.wasm.instance_resets();
    for _ in 0..5 {
        function.text("/grow").await;
    }
    assert_eq!(fixture.wasm.instance_resets(), resets);
}
