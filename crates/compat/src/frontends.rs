//! Both APIs as frontends of `onrush-api`.

use std::sync::Arc;

use http::Method;
use onrush_api::frontend::Frontends;
use onrush_lambda::{KeyRing, LambdaOperation, ResourcePath};

use crate::{lambda, openfaas};

/// The APIs of AWS Lambda and OpenFaaS. `keys` are those for signatures of the Lambda API. Without keys requests need
/// no signature, but private clusters refuse signed ones.
pub fn build_frontends(keys: Option<Arc<KeyRing>>) -> Frontends {
    Frontends { routes: openfaas::routes(), signed_api: Some(lambda::signed_api(keys)), is_call }
}

/// Whether a request calls a function.
pub(crate) fn is_call(method: &Method, path: &str) -> bool {
    match ResourcePath::of(method, path).map(|resource| resource.operation) {
        Some(operation) => matches!(
            operation,
            LambdaOperation::Invoke | LambdaOperation::InvokeWithResponseStream | LambdaOperation::InvokeAsync
        ),
        // A DELETE cancels an asynchronous call.
        None => path.starts_with("/function/") || (path.starts_with("/async-function/") && method != Method::DELETE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invocations_are_calls() {
        for (line, expected) in [
            ("POST /2015-03-31/functions/hello/invocations", true),
            ("POST /2015-03-31/functions/", false),
            ("DELETE /2015-03-31/functions/invocations", false),
            ("POST /function/hello", true),
            ("POST /async-function/hello", true),
            ("DELETE /async-function/0190163d-8694-739b-aea5-966c26f8ad91", false),
            ("POST /system/functions", false),
        ] {
            let (method, path) = line.split_once(' ').unwrap();
            assert_eq!(is_call(&method.parse().unwrap(), path), expected, "{line}");
        }
    }

    #[tokio::test]
    async fn pages_of_other_sites_change_nothing_through_these_apis() {
        use tower::ServiceExt as _;

        let bench = crate::testing::bench();
        for path in ["/2015-03-31/functions", "/2015-03-31/functions/hello/versions", "/system/secrets"] {
            // The second host is a name of the other site that leads to the node.
            for (host, origin) in [("node1:7070", "http://other.test"), ("other.test:7070", "http://other.test:7070")] {
                let request = http::Request::post(path).header("host", host).header("origin", origin);
                let request = request.body(axum::body::Body::from(r#"{"name": "key", "value": "1"}"#)).unwrap();
                let response = bench.api.router().unwrap().oneshot(request).await.unwrap();
                assert_eq!(response.status(), 403, "{path} at {host}");
            }
        }
    }
}
