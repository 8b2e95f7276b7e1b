//! Maps methods and paths to operations.

use http::Method;
use percent_encoding::percent_decode_str;

use crate::unsupported::{self, UnsupportedOperation};

macro_rules! operations {
    ($($name:ident),* $(,)?) => {
        /// An operation, by its name in the service model.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum LambdaOperation {
            $(#[doc = concat!("`", stringify!($name), "`.")] $name,)*
            /// The target of `Code.Location`, which is in the service model only as a link: downloads the code of a
            /// function.
            DownloadCode,
            /// An operation on a feature that Onrush lacks.
            Unsupported(UnsupportedOperation),
        }
    };
}

operations! {
    Invoke, InvokeWithResponseStream, InvokeAsync,
    CreateFunction, GetFunction, GetFunctionConfiguration, ListFunctions,
    UpdateFunctionCode, UpdateFunctionConfiguration, DeleteFunction,
    PublishVersion, ListVersionsByFunction,
    CreateAlias, GetAlias, UpdateAlias, DeleteAlias, ListAliases,
    PutFunctionConcurrency, GetFunctionConcurrency, DeleteFunctionConcurrency,
    CreateFunctionUrlConfig, GetFunctionUrlConfig, ListFunctionUrlConfigs,
    UpdateFunctionUrlConfig, DeleteFunctionUrlConfig,
    PutFunctionEventInvokeConfig, UpdateFunctionEventInvokeConfig, GetFunctionEventInvokeConfig,
    DeleteFunctionEventInvokeConfig, ListFunctionEventInvokeConfigs,
    TagResource, UntagResource, ListTags,
    AddPermission, GetPolicy, GetResourcePolicy, RemovePermission,
    GetAccountSettings,
}

/// An operation and the resource that the path names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourcePath {
    /// The operation.
    pub operation: LambdaOperation,
    /// The function as the client names it, or the ARN of a tagged resource; empty if the path has none.
    pub name: String,
    /// The alias, the policy statement or the digest of code; empty if the path has none.
    pub part: String,
}

/// Whether a path belongs to the Lambda API: the first segment of those paths is a date.
pub fn is_for_lambda(path: &str) -> bool {
    let Some((date, _)) = path.strip_prefix('/').and_then(|path| path.split_once('/')) else { return false };
    date.len() == 10
        && date
            .bytes()
            .enumerate()
            .all(|(at, byte)| if at == 4 || at == 7 { byte == b'-' } else { byte.is_ascii_digit() })
}

impl ResourcePath {
    /// Maps a method and a percent-encoded path, with or without its query, to an operation; none if Lambda has no such
    /// operation.
    pub fn of(method: &Method, target: &str) -> Option<Self> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        // Older SDKs end some paths with a slash.
        let path = path.trim_suffix('/');
        let segments: Vec<&str> = path.strip_prefix('/')?.split('/').collect();
        let (operation, name, part) = supported_operation(method.as_str(), &segments).or_else(|| {
            let (operation, function) = unsupported::find(method, path, query)?;
            Some((LambdaOperation::Unsupported(operation), function, ""))
        })?;
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(Self { operation, name: decoded(name), part: decoded(part) })
    }
}

/// An operation, the name of its function or resource, and the part of it that the path names.
fn supported_operation<'a>(method: &str, segments: &[&'a str]) -> Option<(LambdaOperation, &'a str, &'a str)> {
    use LambdaOperation as Op;
    Some(match (method, segments) {
        ("POST", ["2015-03-31", "functions"]) => (Op::CreateFunction, "", ""),
        ("GET", ["2015-03-31", "functions"]) => (Op::ListFunctions, "", ""),
        ("GET", ["2015-03-31", "code", digest]) => (Op::DownloadCode, "", *digest),
        ("GET", ["2016-08-19", "account-settings"]) => (Op::GetAccountSettings, "", ""),
        ("GET", ["2026-07-09", "resource-policy", resource]) => (Op::GetResourcePolicy, *resource, ""),
        (method, ["2015-03-31", "functions", name, rest @ ..]) => {
            let (operation, part) = function_operation(method, rest)?;
            (operation, *name, part)
        }
        (method, ["2017-03-31", "tags", resource]) => (
            by_method(method, [("POST", Op::TagResource), ("DELETE", Op::UntagResource), ("GET", Op::ListTags)])?,
            *resource,
            "",
        ),
        ("GET", ["2019-09-25", "functions", name, "event-invoke-config", "list"]) => {
            (Op::ListFunctionEventInvokeConfigs, *name, "")
        }
        (method, [date, "functions", name, rest]) => (setting_operation(method, date, rest)?, *name, ""),
        _ => return None,
    })
}

fn function_operation<'a>(method: &str, rest: &[&'a str]) -> Option<(LambdaOperation, &'a str)> {
    use LambdaOperation as Op;
    Some(match (method, rest) {
        ("POST", ["invocations"]) => (Op::Invoke, ""),
        ("GET", []) => (Op::GetFunction, ""),
        ("DELETE", []) => (Op::DeleteFunction, ""),
        ("GET", ["configuration"]) => (Op::GetFunctionConfiguration, ""),
        ("PUT", ["configuration"]) => (Op::UpdateFunctionConfiguration, ""),
        ("PUT", ["code"]) => (Op::UpdateFunctionCode, ""),
        ("POST", ["versions"]) => (Op::PublishVersion, ""),
        ("GET", ["versions"]) => (Op::ListVersionsByFunction, ""),
        ("POST", ["aliases"]) => (Op::CreateAlias, ""),
        ("GET", ["aliases"]) => (Op::ListAliases, ""),
        ("GET", ["aliases", alias]) => (Op::GetAlias, *alias),
        ("PUT", ["aliases", alias]) => (Op::UpdateAlias, *alias),
        ("DELETE", ["aliases", alias]) => (Op::DeleteAlias, *alias),
        ("POST", ["policy"]) => (Op::AddPermission, ""),
        ("GET", ["policy"]) => (Op::GetPolicy, ""),
        ("DELETE", ["policy", statement]) => (Op::RemovePermission, *statement),
        _ => return None,
    })
}

/// Operations on settings, whose paths differ in their API date.
fn setting_operation(method: &str, date: &str, setting: &str) -> Option<LambdaOperation> {
    use LambdaOperation as Op;
    match (date, setting) {
        ("2021-11-15", "response-streaming-invocations") => by_method(method, [("POST", Op::InvokeWithResponseStream)]),
        ("2014-11-13", "invoke-async") => by_method(method, [("POST", Op::InvokeAsync)]),
        ("2017-10-31", "concurrency") => {
            by_method(method, [("PUT", Op::PutFunctionConcurrency), ("DELETE", Op::DeleteFunctionConcurrency)])
        }
        ("2019-09-30", "concurrency") => by_method(method, [("GET", Op::GetFunctionConcurrency)]),
        ("2021-10-31", "url") => by_method(
            method,
            [
                ("POST", Op::CreateFunctionUrlConfig),
                ("PUT", Op::UpdateFunctionUrlConfig),
                ("GET", Op::GetFunctionUrlConfig),
                ("DELETE", Op::DeleteFunctionUrlConfig),
            ],
        ),
        ("2021-10-31", "urls") => by_method(method, [("GET", Op::ListFunctionUrlConfigs)]),
        ("2019-09-25", "event-invoke-config") => by_method(
            method,
            [
                ("PUT", Op::PutFunctionEventInvokeConfig),
                ("POST", Op::UpdateFunctionEventInvokeConfig),
                ("GET", Op::GetFunctionEventInvokeConfig),
                ("DELETE", Op::DeleteFunctionEventInvokeConfig),
            ],
        ),
        _ => None,
    }
}

fn by_method<const N: usize>(method: &str, operations: [(&str, LambdaOperation); N]) -> Option<LambdaOperation> {
    operations.into_iter().find(|(name, _)| *name == method).map(|(_, operation)| operation)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(line: &str) -> Option<(LambdaOperation, String, String)> {
        let (method, path) = line.split_once(' ').unwrap();
        let ResourcePath { operation, name, part } = ResourcePath::of(&method.parse().unwrap(), path)?;
        Some((operation, name, part))
    }

    #[test]
    fn paths_are_those_of_the_service_model() {
        use LambdaOperation as Op;
        for (line, operation, name, part) in [
            ("POST /2015-03-31/functions/hello/invocations", Op::Invoke, "hello", ""),
            ("POST /2021-11-15/functions/f/response-streaming-invocations", Op::InvokeWithResponseStream, "f", ""),
            ("POST /2014-11-13/functions/f/invoke-async", Op::InvokeAsync, "f", ""),
            ("POST /2015-03-31/functions", Op::CreateFunction, "", ""),
            ("GET /2015-03-31/functions/", Op::ListFunctions, "", ""),
            ("GET /2015-03-31/functions/f", Op::GetFunction, "f", ""),
            ("PUT /2015-03-31/functions/f/code", Op::UpdateFunctionCode, "f", ""),
            ("DELETE /2015-03-31/functions/f/aliases/live", Op::DeleteAlias, "f", "live"),
            ("PUT /2017-10-31/functions/f/concurrency", Op::PutFunctionConcurrency, "f", ""),
            ("GET /2019-09-30/functions/f/concurrency", Op::GetFunctionConcurrency, "f", ""),
            ("GET /2021-10-31/functions/f/urls", Op::ListFunctionUrlConfigs, "f", ""),
            ("GET /2019-09-25/functions/f/event-invoke-config", Op::GetFunctionEventInvokeConfig, "f", ""),
            ("GET /2019-09-25/functions/f/event-invoke-config/list", Op::ListFunctionEventInvokeConfigs, "f", ""),
            ("GET /2026-07-09/resource-policy/arn%3Aaws%3Alambda%3Af", Op::GetResourcePolicy, "arn:aws:lambda:f", ""),
            (
                "GET /2018-10-31/layers/?MaxItems=1",
                Op::Unsupported(crate::UnsupportedOperation::List("Layers")),
                "",
                "",
            ),
            ("DELETE /2017-03-31/tags/arn%3Aaws%3Alambda%3Af", Op::UntagResource, "arn:aws:lambda:f", ""),
            ("GET /2016-08-19/account-settings/", Op::GetAccountSettings, "", ""),
        ] {
            assert_eq!(asked(line), Some((operation, name.to_owned(), part.to_owned())), "{line}");
        }
        for none in [
            "GET /2017-10-31/functions/f/concurrency",
            "PATCH /2015-03-31/functions",
            "GET /v1/functions",
            "GET /",
            "POST /2015-03-31/functions/f/invocations/x",
        ] {
            assert_eq!(asked(none), None, "{none}");
        }
    }

    #[test]
    fn paths_of_the_lambda_api_begin_with_a_date() {
        assert!(is_for_lambda("/2015-03-31/functions") && is_for_lambda("/2030-01-01/what/ever"));
        for other in ["/v1/functions", "/2015-03-31", "/2015-03-3a/x", "/onrush.v1.Functions/List", "/", ""] {
            assert!(!is_for_lambda(other), "{other}");
        }
    }
}
