//! Names the function that was probably meant, if a command did not find one.

use std::time::Duration;

use onrush_project::find_similar;
use onrush_proto::v1::ListRequest;
use onrush_types::{Code, DEFAULT_NAMESPACE, FunctionName, FunctionRef};
use tokio::time::timeout;

use super::{CommandContext, deploy::gateway_name};
use crate::{client::parse_function_ref, error::CliError};

/// Time limit for the list of functions, which is needed for a hint only.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds "did you mean ...?" to the error for a function that does not exist. `function` is the name as written.
pub(super) async fn add_suggestion(
    context: &CommandContext,
    function: &str,
    changes_cluster: bool,
    error: CliError,
) -> CliError {
    let CliError::Failed { code: Code::NotFound, message } = &error else { return error };
    let Ok(FunctionRef { function, .. }) = parse_function_ref(function, context.namespace.as_deref()) else {
        return error;
    };
    // A change that was meant for a preview must not be pointed at production.
    let is_confined = changes_cluster && function.namespace.as_str() != DEFAULT_NAMESPACE;
    let namespace = if is_confined { function.namespace.to_string() } else { String::new() };

    // Without an answer, or without the permission to list functions, the error is shown as it is.
    let request = ListRequest { namespace, fresh: false, ..Default::default() };
    let Ok(Ok(known)) = timeout(LIST_TIMEOUT, list_functions(context, request)).await else { return error };
    match find_similar_function(&function, &known) {
        Some(similar) => CliError::new(Code::NotFound, format!("{message}. Did you mean {}?", gateway_name(similar))),
        None => error,
    }
}

/// Says that a function does not exist, for commands that succeed without it. `None` if it exists, or if the client
/// cannot tell.
pub(super) async fn describe_if_missing(context: &CommandContext, function: &FunctionName) -> Option<String> {
    // With the namespace, a token that may not read it gets an error instead of an incomplete list.
    let request = ListRequest { namespace: function.namespace.to_string(), fresh: true, ..Default::default() };
    let known = timeout(LIST_TIMEOUT, list_functions(context, request)).await.ok()?.ok()?;
    if known.contains(function) {
        return None;
    }
    let similar = find_similar_function(function, &known).map(gateway_name);
    let suggestion = similar.map(|name| format!(". Did you mean {name}?")).unwrap_or_default();
    Some(format!("there is no function {function}{suggestion}"))
}

async fn list_functions(context: &CommandContext, request: ListRequest) -> Result<Vec<FunctionName>, CliError> {
    let functions = context.connect().await?.functions().list(request).await?.into_inner().functions;
    let names = functions
        .iter()
        .filter_map(|function| Some(FunctionName::new(function.namespace.parse().ok()?, function.name.parse().ok()?)));
    Ok(names.collect())
}

/// A function with a similar name in the same namespace, or with the same name in another one. `None` if the function
/// exists: then the error is about something else, such as its version.
fn find_similar_function<'f>(wanted: &FunctionName, known: &'f [FunctionName]) -> Option<&'f FunctionName> {
    if known.contains(wanted) {
        return None;
    }
    let in_namespace = || known.iter().filter(|function| function.namespace == wanted.namespace);
    let similar = find_similar(wanted.name.as_str(), in_namespace().map(|function| function.name.as_str()));
    similar
        .and_then(|name| in_namespace().find(|function| function.name.as_str() == name))
        .or_else(|| known.iter().find(|function| function.name == wanted.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_similar_function_or_another_namespace_is_suggested() {
        let name = |text: &str| text.parse::<FunctionRef>().unwrap().function;
        let known = ["hello", "hello.shop", "thumbnail.shop"].map(name);
        let suggest = |wanted: &str| find_similar_function(&name(wanted), &known).map(ToString::to_string);
        assert_eq!(suggest("helo").as_deref(), Some("hello.default"));
        assert_eq!(suggest("hello.20").as_deref(), Some("hello.default"), "such as `logs hello -n 20`");
        assert_eq!(suggest("thumbnail").as_deref(), Some("thumbnail.shop"));
        assert_eq!(suggest("hello"), None, "it exists");
        assert_eq!(suggest("queue"), None);
    }
}
