//! Metrics by function in Prometheus' text format. Written here, because a recorder never forgets a label.

use std::fmt::{self, Write as _};

use onrush_types::{CallOutcome, Label};

use crate::{
    history::{FunctionHistory, History},
    tally::Tally,
};

const CALLS: &str = "onrush_function_calls_total";
const DURATION: &str = "onrush_function_duration_seconds";

/// The buckets of the histogram, in microseconds and in seconds. Each is a limit of [`Durations`](crate::Durations).
const BUCKETS: [(u64, &str); 8] = [
    (500, "0.0005"),
    (2_000, "0.002"),
    (10_000, "0.01"),
    (50_000, "0.05"),
    (200_000, "0.2"),
    (1_000_000, "1"),
    (5_000_000, "5"),
    (30_000_000, "30"),
];

/// Renders the metrics of functions in namespaces that are visible. Those of functions without a name of their own are
/// visible with everything else only.
pub(crate) fn render(history: &History, is_visible: &dyn Fn(Option<&Label>) -> bool) -> String {
    let functions = history.functions.iter().filter(|(name, _)| is_visible(Some(&name.namespace)));
    let functions = functions.map(|(name, function)| (name.namespace.as_str(), name.name.as_str(), function));
    let other = is_visible(None).then_some(("", "other", &history.other));
    let mut rows: Vec<_> = functions.chain(other).filter(|(_, _, function)| function.total.calls() > 0).collect();
    if rows.is_empty() {
        return String::new();
    }
    rows.sort_by_key(|(namespace, name, _)| (*namespace, *name));
    let mut text = String::new();
    // Writing to a string cannot fail.
    write_metrics(&mut text, &rows).ok();
    text
}

fn write_metrics(text: &mut String, rows: &[(&str, &str, &FunctionHistory)]) -> fmt::Result {
    write_description(
        text,
        CALLS,
        "counter",
        "calls that this node received from clients, by `namespace`, `function` and `code`: `ok`, `server_error` for a \
         reply with a status of 500 or above, `cancelled` if the client disconnected, or an error code",
    )?;
    let codes = CallOutcome::names();
    for (namespace, name, function) in rows {
        for (code, calls) in codes.iter().zip(&function.total.outcomes).filter(|(_, calls)| **calls > 0) {
            let labels = format!("namespace=\"{namespace}\",function=\"{name}\",code=\"{code}\"");
            writeln!(text, "{CALLS}{{{labels}}} {calls}")?;
        }
    }
    writeln!(text)?;

    write_description(
        text,
        DURATION,
        "histogram",
        "time until the head of the reply, without refused calls, by `namespace` and `function`",
    )?;
    for (namespace, name, function) in rows {
        write_histogram(text, &format!("namespace=\"{namespace}\",function=\"{name}\""), &function.total)?;
    }
    writeln!(text)
}

fn write_description(text: &mut String, name: &str, kind: &str, help: &str) -> fmt::Result {
    writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}")
}

fn write_histogram(text: &mut String, labels: &str, tally: &Tally) -> fmt::Result {
    let count = tally.durations.count();
    for (limit, seconds) in BUCKETS {
        let below = tally.durations.count_up_to(limit);
        writeln!(text, "{DURATION}_bucket{{{labels},le=\"{seconds}\"}} {below}")?;
    }
    writeln!(text, "{DURATION}_bucket{{{labels},le=\"+Inf\"}} {count}")?;
    writeln!(text, "{DURATION}_sum{{{labels}}} {}", tally.total_us as f64 / 1e6)?;
    writeln!(text, "{DURATION}_count{{{labels}}} {count}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use onrush_types::{Code, FunctionName};

    use super::*;
    use crate::{history::Moment, sharded_counter::CountedCalls};

    fn history() -> History {
        let mut history = History::new(10);
        let mut counted = CountedCalls::default();
        for namespace in ["shop", "bank"] {
            let name = FunctionName::new(namespace.parse().unwrap(), "cart".parse().unwrap());
            let tally = counted.functions.entry(name).or_default();
            tally.record(CallOutcome::Replied, Duration::from_millis(2));
            tally.record(CallOutcome::Failed(Code::FunctionFailed), Duration::from_millis(600));
        }
        counted.other.record(CallOutcome::Refused(Code::Overloaded), Duration::ZERO);
        history.add(counted, Moment { elapsed: Duration::from_secs(1), now_ms: 0 });
        history
    }

    #[test]
    fn calls_and_durations_are_rendered_by_function() {
        let text = render(&history(), &|_| true);
        for line in [
            "onrush_function_calls_total{namespace=\"\",function=\"other\",code=\"overloaded\"} 1",
            "onrush_function_calls_total{namespace=\"shop\",function=\"cart\",code=\"ok\"} 1",
            "onrush_function_calls_total{namespace=\"shop\",function=\"cart\",code=\"function_failed\"} 1",
            "onrush_function_duration_seconds_bucket{namespace=\"shop\",function=\"cart\",le=\"0.0005\"} 0",
            "onrush_function_duration_seconds_bucket{namespace=\"shop\",function=\"cart\",le=\"0.002\"} 1",
            "onrush_function_duration_seconds_bucket{namespace=\"shop\",function=\"cart\",le=\"1\"} 2",
            "onrush_function_duration_seconds_bucket{namespace=\"shop\",function=\"cart\",le=\"+Inf\"} 2",
            "onrush_function_duration_seconds_sum{namespace=\"shop\",function=\"cart\"} 0.602",
            "onrush_function_duration_seconds_count{namespace=\"shop\",function=\"cart\"} 2",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        assert_eq!(text.matches("# TYPE").count(), 2);
    }

    #[test]
    fn only_visible_namespaces_are_rendered() {
        let text = render(&history(), &|namespace| namespace.is_some_and(|namespace| namespace.as_str() == "shop"));
        assert!(text.contains("shop") && !text.contains("bank") && !text.contains("other"), "{text}");
        assert_eq!(render(&history(), &|_| false), "");
    }
}
