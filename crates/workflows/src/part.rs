//! [`StepPart`]: one call of a step.

use std::fmt;

use onrush_types::InvocationId;
use sha2::{Digest as _, Sha256};
use uuid::Builder;

/// One of the calls of a step. Its text is the `owner` of the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StepPart {
    pub(crate) run: InvocationId,
    /// The position of the step.
    pub(crate) step: usize,
    /// The attempt of the step, counted over all steps of the run.
    pub(crate) attempt: u32,
    /// The position among the calls of the step.
    pub(crate) index: usize,
}

impl fmt::Display for StepPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { run, step, attempt, index } = self;
        write!(f, "workflow/{run}/{step}/{attempt}/{index}")
    }
}

impl StepPart {
    /// Parses a call's `owner`; `None` if the call does not belong to a workflow.
    pub(crate) fn parse(owner: &str) -> Option<Self> {
        let mut parts = owner.strip_prefix("workflow/")?.split('/');
        Some(Self {
            run: parts.next()?.parse().ok()?,
            step: parts.next()?.parse().ok()?,
            attempt: parts.next()?.parse().ok()?,
            index: parts.next()?.parse().ok()?,
        })
    }

    /// The id of the call. It is derived from the part, so no record has to list a run's calls.
    pub(crate) fn call_id(&self, begun_ms: u64) -> InvocationId {
        let digest: [u8; 32] = Sha256::digest(self.to_string()).into();
        let mut random = [0; 10];
        random.copy_from_slice(&digest[..10]);
        InvocationId(Builder::from_unix_timestamp_millis(begun_ms, &random).into_uuid())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_reads_back_and_has_a_call_of_its_own() {
        let part = StepPart { run: InvocationId::new(), step: 3, attempt: 4, index: 999 };
        assert_eq!(StepPart::parse(&part.to_string()), Some(part));
        assert_eq!(StepPart::parse("schedule/1"), None);
        assert_eq!(part.call_id(7), part.call_id(7));
        assert_ne!(part.call_id(7), StepPart { attempt: 5, ..part }.call_id(7));
    }
}
