//! Replies of the gateway and the API before the node is ready: the process is alive, and what it waits for.

use axum::{
    Json, Router,
    body::Body,
    extract::Request,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use onrush_server::{AnyListener, Server};
use onrush_types::{Code, Origin};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::health::Health;

/// Serves one listener until `done` is cancelled.
pub(crate) async fn serve(listener: Server<AnyListener>, health: Health, done: CancellationToken) {
    let not_ready = move |request: Request| {
        let why = health.ready().err().unwrap_or_else(|| "the node became ready a moment ago; try again".to_owned());
        std::future::ready(refuse(&request, why))
    };
    let router = Router::new().route("/healthz", get(|| async { "ok\n" })).fallback(not_ready);
    listener.serve_router(router, done).await;
}

/// Builds the refusal as gRPC or as JSON, depending on the request.
fn refuse(request: &Request, why: String) -> Response {
    let content_type = request.headers().get(header::CONTENT_TYPE).map_or(&b""[..], |value| value.as_bytes());
    if content_type.starts_with(b"application/grpc") {
        // Services of the peer port will never be served here. A peer that has this port by mistake must not retry.
        let is_api_service = request.uri().path().starts_with("/onrush.v1.");
        let status = if is_api_service { Status::unavailable(why) } else { Status::unimplemented("") };
        return status.into_http::<Body>();
    }
    let error = serde_json::json!({"code": Code::Unavailable, "message": why, "origin": Origin::Platform});
    let headers = [("retry-after", "1"), ("x-onrush-error-origin", Origin::Platform.name())];
    (StatusCode::SERVICE_UNAVAILABLE, headers, Json(error)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_protocol_of_its_request() {
        let reply_to = |path: &str, content_type: &str| {
            let request =
                Request::builder().uri(path).header("content-type", content_type).body(Body::empty()).unwrap();
            refuse(&request, "looking for the cluster".to_owned())
        };
        let reply = reply_to("/onrush.v1.Cluster/Status", "application/grpc");
        let status = Status::from_header_map(reply.headers()).unwrap();
        assert_eq!((status.code(), status.message()), (tonic::Code::Unavailable, "looking for the cluster"));
        let reply = reply_to("/onrush.internal.v1.Join/Hello", "application/grpc+proto");
        assert_eq!(Status::from_header_map(reply.headers()).unwrap().code(), tonic::Code::Unimplemented);
        assert_eq!(reply_to("/v1/cluster", "application/json").status(), 503);
    }
}
