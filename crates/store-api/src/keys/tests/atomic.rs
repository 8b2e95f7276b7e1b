//! Changes of several keys, all or nothing.

use serde_json::{Value, json};

use super::Caller;

impl Caller {
    async fn atomic(&self, entries: Value) -> (u16, String) {
        let (status, _, body) = self.send("POST /keys/draw", "", &json!({ "atomic": entries }).to_string()).await;
        (status, body)
    }

    async fn all_keys(&self) -> String {
        self.send("GET /keys/draw?values=true", "", "").await.2
    }
}

fn draw(visitor: &str) -> Value {
    json!([{ "put": visitor, "value": "won", "ifAbsent": true }, { "increment": "stock", "amount": -1, "min": 0 }])
}

#[tokio::test]
async fn a_failed_condition_or_bound_changes_nothing() {
    let caller = Caller::new(&["draw"]);
    assert_eq!(caller.atomic(json!([{ "put": "stock", "value": 2 }])).await, (200, "[true]".into()));
    assert_eq!(caller.atomic(draw("ada")).await, (200, "[true,1]".into()));
    assert_eq!(caller.atomic(draw("ada")).await.0, 412);
    assert_eq!(caller.atomic(draw("bob")).await, (200, "[true,0]".into()));

    let before = caller.all_keys().await;
    let too_high = json!([{ "check": "ada", "ifRevision": 2 }, { "delete": "bob" }, { "increment": "new", "max": 0 }]);
    let outdated = json!([{ "delete": "bob" }, { "check": "ada", "ifRevision": 1 }]);
    for entries in [draw("eve"), too_high, outdated, json!([{ "delete": "ada", "ifRevision": null }])] {
        assert_eq!(caller.atomic(entries.clone()).await.0, 412, "{entries}");
        assert_eq!(caller.all_keys().await, before, "{entries}");
    }
}

#[tokio::test]
async fn entries_are_applied_in_order_and_a_check_leaves_its_key_alone() {
    let caller = Caller::new(&["draw"]);
    caller.send("PUT /keys/draw/rules", "", "v1").await;
    let entries = json!([
        { "check": "rules", "ifRevision": 1 },
        { "increment": "n", "amount": 5, "max": 5, "expirationTtl": 1.5 },
        { "increment": "n" },
        { "put": "bytes", "valueBase64": "/wA=" },
        { "delete": "missing" },
    ]);
    assert_eq!(caller.atomic(entries).await, (200, "[true,5,6,true,true]".into()));
    let expected = json!([
        { "key": "bytes", "revision": 2, "size": 2, "value_base64": "/wA=" },
        { "key": "n", "revision": 2, "size": 1, "expires_ms": 2_500, "value": "6" },
        { "key": "rules", "revision": 1, "size": 2, "value": "v1" },
    ]);
    assert_eq!(serde_json::from_str::<Value>(&caller.all_keys().await).unwrap()["keys"], expected);
}

#[tokio::test]
async fn one_invalid_entry_or_one_too_many_refuses_all() {
    let caller = Caller::new(&["draw"]);
    let valid = json!({ "put": "text", "value": "x" });
    for invalid in [
        json!({}),
        json!({ "put": "a" }),
        json!({ "put": "", "value": "x" }),
        json!({ "put": "a", "value": {} }),
        json!({ "put": "a", "delete": "b", "value": "x" }),
        json!({ "put": "a", "value": "x", "min": 0 }),
        json!({ "put": "a", "value": "x", "ifabsent": true }),
        json!({ "put": "a", "value": "x", "expirationTtl": 0 }),
        json!({ "delete": "a", "ifAbsent": true, "ifRevision": 1 }),
        json!({ "check": "a" }),
        json!({ "increment": "a", "amount": null }),
        json!({ "increment": "a", "amount": 0.5 }),
        json!({ "increment": "a", "min": 2, "max": 1 }),
        json!({ "increment": "text" }),
    ] {
        assert_eq!(caller.atomic(json!([valid, invalid])).await.0, 400, "{invalid}");
    }
    assert_eq!(caller.atomic(vec![valid; 101].into()).await.0, 413);
    assert_eq!(caller.all_keys().await, r#"{"keys":[],"more":false}"#);
}
