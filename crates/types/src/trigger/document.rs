//! The form of a trigger in manifests, in requests and on disk: exactly one of the kinds, and what all have in common.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{NatsSpec, ObjectsSpec, ScheduleSpec, TriggerSource, TriggerSpec, WebhookSpec};
use crate::Qualifier;

/// A trigger as users write it, with exactly one of `schedule`, `webhook`, `objects` and `nats`.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = TriggerSpec)]
pub struct TriggerDocument {
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<ScheduleSpec>,
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook: Option<WebhookSpec>,
    #[serde(skip_serializing_if = "Option::is_none")]
    objects: Option<ObjectsSpec>,
    #[serde(skip_serializing_if = "Option::is_none")]
    nats: Option<NatsSpec>,
    /// A version or an alias; none for the newest version.
    #[serde(skip_serializing_if = "Option::is_none")]
    qualifier: Option<String>,
    /// The path and query that the function sees. Default: `/`.
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
}

impl TryFrom<TriggerDocument> for TriggerSpec {
    type Error = String;

    fn try_from(document: TriggerDocument) -> Result<Self, String> {
        let TriggerDocument { schedule, webhook, objects, nats, qualifier, path } = document;
        let sources = [
            schedule.map(TriggerSource::Schedule),
            webhook.map(TriggerSource::Webhook),
            objects.map(TriggerSource::Objects),
            nats.map(TriggerSource::Nats),
        ];
        let mut sources = sources.into_iter().flatten();
        let (Some(source), None) = (sources.next(), sources.next()) else {
            return Err("a trigger has exactly one of schedule, webhook, objects and nats".to_owned());
        };
        let qualifier = qualifier.map(|text| text.parse::<Qualifier>()).transpose();
        let qualifier = qualifier.map_err(|error| format!("qualifier: {error}"))?.unwrap_or_default();
        Ok(Self { source, qualifier, path: path.unwrap_or_else(|| "/".to_owned()) })
    }
}

impl From<TriggerSpec> for TriggerDocument {
    fn from(spec: TriggerSpec) -> Self {
        let TriggerSpec { source, qualifier, path } = spec;
        let common = Self {
            qualifier: (qualifier != Qualifier::Latest).then(|| qualifier.to_string()),
            path: (path != "/").then_some(path),
            ..Self::default()
        };
        match source {
            TriggerSource::Schedule(schedule) => Self { schedule: Some(schedule), ..common },
            TriggerSource::Webhook(webhook) => Self { webhook: Some(webhook), ..common },
            TriggerSource::Objects(objects) => Self { objects: Some(objects), ..common },
            TriggerSource::Nats(nats) => Self { nats: Some(nats), ..common },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    #[test]
    fn triggers_of_all_kinds_read_back() {
        for document in [
            json!({ "schedule": { "cron": "0 7 * * 1-5", "timezone": "Europe/Berlin", "missed": "all" } }),
            json!({ "schedule": { "every": "1m 30s", "overlap": "skip", "body": "x" }, "path": "/a?b=c" }),
            json!({ "webhook": { "secret": "github-key", "format": "github" }, "qualifier": "live" }),
            json!({ "webhook": { "secret": "stripe-key", "format": "stripe" } }),
            json!({ "objects": { "store": "photos", "prefix": "in/", "on": ["put"] } }),
            json!({ "nats": { "stream": "ORDERS", "subject": "orders.*" }, "qualifier": "3" }),
        ] {
            let spec: TriggerSpec = serde_json::from_value(document.clone()).unwrap();
            assert_eq!(serde_json::to_value(&spec).unwrap(), document, "{spec:?}");
            assert_eq!(spec.problems(), Vec::<String>::new(), "{document}");
        }
        let every: TriggerSpec = serde_json::from_value(json!({ "schedule": { "every": "90s" } })).unwrap();
        assert_eq!(every.schedule().unwrap().every, Some(Duration::from_secs(90)));
    }

    #[test]
    fn a_trigger_has_exactly_one_kind() {
        for document in [
            json!({}),
            json!({ "schedule": {}, "nats": { "stream": "A" } }),
            json!({ "schedule": { "corn": "* * * * *" } }),
            json!({ "webhook": {} }),
            json!({ "objects": { "store": "A" } }),
            json!({ "nats": { "stream": "A" }, "qualifier": "A!" }),
        ] {
            assert!(serde_json::from_value::<TriggerSpec>(document.clone()).is_err(), "{document}");
        }
    }
}
