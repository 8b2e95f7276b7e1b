//! Resource policies, stored for tools that write and read them. They grant nothing: access is controlled by access
//! keys and by filters on routes.

use std::sync::Arc;

use onrush_api::Api;
use onrush_catalog::Function;
use onrush_lambda::{ErrorKind, LambdaError};
use serde_json::{Map, Value, json as document};

use super::{
    LambdaResult,
    configuration::lambda_name,
    reply::{json, missing_resource, no_content},
    request::LambdaRequest,
    revision::{last_change, outdated_policy, revision_id},
    stored_documents::StoredDocuments,
};

const STATEMENTS: StoredDocuments = StoredDocuments("policy");

/// Members of a request that become conditions, with the operator and the key of the condition.
const CONDITIONS: [(&str, &str, &str); 6] = [
    ("SourceArn", "ArnLike", "AWS:SourceArn"),
    ("SourceAccount", "StringEquals", "AWS:SourceAccount"),
    ("PrincipalOrgID", "StringEquals", "aws:PrincipalOrgID"),
    ("FunctionUrlAuthType", "StringEquals", "lambda:FunctionUrlAuthType"),
    ("EventSourceToken", "StringEquals", "lambda:EventSourceToken"),
    ("InvokedViaFunctionUrl", "Bool", "lambda:InvokedViaFunctionUrl"),
];

/// The policy of a function, or of one of its versions or aliases, which have policies of their own.
struct Policy {
    function: Arc<Function>,
    /// Empty for the function itself.
    qualifier: String,
    arn: String,
    revision: String,
    statements: Vec<Value>,
}

/// The name of a stored statement.
fn stored_name(qualifier: &str, id: &str) -> String {
    format!("{qualifier}:{id}")
}

/// The policy of the function, or of its version or alias with this qualifier.
pub(super) fn statements(function: &Function, qualifier: &str) -> Vec<Value> {
    let prefix = stored_name(qualifier, "");
    let all = STATEMENTS.all(function).into_iter().filter(|(name, _)| name.starts_with(&prefix));
    all.map(|(_, statement)| statement).collect()
}

impl Policy {
    async fn find(api: &Api, request: &LambdaRequest) -> Result<Self, LambdaError> {
        let named = request.function_name()?;
        let function = request.readable_function(api, &named).await?;
        let arn = request.region.arn(&lambda_name(&function), named.qualifier.as_deref());
        let qualifier = named.qualifier.unwrap_or_default();
        let changed = last_change(&function, &qualifier).ok_or_else(|| LambdaError::function_not_found(&arn))?;
        let revision = revision_id(&function, &qualifier, changed);
        let statements = statements(&function, &qualifier);
        Ok(Self { function, qualifier, arn, revision, statements })
    }

    /// Refuses if the client has read another state of the policy.
    fn check_revision(&self, seen: Option<&str>) -> Result<(), LambdaError> {
        if seen.is_none_or(|seen| seen == self.revision) { Ok(()) } else { Err(outdated_policy()) }
    }

    /// Stores a statement, or removes it. For a client that sent a revision, the policy must still be the one that
    /// [`Self::check_revision`] has seen; a new statement's id must still be free.
    async fn store(
        &self,
        api: &Arc<Api>,
        request: &LambdaRequest,
        name: &str,
        statement: Option<&Value>,
        seen: Option<&str>,
    ) -> Result<(), LambdaError> {
        let whole_policy = stored_name(&self.qualifier, "");
        let unchanged = if seen.is_some() { Some(whole_policy.as_str()) } else { statement.map(|_| name) };
        let stored = STATEMENTS.set(api, request, &self.function, name, statement, unchanged).await;
        stored.map_err(|error| match error.kind {
            ErrorKind::ResourceConflict if seen.is_some() => outdated_policy(),
            _ => error,
        })
    }
}

pub(super) async fn add(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let document: Map<String, Value> = request.document()?;
    let policy = Policy::find(api, request).await?;
    let text = |member: &str| document.get(member).and_then(Value::as_str);
    let (Some(id), Some(action), Some(principal)) = (text("StatementId"), text("Action"), text("Principal")) else {
        return Err(LambdaError::constraint_violation(
            "null",
            "statementId",
            "StatementId, Action and Principal must not be null",
        ));
    };
    let seen = text("RevisionId");
    let is_new = !request.is_repeated(api, 1).await;
    policy.check_revision(seen.filter(|_| is_new))?;
    let name = stored_name(&policy.qualifier, id);
    if is_new && STATEMENTS.get(&policy.function, &name).is_some() {
        let why = format!(
            "The statement id ({id}) provided already exists. Please provide a new statement id, or remove the \
            existing statement."
        );
        return Err(LambdaError::new(ErrorKind::ResourceConflict, why));
    }
    // Accounts are numbers, and users and roles are ARNs.
    let is_service = principal.contains('.') && !principal.starts_with("arn:");
    let mut statement = document!({
        "Sid": id, "Effect": "Allow", "Action": action, "Resource": policy.arn,
        "Principal": if is_service { document!({ "Service": principal }) } else { document!({ "AWS": principal }) },
    });
    for (member, operator, key) in CONDITIONS {
        match document.get(member) {
            Some(Value::String(value)) => statement["Condition"][operator][key] = value.as_str().into(),
            // Values of conditions are text.
            Some(Value::Bool(value)) => statement["Condition"][operator][key] = value.to_string().into(),
            _ => {}
        }
    }
    policy.store(api, request, &name, Some(&statement), seen).await?;
    json(201, &document!({ "Statement": statement.to_string() }))
}

pub(super) async fn get(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let policy = Policy::find(api, request).await?;
    if policy.statements.is_empty() {
        return Err(missing_resource());
    }
    let Policy { revision, statements, .. } = policy;
    let policy = document!({ "Version": "2012-10-17", "Id": "default", "Statement": statements }).to_string();
    json(200, &document!({ "Policy": policy, "RevisionId": revision }))
}

pub(super) async fn remove(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let policy = Policy::find(api, request).await?;
    let name = stored_name(&policy.qualifier, &request.path.part);
    let seen = request.query("RevisionId");
    if !request.is_repeated(api, 1).await {
        STATEMENTS.get(&policy.function, &name).ok_or_else(missing_resource)?;
        policy.check_revision(seen)?;
    }
    policy.store(api, request, &name, None, seen).await?;
    no_content()
}
