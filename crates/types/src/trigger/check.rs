//! What is wrong with a trigger by itself. Cron lines and time zones are checked where they are computed, because their
//! tables differ between builds.

use std::time::Duration;

use super::{ScheduleSpec, TriggerSource, TriggerSpec, WebhookFormat, WebhookSpec};
use crate::ROUTE_METHODS;

/// The range of intervals: a second to a year.
const INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(366 * 24);

/// Maximum size of the body of a schedule's request.
const MAX_BODY_BYTES: usize = 16 << 10;

/// Maximum length of a path with its query, and of a prefix.
const MAX_PATH_BYTES: usize = 1_024;

/// Maximum length of all other texts.
const MAX_TEXT_BYTES: usize = 256;

impl TriggerSpec {
    /// All problems, each of which begins with the name of the key.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = match &self.source {
            TriggerSource::Schedule(schedule) => schedule_problems(schedule),
            TriggerSource::Webhook(webhook) => webhook_problems(webhook),
            TriggerSource::Objects(objects) => text_problem("prefix", &objects.prefix, MAX_PATH_BYTES),
            TriggerSource::Nats(nats) => {
                let subject = nats.subject.as_deref().map(|subject| ("subject", subject));
                [("stream", nats.stream.as_str())]
                    .into_iter()
                    .chain(subject)
                    .flat_map(|(key, text)| name_problem(key, text))
                    .collect()
            }
        };
        let is_path = self.path.starts_with('/') && self.path.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_path || self.path.contains('#') {
            problems.push("path: must begin with / and have no spaces, such as /nightly?full=yes".to_owned());
        }
        problems.extend(text_problem("path", &self.path, MAX_PATH_BYTES));
        problems
    }
}

fn text_problem(key: &str, text: &str, max_bytes: usize) -> Vec<String> {
    if text.len() <= max_bytes {
        return Vec::new();
    }
    vec![format!("{key}: has at most {max_bytes} bytes, not {}", text.len())]
}

/// Streams and subjects: text without spaces.
fn name_problem(key: &str, text: &str) -> Vec<String> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return vec![format!("{key}: must be a name without spaces, such as ORDERS")];
    }
    text_problem(key, text, MAX_TEXT_BYTES)
}

fn schedule_problems(schedule: &ScheduleSpec) -> Vec<String> {
    let ScheduleSpec { cron, every, timezone, method, body, .. } = schedule;
    let mut problems = Vec::new();
    match (cron, every) {
        (Some(cron), None) => problems.extend(text_problem("cron", cron, MAX_TEXT_BYTES)),
        (None, Some(every)) if !INTERVALS.contains(every) => {
            problems.push(format!("every: must be between 1s and 366days, not {every:?}"));
        }
        (None, Some(_)) if timezone.is_some() => {
            problems.push("timezone: is only for cron lines; intervals do not depend on it".to_owned());
        }
        (None, Some(_)) => {}
        (None, None) | (Some(_), Some(_)) => {
            problems.push("a schedule has either cron, such as \"0 7 * * 1-5\", or every, such as \"10m\"".to_owned());
        }
    }
    problems.extend(text_problem("timezone", timezone.as_deref().unwrap_or_default(), MAX_TEXT_BYTES));
    if let Some(method) = method.as_deref().filter(|method| !ROUTE_METHODS.contains(method)) {
        let shown: String = method.chars().take(20).collect();
        problems.push(format!("method: must be one of {}, not {shown:?}", ROUTE_METHODS.join(", ")));
    }
    problems.extend(text_problem("body", body.as_deref().unwrap_or_default(), MAX_BODY_BYTES));
    problems
}

fn webhook_problems(webhook: &WebhookSpec) -> Vec<String> {
    let mut problems = Vec::new();
    for (key, header) in [("signature", &webhook.signature), ("id", &webhook.id)] {
        let Some(header) = header else { continue };
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if webhook.format != WebhookFormat::Hmac {
            problems.push(format!("{key}: is only for the format hmac; the others have their own headers"));
        } else if header.is_empty() || header.len() > MAX_TEXT_BYTES || !header.bytes().all(is_allowed) {
            problems.push(format!("{key}: must be the name of a header in lower case, such as x-signature"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn problems(document: Value) -> String {
        serde_json::from_value::<TriggerSpec>(document).unwrap().problems().join("; ")
    }

    #[test]
    fn each_problem_names_its_key() {
        let long = "x".repeat(MAX_BODY_BYTES + 1);
        for (document, key) in [
            (json!({ "schedule": {} }), "either cron"),
            (json!({ "schedule": { "cron": "* * * * *", "every": "1m" } }), "either cron"),
            (json!({ "schedule": { "every": "10ms" } }), "every: "),
            (json!({ "schedule": { "every": "1m", "timezone": "UTC" } }), "timezone: "),
            (json!({ "schedule": { "every": "1m", "method": "post" } }), "method: "),
            (json!({ "schedule": { "every": "1m", "body": long } }), "body: "),
            (json!({ "schedule": { "every": "1m" }, "path": "a" }), "path: "),
            (json!({ "webhook": { "secret": "a", "format": "github", "id": "x-id" } }), "id: "),
            (json!({ "webhook": { "secret": "a", "format": "hmac", "signature": "X Y" } }), "signature: "),
            (json!({ "objects": { "store": "a", "prefix": long } }), "prefix: "),
            (json!({ "nats": { "stream": "A B" } }), "stream: "),
            (json!({ "nats": { "stream": "A", "subject": "" } }), "subject: "),
        ] {
            let found = problems(document.clone());
            assert!(found.contains(key), "{document}: {found}");
        }
    }
}
