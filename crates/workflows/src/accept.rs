//! Accepts the calls of a fan-out step in batches. Each batch records its progress, so a new leader can continue from
//! there. Pure.

use std::collections::BTreeSet;

use bytes::Bytes;
use onrush_async_calls::{
    FlowKey,
    record::{CallEnd, OrderPosition},
};
use onrush_types::{ITEMS_PER_STEP, StepFunction, WorkflowStep};
use serde_json::value::RawValue;

use crate::{
    change::{ConcurrencyControl, RunChange},
    merge::strip_byte_order_mark,
    run::{StepFailure, StepPhase},
    step_data::StepData,
};

/// Maximum number of calls per batch.
pub(crate) const MAX_CALLS: usize = 100;

/// A batch takes no further call above this size. A store accepts twice as much.
const MAX_BATCH_BYTES: usize = 512 << 10;

/// One of the calls of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartCall {
    pub(crate) function: StepFunction,
    pub(crate) input: StepData,
}

/// Splits a step into its calls. `body` is the content of `input`, and is needed only for `each`.
pub(crate) fn split_step(step: &WorkflowStep, input: &StepData, body: &Bytes) -> Result<Vec<PartCall>, StepFailure> {
    let call = |function: &StepFunction, input| PartCall { function: function.clone(), input };
    match step {
        WorkflowStep::Each { function, .. } => {
            let items = split_array(body)?;
            Ok(items.into_iter().map(|item| call(function, StepData::json(item))).collect())
        }
        WorkflowStep::All { functions, .. } => Ok(functions.iter().map(|one| call(one, input.clone())).collect()),
        WorkflowStep::Call { .. } | WorkflowStep::Wait(_) | WorkflowStep::Signal { .. } => Ok(Vec::new()),
    }
}

/// The elements of a JSON array, byte for byte.
fn split_array(body: &Bytes) -> Result<Vec<Bytes>, StepFailure> {
    let refused = |why: String| StepFailure::new(CallEnd::Permanent, &why);
    let items: Vec<&RawValue> = serde_json::from_slice(strip_byte_order_mark(body))
        .map_err(|error| refused(format!("a step with `each` needs a JSON array from the step before it: {error}")))?;
    if items.len() > ITEMS_PER_STEP {
        let count = items.len();
        return Err(refused(format!(
            "a step with `each` calls up to {ITEMS_PER_STEP} times, and got {count} elements"
        )));
    }
    Ok(items.into_iter().map(|item| Bytes::copy_from_slice(item.get().as_bytes())).collect())
}

/// Accepts the next calls of the current step, skipping calls that succeeded in an earlier attempt. Returns whether all
/// calls are now accepted.
pub(crate) fn accept_parts(
    change: &mut RunChange<'_>,
    parts: &[PartCall],
    succeeded: &BTreeSet<usize>,
    max_calls: usize,
) -> bool {
    let concurrency = match change.run.current_step() {
        Some(WorkflowStep::Each { concurrency, .. }) if parts.len() > *concurrency => Some(*concurrency),
        _ => None,
    };

    let mut accepted = change.run.phase.calls();
    let mut calls = 0;
    for (index, part) in parts.iter().enumerate().skip(accepted) {
        if calls == max_calls || change.value_bytes() > MAX_BATCH_BYTES {
            break;
        }
        accepted = index + 1;
        if succeeded.contains(&index) {
            continue;
        }
        let control = concurrency.map(|concurrency| concurrency_control(change, index, concurrency));
        change.accept_call(index, &part.function, part.input.clone(), control);
        calls += 1;
    }

    let is_complete = accepted == parts.len();
    change.run.phase = match is_complete {
        true => StepPhase::Calling { calls: accepted },
        false => StepPhase::Accepting { accepted },
    };
    if is_complete {
        // All calls may have succeeded already.
        change.enqueue_reconcile();
    }
    is_complete
}

/// Chooses the mechanism that keeps a call within its step's concurrency limit.
fn concurrency_control(change: &RunChange<'_>, index: usize, concurrency: usize) -> ConcurrencyControl {
    let name = format!("{}-{}", change.id, change.run.attempt);
    if concurrency > 1 {
        let to_u32 = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        return ConcurrencyControl::Flow(FlowKey::Step {
            name,
            concurrency: to_u32(concurrency),
            index: to_u32(index),
        });
    }
    // Calls with the same ordering key run sequentially, even across retries.
    ConcurrencyControl::Order(OrderPosition { key: format!("{name}-0"), ticket: index as u64 })
}

#[cfg(test)]
mod tests {
    use onrush_async_calls::record::StoredBody;

    use super::*;

    fn split(step: &str, body: &'static str) -> Result<Vec<PartCall>, StepFailure> {
        let body = Bytes::from(body);
        split_step(&serde_json::from_str(step).unwrap(), &StepData::json(body.clone()), &body)
    }

    #[test]
    fn each_element_is_passed_on_as_it_is_written() {
        let calls = split(r#"{"each":"a"}"#, r#" [1.0, {"b":  12345678901234567890123}, "c"] "#).unwrap();
        let bodies: Vec<_> = calls.iter().map(|call| call.input.body.clone()).collect();
        let expected = ["1.0", r#"{"b":  12345678901234567890123}"#, r#""c""#];
        assert_eq!(bodies, expected.map(|text| StoredBody::Inline(text.into())));
    }

    #[test]
    fn all_functions_get_the_same_body() {
        let calls = split(r#"{"all":["a","b@2"]}"#, "x").unwrap();
        let functions: Vec<_> = calls.iter().map(|call| call.function.to_string()).collect();
        assert_eq!(functions, ["a", "b@2"]);
        assert!(calls.iter().all(|call| call.input == StepData::json("x")));
    }

    #[test]
    fn anything_but_a_short_array_fails_the_step() {
        let long: &str = format!("[{}1]", "1,".repeat(ITEMS_PER_STEP)).leak();
        for (body, words) in [("{}", "needs a JSON array"), ("", "needs a JSON array"), (long, "1001 elements")] {
            let failure = split(r#"{"each":"a"}"#, body).unwrap_err();
            assert!(failure.reason == "permanent" && failure.why.contains(words), "{failure:?}");
        }
    }
}
