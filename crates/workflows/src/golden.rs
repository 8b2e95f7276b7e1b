//! The rows of cluster version 7, as the released build 8bc6bc6 writes them. Every later build must read them. The file
//! never changes.

use std::{sync::Arc, time::Duration};

use onrush_async_calls::{
    calls_store,
    fake::{format_rows, parse_rows},
    record::{CallEnd, StoredBody},
};
use onrush_catalog::{CatalogStore as _, fake::FakeStore};
use onrush_kv::{KeyValueStore as _, Write, fake::FakeKeyValueStore};
use onrush_types::{Digest, InvocationId, WorkflowName, WorkflowSpec};

use crate::{
    Config, Run, RunState, StepFailure, StepRules,
    change::RunChange,
    encoding::encode,
    fake::workflows,
    rows::{RunsView, definition_key, failure_key, output_key, set, signal_key},
    run::StoredRun,
    step_data::StepData,
};

pub(crate) const RUNS: &str = include_str!("golden/runs-7.rows");

const STEPS: &str = r#"{"steps":["list",{"each":"mail"},{"all":["a","b@2"]},{"wait":"1h"},{"signal":"paid"}]}"#;

fn order() -> WorkflowName {
    WorkflowName::new("shop".parse().unwrap(), "order".parse().unwrap())
}

fn id(number: usize) -> InvocationId {
    format!("0190163d-8694-739b-aea5-966c26f8ad{number:02x}").parse().unwrap()
}

/// The writes of a run that completes this many steps, and then makes a last change.
fn run_writes(id: InvocationId, steps: usize, last: impl FnOnce(&mut RunChange<'_>)) -> Vec<Write> {
    let catalog = FakeStore::new().watch();
    let rules = StepRules { config: Config::default(), calls: onrush_async_calls::Config::default(), catalog };
    let run = Run::new(order(), serde_json::from_str(STEPS).unwrap(), Digest([7; 32]), 1, 1_000);
    let (run, mut writes) = RunChange::start(&rules, id, run, StepData::json("{}")).into_parts();

    let mut change = RunChange::new(&rules, StoredRun { id, run, revision: 1 }, 2_000);
    (0..steps).for_each(|step| change.complete_step(StepData::json(format!("[{step}]"))));
    last(&mut change);
    writes.extend(change.into_parts().1);
    writes
}

#[test]
fn runs_are_written_as_the_released_build_writes_them() {
    let spec: WorkflowSpec = serde_json::from_str(STEPS).unwrap();
    let failure = StepFailure::new(CallEnd::Permanent, "refused");
    let mut writes = vec![set(definition_key(&order()), encode(&spec), None)];
    writes.extend(run_writes(id(1), 1, |_| {}));
    writes.extend(run_writes(id(2), 4, |_| {}));
    writes.extend(run_writes(id(3), 5, |_| {}));
    writes.extend(run_writes(id(4), 2, |change| change.fail_step(failure.clone())));
    writes.extend(run_writes(id(5), 0, |change| change.cancel()));
    writes.extend([
        set(output_key(id(4), 2, 0), StepData::json("7").encode(), Some(9_000)),
        set(failure_key(id(4), 3, 1), encode(&failure), Some(9_000)),
        set(signal_key(id(2), &"paid".parse().unwrap()), StepData::json("8").encode(), Some(9_000)),
    ]);
    assert_eq!(format_rows(&writes), RUNS);
}

#[tokio::test(start_paused = true)]
async fn the_released_rows_keep_their_meaning() {
    use RunState::{Cancelled, Failed, Finished, Running};
    let keys = Arc::new(FakeKeyValueStore::default());
    keys.write(&calls_store(), parse_rows(RUNS)).await.unwrap();
    let (workflows, _) = workflows(&keys, FakeStore::new().watch());

    assert_eq!(workflows.list(None).await.unwrap(), [(order(), serde_json::from_str(STEPS).unwrap())]);
    assert_eq!(workflows.runs(&order(), "", 0).await.unwrap().runs.len(), 5);
    for (number, state) in (1..).zip([Running, Running, Finished, Failed, Cancelled]) {
        assert_eq!(workflows.find(id(number)).await.unwrap().state, state);
    }
    let (_, result) = workflows.wait_for_end(id(3), Duration::ZERO).await.unwrap().unwrap();
    assert_eq!(result.unwrap().body, StoredBody::Inline("[4]".into()));

    let state = keys.state();
    let view = RunsView::new(&state, 2_000);
    assert_eq!(view.signal(id(2), &"paid".parse().unwrap()), Ok(Some(StepData::json("8"))));
    assert_eq!((view.outputs(id(4), 2).len(), view.failures(id(4), 3).len()), (1, 1));
}
