//! Delivers some messages twice, as when a client times out and retries while its first message is still in flight.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use onrush_catalog_raft::StreamChecks;
use rand::RngExt as _;
use tonic::{Status, body::Body, service::Routes};
use tower::Service as _;

use crate::simulated_cluster::SimulatedCluster;

const RAFT_SERVICE: &str = "/onrush.internal.v1.Raft/";
/// Forwarded writes of all Raft groups, or of nodes without a replica of the stores.
const WRITE_SERVICES: [&str; 2] = ["/onrush.internal.v1.Catalog/", "/onrush.internal.v1.Stores/"];

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Answers a gRPC request. While the fault is injected, some requests are delivered a second time a while later, and
/// the second response is dropped. Function calls are never duplicated: the final checks count their executions.
pub(crate) async fn deliver<B>(
    cluster: Arc<SimulatedCluster>,
    mut routes: Routes,
    request: Request<B>,
) -> Result<Response<Body>, BoxError>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let path = request.uri().path();
    if path == StreamChecks::PATH {
        return Ok(routes.call(repeat_messages(cluster, routes.clone(), request)).await?);
    }
    let is_write = WRITE_SERVICES.iter().any(|service| path.starts_with(service));
    let may_repeat = is_write || path.starts_with(RAFT_SERVICE);
    if !may_repeat || !should_repeat(&cluster) {
        return Ok(routes.call(request).await?);
    }
    let (head, body) = request.into_parts();
    let bytes = body.collect().await.map_err(Into::into)?.to_bytes();
    deliver_later(&cluster, routes.clone(), Request::from_parts(head.clone(), Full::new(bytes.clone())));
    let response = routes.call(Request::from_parts(head, Full::new(bytes))).await?;
    // The refusal of one copy proves nothing: the other may still take effect. gRPC puts a refusal's status into the
    // head of the response.
    if is_write && response.headers().contains_key("grpc-status") {
        return Ok(Status::unknown("delivered twice, and one copy was refused").into_http());
    }
    Ok(response)
}

fn should_repeat(cluster: &SimulatedCluster) -> bool {
    cluster.duplicates_messages.load(Ordering::Relaxed) && rand::rng().random_bool(0.3)
}

fn deliver_later(cluster: &SimulatedCluster, mut routes: Routes, duplicate: Request<Full<Bytes>>) {
    cluster.count_event("messages delivered twice");
    tokio::spawn(async move {
        let delay = Duration::from_millis(rand::rng().random_range(0..1_500));
        tokio::time::sleep(delay).await;
        let Ok(response) = routes.call(duplicate).await;
        drop(response.into_body().collect().await);
    });
}

/// Some messages of a stream arrive again, each in a stream of its own.
fn repeat_messages<B>(cluster: Arc<SimulatedCluster>, routes: Routes, request: Request<B>) -> Request<Body>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let (head, body) = request.into_parts();
    let (own_head, mut unread) = (head.clone(), BytesMut::new());
    let body = body.map_frame(move |frame| {
        unread.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        // A message is a flag, its length in four bytes, and its content.
        while let [_, a, b, c, d, content @ ..] = &unread[..]
            && let length = u32::from_be_bytes([*a, *b, *c, *d]) as usize
            && length <= content.len()
        {
            let message = unread.split_to(5 + length).freeze();
            if should_repeat(&cluster) {
                deliver_later(&cluster, routes.clone(), Request::from_parts(own_head.clone(), Full::new(message)));
            }
        }
        frame
    });
    Request::from_parts(head, Body::new(body))
}
