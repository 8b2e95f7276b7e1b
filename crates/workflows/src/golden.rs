//! The rows of cluster version 7, as the released build 8bc6bc6 writes them. Every later build must read them. The file
//! never changes.

use std::{sync::Arc, time::Duration};

use onrush_async_calls::{calls_store, fake::parse_rows, record::StoredBody};
use onrush_catalog::{CatalogStore as _, fake::FakeStore};
use onrush_kv::{KeyValueStore as _, fake::FakeKeyValueStore};
use onrush_types::{InvocationId, WorkflowName};

use crate::{RunState, fake::workflows, rows::RunsView, step_data::StepData};

pub(crate) const RUNS: &str = include_str!("golden/runs-7.rows");

const STEPS: &str = r#"{"steps":["list",{"each":"mail"},{"all":["a","b@2"]},{"wait":"1h"},{"signal":"paid"}]}"#;

fn order() -> WorkflowName {
    WorkflowName::new("shop".parse().unwrap(), "order".parse().unwrap())
}

fn id(number: usize) -> InvocationId {
    format!("0190163d-8694-739b-aea5-966c26f8ad{number:02x}").parse().unwrap()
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
    let view = RunsView::new(state.reader(), 2_000);
    assert_eq!(view.signal(id(2), &"paid".parse().unwrap()), Ok(Some(StepData::json("8"))));
    assert_eq!((view.outputs(id(4), 2).len(), view.failures(id(4), 3).len()), (1, 1));
}
