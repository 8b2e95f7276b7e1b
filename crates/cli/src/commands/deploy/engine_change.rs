//! The engines differ in what a script can observe, so an import must not move a live function from one to the other.

use onrush_proto::v1::DescribeRequest;
use onrush_types::{Code, RuntimeKind, ScriptEngine};

use super::FunctionToDeploy;
use crate::{client::ApiClient, error::CliError};

/// For a function whose settings name no engine.
pub(super) async fn refuse_engine_change(client: &ApiClient, function: &FunctionToDeploy) -> Result<(), CliError> {
    let FunctionToDeploy { name, spec, .. } = function;
    if spec.runtime != RuntimeKind::Js {
        return Ok(());
    }
    let request = DescribeRequest { namespace: name.namespace.to_string(), name: name.name.to_string(), fresh: true };
    let live = match client.functions().describe(request).await {
        // A token that may deploy does not have to allow this.
        Err(status) if matches!(status.code(), tonic::Code::NotFound | tonic::Code::PermissionDenied) => return Ok(()),
        reply => reply?.into_inner().latest.and_then(|latest| latest.spec),
    };
    let Some(live) = live.filter(|live| live.runtime == RuntimeKind::Js.name()) else { return Ok(()) };
    let old = live.engine.parse::<ScriptEngine>().unwrap_or_default();
    let new = spec.engine;
    if old == new {
        return Ok(());
    }

    let why = format!(
        "{name} runs on the engine {old}, and this deploy would move it to {new}. Calls share module variables only \
         on v8. Name the engine that you want: engine = \"{new}\" (or --engine {new}), or {old}"
    );
    Err(CliError::new(Code::Conflict, why))
}
