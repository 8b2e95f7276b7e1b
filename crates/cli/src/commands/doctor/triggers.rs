//! Whether schedules and other triggers do their work.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use onrush_proto::v1::{ListTriggersRequest, Trigger};

use super::Finding;
use crate::{client::ConnectionOptions, output::format_age};

/// An error of a trigger that is not failing is shown for this long.
const RECENT: Duration = Duration::from_hours(1);

/// Nothing is reported if the token may not ask.
pub(super) async fn check(connection: &ConnectionOptions) -> Vec<Finding> {
    let Ok(client) = connection.connect().await else { return Vec::new() };
    let Ok(listed) = client.triggers().list(ListTriggersRequest::default()).await else { return Vec::new() };
    check_triggers(&listed.into_inner().triggers, SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn check_triggers(triggers: &[Trigger], now: Duration) -> Vec<Finding> {
    let mut findings: Vec<_> = triggers.iter().filter_map(|trigger| check_trigger(trigger, now)).collect();
    let active = triggers.iter().filter(|trigger| trigger.state == "active").count();
    if findings.is_empty() && active > 0 {
        findings.push(Finding::ok("triggers", format!("{active} active")));
    }
    findings
}

fn check_trigger(trigger: &Trigger, now: Duration) -> Option<Finding> {
    let Trigger { name, namespace, state, last_error, last_error_ms, .. } = trigger;
    let name = format!("{name}.{namespace}");
    match state.as_str() {
        "failing" => {
            let remedy = "It continues by itself once that is corrected";
            Some(Finding::wrong("triggers", format!("{name} is failing: {last_error}"), remedy))
        }
        "connecting" => {
            Some(Finding::note("triggers", format!("{name} is connecting"), "Check again in a few seconds"))
        }
        _ => {
            let at_ms = last_error_ms.filter(|at_ms| now.saturating_sub(Duration::from_millis(*at_ms)) < RECENT)?;
            let found = format!("{name} had an error {} ago: {last_error}", format_age(at_ms));
            Some(Finding::note("triggers", found, "Check whether its function has missed an event"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_triggers_are_wrong_and_recent_errors_are_noted() {
        let line = |state: &str, error_hour: Option<u64>| {
            let trigger = Trigger {
                name: "orders".to_owned(),
                namespace: "shop".to_owned(),
                state: state.to_owned(),
                last_error: "no stream".to_owned(),
                last_error_ms: error_hour.map(|hour| hour * 3_600_000),
                ..Trigger::default()
            };
            check_triggers(&[trigger], Duration::from_hours(9)).iter().map(Finding::to_line).collect::<String>()
        };
        assert!(line("failing", Some(9)).starts_with("wrong triggers        orders.shop is failing: no stream"));
        assert!(line("active", Some(9)).starts_with("note  triggers        orders.shop had an error"));
        assert_eq!(line("active", Some(7)), "ok    triggers        1 active");
        assert_eq!(line("", None), "", "an older node has no states");
    }
}
