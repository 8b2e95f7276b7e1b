//! Response documents that only REST has. Those that the command line prints as well are in [`crate::views`].

use axum::Json;
use onrush_types::{InvocationId, Revision};
use serde::Serialize;
use utoipa::ToSchema;

use crate::ApiError;

pub(super) type JsonResult<T> = Result<Json<T>, ApiError>;

/// A committed change.
#[derive(Serialize, ToSchema)]
pub(super) struct Change {
    /// The catalog's revision after the change.
    revision: u64,
}

impl From<Revision> for Change {
    fn from(revision: Revision) -> Self {
        Self { revision: revision.0 }
    }
}

/// The state of a queue or a schedule.
#[derive(Serialize, ToSchema)]
pub(super) struct Paused {
    /// Whether it starts no calls.
    pub(super) paused: bool,
}

/// A call or a run that is stored, and runs later.
#[derive(Serialize, ToSchema)]
pub(super) struct AcceptedCall {
    /// The id with which to ask for its state and result.
    #[schema(value_type = String, format = "uuid")]
    pub(super) id: InvocationId,
}
