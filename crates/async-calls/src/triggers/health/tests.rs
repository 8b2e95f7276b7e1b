use std::{future::pending, sync::Arc};

use async_trait::async_trait;
use onrush_types::{Code, CodedError, InvocationId};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{Config, Event, EventFollower, EventSource, Scheduler, triggers::bench::TriggerBench};

/// A broker whose stream appears after this time.
struct LateStream(Instant);

#[async_trait]
impl EventSource for LateStream {
    fn provides(&self, source: &TriggerSource) -> bool {
        matches!(source, TriggerSource::Nats(_))
    }

    async fn follow(&self, events: &EventSink) -> CodedError {
        if Instant::now() < self.0 {
            return CodedError { code: Code::Unavailable, why: "stream not\x1b found".to_owned() };
        }
        events.report_working();
        pending().await
    }
}

fn nats(stream: &str) -> Value {
    json!({ "nats": { "stream": stream } })
}

/// Runs a node's follower, whose stream appears after five minutes.
fn follow(bench: &TriggerBench, queue: &Arc<CallQueue>) {
    let source = Arc::new(LateStream(Instant::now() + Duration::from_mins(5)));
    let follower = EventFollower::new(Arc::clone(queue), bench.keys.clone(), vec![source]);
    tokio::spawn(follower.run(CancellationToken::new()));
}

async fn state_after(bench: &TriggerBench, seconds: u64) -> (TriggerState, String) {
    sleep(Duration::from_secs(seconds)).await;
    let status = bench.status().await;
    assert_eq!(status.last_error.is_some(), status.last_error_ms.is_some());
    (status.state, status.last_error.unwrap_or_default())
}

#[tokio::test(start_paused = true)]
async fn a_trigger_fails_until_its_stream_exists_and_keeps_the_error_until_it_is_changed() {
    let bench = TriggerBench::new(nats("ORDERS")).await;
    assert_eq!(state_after(&bench, 0).await, (TriggerState::Connecting, String::new()));
    follow(&bench, &bench.queue);
    let error = "stream not  found".to_owned();
    assert_eq!(state_after(&bench, 2).await, (TriggerState::Failing, error.clone()));
    assert_eq!(state_after(&bench, 240).await, (TriggerState::Failing, error.clone()));
    assert_eq!(state_after(&bench, 70).await, (TriggerState::Active, error));

    bench.set(Some(nats("OTHER"))).await;
    assert_eq!(state_after(&bench, 0).await, (TriggerState::Connecting, String::new()));
    assert_eq!(state_after(&bench, 2).await, (TriggerState::Active, String::new()));
    assert_eq!(state_after(&bench, 3_600).await.0, TriggerState::Active);
    bench.set(None).await;
    sleep(Duration::from_secs(10)).await;
    assert!(!bench.keys.keys().iter().any(|key| key.starts_with("h/")));
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_wrong_signatures_costs_few_writes_and_does_not_change_the_state() {
    let bench = TriggerBench::new(json!({ "webhook": { "secret": "key" } })).await;
    follow(&bench, &bench.queue);
    let revision = bench.keys.state().revision;
    for _ in 0..2_000 {
        bench.sink().report_refusal("the signature does not match");
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(state_after(&bench, 0).await, (TriggerState::Active, "the signature does not match".to_owned()));
    assert!(bench.keys.state().revision - revision <= 5);
}

#[tokio::test(start_paused = true)]
async fn a_failure_on_one_node_ends_with_a_success_on_another_or_expires() {
    let bench = TriggerBench::new(json!({ "webhook": { "secret": "key" } })).await;
    let full = bench.other_node(Config { waiting: Some(1), ..Config::default() });
    follow(&bench, &bench.queue);
    follow(&bench, &full);
    let deliver = async |queue| bench.sink_on(queue).accept(InvocationId::new(), Event::default()).await.is_ok();
    assert!(deliver(&full).await && !deliver(&full).await);
    let (state, error) = state_after(&bench, 1).await;
    assert!(state == TriggerState::Failing && error.contains("[tune.calls] waiting"), "{error}");
    assert!(deliver(&bench.queue).await);
    assert_eq!(state_after(&bench, 1).await.0, TriggerState::Active);

    bench.sink_on(&full).report_failure("no majority");
    assert_eq!(state_after(&bench, 10).await.0, TriggerState::Failing);
    assert_eq!(state_after(&bench, 60).await.0, TriggerState::Active);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_whose_zone_the_leader_lacks_is_failing() {
    let bench = TriggerBench::new(json!({ "schedule": { "cron": "0 7 * * *", "timezone": "Mars/Base" } })).await;
    follow(&bench, &bench.queue);
    tokio::spawn(Scheduler::new(Arc::clone(&bench.queue), bench.keys.clone()).run(CancellationToken::new()));
    let (state, error) = state_after(&bench, 120).await;
    assert!(state == TriggerState::Failing && error.contains("Mars/Base"), "{error}");
}
