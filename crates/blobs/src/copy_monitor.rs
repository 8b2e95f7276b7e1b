//! Watches the members. One node surveys the copies after each change and at an interval, and reports the result as
//! metrics. That also completes uploads whose node did not know of the change yet.

use std::{convert::Infallible, sync::Arc, time::Duration};

use onrush_types::Backoff;
use tokio::{sync::watch, time::sleep};
use tracing::{debug, error, info};

use crate::{CopySurvey, placement::Placement, store::StoreState};

/// How often the time that members have been dead is checked.
const MEMBER_INTERVAL: Duration = Duration::from_secs(5);

/// The time between a change and its survey, in which gossip spreads it and the holders repair most copies.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// The time between two surveys while copies are missing.
const BACKOFF: Backoff = Backoff { initial: SETTLE_TIME, max: Duration::from_secs(30) };

impl StoreState {
    /// Publishes each change of the storage nodes. Other members come and go without a repair or a survey.
    pub(crate) async fn watch_members(&self, placements: &watch::Sender<Placement>) -> Infallible {
        let mut links = self.links.clone();
        loop {
            tokio::select! {
                Ok(()) = links.catalog.changed() => {}
                Ok(()) = links.view.changed() => {}
                Ok(()) = links.voters.changed() => {}
                () = sleep(MEMBER_INTERVAL) => {}
            }
            let placement = self.placement();
            if !placements.borrow().has_same_storage(&placement) {
                placements.send_replace(placement);
            }
        }
    }

    pub(crate) async fn monitor_copies(self: &Arc<Self>, mut placements: watch::Receiver<Placement>) -> Infallible {
        let mut reported = Arc::default();
        let mut backoff = Duration::ZERO;
        loop {
            sleep(SETTLE_TIME.min(self.config.repair_interval)).await;
            let first = placements.borrow_and_update().storage().find(|member| member.is_alive).copied();
            let outcome = if first.is_some_and(|member| member.id == self.links.me) {
                self.survey_copies(Duration::ZERO).await
            } else {
                Ok(Arc::default())
            };

            let is_complete =
                outcome.as_ref().is_ok_and(|survey| survey.missing_copies == 0 && survey.to_hand_over.is_empty());
            match outcome {
                Ok(survey) => {
                    self.report_survey(&reported, &survey);
                    reported = survey;
                }
                Err(error) => debug!(content = self.content.label(), %error, "copies not counted, retrying"),
            }

            let interval = self.config.repair_interval;
            let pause = if is_complete { interval } else { backoff.min(interval) };
            backoff = if is_complete { Duration::ZERO } else { BACKOFF.next_delay(backoff) };
            tokio::select! {
                Ok(()) = placements.changed() => backoff = Duration::ZERO,
                () = sleep(pause) => {}
            }
        }
    }

    fn report_survey(&self, previous: &CopySurvey, survey: &CopySurvey) {
        let content = self.content.label();
        let CopySurvey { missing_copies, unavailable, examples, .. } = survey;
        self.metrics.missing_copies.set(*missing_copies as f64);
        self.metrics.unavailable.set(*unavailable as f64);
        if *unavailable > previous.unavailable {
            error!(content, files = unavailable, ?examples, "no responding node has a copy of files in use");
        } else if *missing_copies > 0 && previous.missing_copies == 0 {
            info!(content, files = missing_copies, "files have too few copies");
        }
    }
}
