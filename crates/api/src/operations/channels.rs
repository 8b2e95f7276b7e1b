//! Publishing to channels.

use std::sync::Arc;

use onrush_channels::{ChannelName, Event, EventId};

use super::acquire_permit;
use crate::{Api, ApiError};

impl Api {
    /// Publishes an event and records it in the audit log, without its data. The caller has checked the permission.
    pub(crate) async fn publish_event(
        self: &Arc<Self>,
        channel: ChannelName,
        event: Event,
    ) -> Result<EventId, ApiError> {
        let permit = acquire_permit(&self.publications, "publications")?;
        let channels = Arc::clone(&self.deps.channels);
        self.run_owned(permit, async move { Ok(channels.publish(&channel, event).await?) }).await
    }
}
