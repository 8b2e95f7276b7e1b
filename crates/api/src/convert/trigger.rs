//! Conversions of triggers. Their definition is a JSON object in all protocols.

use std::collections::BTreeMap;

use onrush_async_calls::TriggerStatus;
use onrush_proto::v1;
use onrush_types::{Label, TriggerSpec};

use crate::{
    ApiError,
    operations::TriggersRequest,
    parse::{field, function_name, request_id},
};

/// A request to replace the triggers of a function.
pub(crate) fn triggers_request(request: v1::SetTriggersRequest) -> Result<TriggersRequest, ApiError> {
    let v1::SetTriggersRequest { namespace, function, triggers, request_id: request } = request;
    let mut read = BTreeMap::new();
    for v1::TriggerDefinition { name, spec } in triggers {
        let label: Label = field("name", &name)?;
        let spec: TriggerSpec =
            serde_json::from_str(&spec).map_err(|error| ApiError::bad_request(format!("trigger {label}: {error}")))?;
        if read.insert(label, spec).is_some() {
            return Err(ApiError::bad_request(format!("trigger {name}: is there twice")));
        }
    }
    Ok(TriggersRequest {
        function: function_name(&namespace, &function)?,
        triggers: read,
        request: request_id(&request)?,
    })
}

/// A trigger with what it has done.
pub(crate) fn trigger_to_wire(trigger: &TriggerStatus) -> v1::Trigger {
    v1::Trigger {
        namespace: trigger.function.namespace.to_string(),
        function: trigger.function.name.to_string(),
        name: trigger.name.to_string(),
        kind: trigger.spec.source.kind().to_owned(),
        // Fails only for maps whose keys are not text, which triggers do not have.
        spec: serde_json::to_string(&trigger.spec).unwrap_or_default(),
        state: trigger.state.name().to_owned(),
        last_error: trigger.last_error.clone().unwrap_or_default(),
        last_error_ms: trigger.last_error_ms,
        paused: trigger.is_paused,
        next_ms: trigger.next_ms,
        last_ms: trigger.last_ms,
        last_call: trigger.last_call.map(|id| id.to_string()).unwrap_or_default(),
        last_state: trigger.last_state.unwrap_or_default().to_owned(),
    }
}
