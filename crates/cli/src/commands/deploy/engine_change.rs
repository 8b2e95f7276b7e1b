//! An import must not move a live function to `v8`. The node cannot refuse that, because the request names the engine.

use onrush_api::operations::refuse_engine_change;
use onrush_proto::v1::DescribeRequest;
use onrush_types::RuntimeKind;

use super::FunctionToDeploy;
use crate::{client::ApiClient, error::CliError};

pub(super) async fn check_chosen_engine(client: &ApiClient, function: &FunctionToDeploy) -> Result<(), CliError> {
    let FunctionToDeploy { name, spec, .. } = function;
    if function.is_engine_named || spec.engine.is_snapshot() {
        return Ok(());
    }
    let request = DescribeRequest { namespace: name.namespace.to_string(), name: name.name.to_string(), fresh: true };
    let live = match client.functions().describe(request).await {
        // A token that may deploy does not have to allow this.
        Err(status) if matches!(status.code(), tonic::Code::NotFound | tonic::Code::PermissionDenied) => return Ok(()),
        reply => reply?.into_inner().latest.and_then(|latest| latest.spec),
    };
    let Some(live) = live.filter(|live| live.runtime == RuntimeKind::Js.name()) else { return Ok(()) };
    refuse_engine_change(name, live.engine.parse().unwrap_or_default(), spec.engine)
        .map_err(|refusal| CliError::new(refusal.code, refusal.message))
}
