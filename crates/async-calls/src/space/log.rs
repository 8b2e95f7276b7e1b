//! Log lines about namespaces that are out of space: the first one immediately, then a summary at intervals.

use std::{collections::BTreeMap, time::Duration};

use onrush_types::Label;
use tokio::time::Instant;
use tracing::warn;

use super::Pressure;

/// Minimum time between two reports about one namespace.
const INTERVAL: Duration = Duration::from_secs(10);

/// What has happened to a namespace since its last report.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SpaceEvents {
    pub(super) results: usize,
    /// Set if the pressure has risen.
    pub(super) pressure: Pressure,
}

#[derive(Default)]
pub(super) struct SpaceLog {
    pending: BTreeMap<Label, SpaceEvents>,
    reported: BTreeMap<Label, Instant>,
}

impl SpaceLog {
    pub(super) fn events_of(&mut self, namespace: &Label) -> &mut SpaceEvents {
        self.pending.entry(namespace.clone()).or_default()
    }

    /// Writes the reports that are due.
    pub(super) fn flush(&mut self) {
        for (namespace, SpaceEvents { results, pressure }) in self.take_due() {
            if results > 0 {
                warn!(
                    %namespace, results,
                    "namespace is out of space: oldest results deleted ([tune.calls] namespace-bytes, total-bytes)"
                );
            }
            if pressure != Pressure::None {
                let refused =
                    if pressure == Pressure::FullOfKeys { "new idempotency keys" } else { "new calls and runs" };
                warn!(
                    %namespace, refused,
                    "namespace is out of space: refusing requests ([tune.calls] namespace-bytes, total-bytes)"
                );
            }
        }
    }

    fn take_due(&mut self) -> Vec<(Label, SpaceEvents)> {
        self.reported.retain(|_, at| at.elapsed() < INTERVAL);
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.pending).into_iter().partition(|(name, _)| !self.reported.contains_key(name));
        self.pending.extend(later);
        self.reported.extend(due.iter().map(|(namespace, _)| (namespace.clone(), Instant::now())));
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn deletions_are_reported_immediately_and_then_summed_up() {
        let mut log = SpaceLog::default();
        let lab: Label = "lab".parse().unwrap();
        let delete = |log: &mut SpaceLog| {
            log.events_of(&lab).results += 1;
            log.take_due().into_iter().map(|(_, events)| events.results).collect::<Vec<_>>()
        };
        assert_eq!([delete(&mut log), delete(&mut log), delete(&mut log)], [vec![1], vec![], vec![]]);
        tokio::time::advance(INTERVAL).await;
        assert_eq!(delete(&mut log), [3]);
    }
}
