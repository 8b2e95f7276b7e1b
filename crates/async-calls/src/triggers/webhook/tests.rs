//! Unless a test names another origin, its signatures were made by the senders' libraries for Python: stripe 17.2.0,
//! slack_sdk 3.53.0, svix 2.9.1 and standardwebhooks 1.4.2.

use std::{assert_matches, time::Duration};

use http::HeaderName;
use serde_json::{Value, json};

use super::*;
use crate::triggers::bench::TriggerBench;

const TIME: &str = "1798000000";

struct Receiver {
    bench: TriggerBench,
    webhook: Webhook,
}

impl Receiver {
    async fn new(format: &str, secret: &str) -> Self {
        Self::with_spec(json!({ "secret": "key", "format": format }), secret).await
    }

    async fn with_spec(spec: Value, secret: &str) -> Self {
        let bench = TriggerBench::new(json!({ "webhook": spec })).await;
        let secret = secret.to_owned();
        let webhooks =
            Webhooks::new(Arc::clone(&bench.queue), Arc::new(move |_: &SecretName| SecretValue::new(&secret)));
        Self { webhook: webhooks.find("/webhook/hook").unwrap(), bench }
    }

    async fn send(&self, pairs: &[(&'static str, &str)], body: &str) -> Result<WebhookResponse, CodedError> {
        let headers =
            pairs.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect();
        let event = Event { headers, body: body.to_owned().into(), ..Event::default() };
        self.webhook.receive(InvocationId::new(), event).await
    }

    async fn refusal(&self, pairs: &[(&'static str, &str)], body: &str) -> String {
        let refusal = self.send(pairs, body).await.unwrap_err();
        assert_eq!(refusal.code, Code::Unauthenticated, "{refusal}");
        refusal.why
    }

    /// Checks that a delivery is accepted, but not with another body, without one of its headers, or six minutes later.
    async fn check_delivery(&self, pairs: &[(&'static str, &str)], body: &str) {
        assert!(self.refusal(pairs, &format!("{body} ")).await.contains("does not match"));
        for missing in 0..pairs.len() {
            let others = [&pairs[..missing], &pairs[missing + 1..]].concat();
            assert!(self.refusal(&others, body).await.contains("is missing"), "{others:?}");
        }
        assert_eq!(self.bench.count_calls().await, 0);
        let answer = self.send(pairs, body).await.unwrap();
        assert_eq!(self.send(pairs, body).await, Ok(answer), "a replay is the same call");
        assert_eq!(self.bench.count_calls().await, 1);
        tokio::time::advance(Duration::from_mins(6)).await;
        assert!(self.refusal(pairs, body).await.contains("too old"));
    }
}

const STRIPE_SECRET: &str = "whsec_dGVzdC1zZWNyZXQtb2Ytc3RyaXBl";
const STRIPE_V1: &str = "v1=4616522e9eed9ced55272a72b603fd0f6add83d06cd83e0adaaf7dbe09c916dc";

fn stripe_event(pending: u32) -> String {
    let data = r#"{"object":{"id":"ch_1","name":"Zoë"}}"#;
    format!(r#"{{"id":"evt_1","object":"event","pending_webhooks":{pending},"data":{data}}}"#)
}

#[tokio::test(start_paused = true)]
async fn stripe_signs_a_time_and_the_body_with_each_of_its_keys() {
    let other = "0".repeat(64);
    for header in [format!("t={TIME},{STRIPE_V1}"), format!("t={TIME},v1={other},{STRIPE_V1},v0={other}")] {
        let stripe = Receiver::new("stripe", STRIPE_SECRET).await;
        stripe.check_delivery(&[("stripe-signature", &header)], &stripe_event(2)).await;
    }
    let stripe = Receiver::new("stripe", STRIPE_SECRET).await;
    let downgraded = format!("t={TIME},{}", STRIPE_V1.replace("v1", "v0"));
    for header in [downgraded, format!("t=1798000001,{STRIPE_V1}"), STRIPE_V1.to_owned()] {
        stripe.refusal(&[("stripe-signature", &header)], &stripe_event(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_of_stripe_is_known_by_its_id_although_its_body_changes() {
    let stripe = Receiver::new("stripe", STRIPE_SECRET).await;
    let send = async |header: &str, body: &str| stripe.send(&[("stripe-signature", header)], body).await.unwrap();
    let first = send(&format!("t={TIME},{STRIPE_V1}"), &stripe_event(2)).await;
    let retry = "t=1798000060,v1=2ca5d0b1486c745235c1a172199fa04b3b65dbfa693a1ebd560a4410b25068e2";
    assert_eq!(send(retry, &stripe_event(1)).await, first);
    let next = "t=1798000000,v1=f1e849352337c3986fb5e4090a9ffb5661a5701699f4b42d4256e26099433074";
    assert_ne!(send(next, r#"{"id":"evt_2","object":"event"}"#).await, first);
}

const SLACK_SECRET: &str = "8f742231b10e8888abcd99yyyzzz85a5";

fn slack_headers<'a>(time: &'a str, signature: &'a str) -> Vec<(&'static str, &'a str)> {
    vec![("x-slack-request-timestamp", time), ("x-slack-signature", signature)]
}

#[tokio::test(start_paused = true)]
async fn an_event_of_slack_is_known_by_its_id() {
    let body = r#"{"type":"event_callback","event_id":"Ev1","event":{"type":"message"}}"#;
    let first = slack_headers(TIME, "v0=109d8c5d957171f2eda9fdc60e85a2df60ee0035437371c3ee51d808d19783ad");
    let retry = slack_headers("1798000060", "v0=b3fb1174864c5e0c8f6b05844954f0cd2fe9cbb636fdff5bd0e31adbd2a82edc");
    let slack = Receiver::new("slack", SLACK_SECRET).await;
    slack.check_delivery(&first, body).await;
    assert_matches!(slack.send(&retry, body).await, Ok(WebhookResponse::Accepted(_)));
    assert_eq!(slack.bench.count_calls().await, 1);
}

#[tokio::test(start_paused = true)]
async fn slack_gets_its_challenge_back_and_an_empty_answer_to_commands() {
    let slack = Receiver::new("slack", SLACK_SECRET).await;
    let body = r#"{"token":"t","challenge":"3eZbrw1aBm2r","type":"url_verification"}"#;
    let signed = slack_headers(TIME, "v0=cd84375fcb2b70f78094c65dce9693680d9313fc072a253b9bace188a599145f");
    assert_eq!(slack.send(&signed, body).await, Ok(WebhookResponse::SlackChallenge("3eZbrw1aBm2r".to_owned())));
    slack.refusal(&signed, &body.replace("3eZ", "<b>")).await;
    assert_eq!(slack.bench.count_calls().await, 0);

    let mut command = slack_headers(TIME, "v0=c1b53270e999780128a1676386831efde3feccdaac82d4a41c28e207007cdb6e");
    command.push(("content-type", "application/x-www-form-urlencoded; charset=utf-8"));
    let answer = slack.send(&command, "command=%2Fdeploy&text=shop").await;
    assert!(matches!(answer, Ok(WebhookResponse::Acknowledged(_))), "{answer:?}");
    assert_eq!(slack.send(&command, "command=%2Fdeploy&text=shop").await, answer);
}

const STANDARD_KEY: &str = "yMnKy8zNzs/Q0dLT1NXW19jZ2tvc3d7f4OHi4+Tl5uc=";

#[tokio::test(start_paused = true)]
async fn standard_webhooks_have_two_sets_of_headers_and_several_forms_of_keys() {
    let signature = "v1,AAAA v1a,AAAA v1,RAaZMyVpIbCKPcYx431b7D+qfJh8xzc1JNMU2o62vYU=";
    let prefixed = format!("whsec_{STANDARD_KEY}");
    for (format, secret, signature) in [
        ("standard", prefixed.as_str(), signature),
        ("svix", STANDARD_KEY, signature),
        ("standard", prefixed.trim_end_matches('='), signature),
        // Signed with the text itself, although that is valid base64.
        ("standard", "plaintext123", "v1,vdIcfPF4B3PH65ki7mA31pETaCwp5g+FdsEqKsc7izY="),
    ] {
        for names in
            [["webhook-id", "webhook-timestamp", "webhook-signature"], ["svix-id", "svix-timestamp", "svix-signature"]]
        {
            let headers: Vec<_> = names.into_iter().zip(["msg_1", TIME, signature]).collect();
            Receiver::new(format, secret).await.check_delivery(&headers, r#"{"type":"user.created"}"#).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_challenge_of_standard_webhooks_is_answered_without_a_call() {
    let standard = Receiver::new("standard", &format!("whsec_{STANDARD_KEY}")).await;
    let expected = WebhookResponse::StandardChallenge("v1,swpekgjU32masa5R+rU7BW8W+Fn5/uVJz3YX7QwzGwg=".to_owned());
    assert_eq!(standard.send(&[("webhook-challenge", "c-123")], "{}").await, Ok(expected));
    assert_eq!(standard.bench.count_calls().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_delivery_in_another_format_is_told_which_one_to_set() {
    let standard = Receiver::new("standard", STRIPE_SECRET).await;
    let why = standard.refusal(&[("stripe-signature", STRIPE_V1)], "{}").await;
    assert!(why.contains("format = \"stripe\"") && !why.contains("secret"), "{why}");
}

/// The example in GitHub's documentation.
#[tokio::test(start_paused = true)]
async fn other_services_sign_the_body_alone() {
    let secret = "It's a Secret to Everybody";
    let digits = "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
    let prefixed = format!("sha256={digits}");
    let hmac = json!({ "secret": "key", "format": "hmac", "id": "x-id" });
    for (spec, id, name, signature) in [
        (json!({ "secret": "key", "format": "github" }), "x-github-delivery", "x-hub-signature-256", prefixed.as_str()),
        (hmac.clone(), "x-id", "x-signature", &prefixed),
        (hmac.clone(), "x-id", "x-signature", digits),
        (hmac, "x-id", "x-signature", "dXEH6g6yUJ/CESIczphLijdXC211hsIsRvQ3nIsEPhc="),
    ] {
        let headers = [(name, signature), (id, "7")];
        Receiver::with_spec(spec.clone(), "another secret").await.refusal(&headers, "Hello, World!").await;
        let receiver = Receiver::with_spec(spec, secret).await;
        receiver.refusal(&headers, "Hello, World?").await;
        receiver.refusal(&[(name, "sha256=75")], "Hello, World!").await;
        let first = receiver.send(&headers, "Hello, World!").await.unwrap();
        assert_eq!(receiver.send(&headers, "Hello, World!").await, Ok(first), "{signature}");
    }
}
