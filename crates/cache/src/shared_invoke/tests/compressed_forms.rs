//! The compressed forms of stored replies.

use futures::future::BoxFuture;
use onrush_invoke::{Compression, CompressionLevel, ContentCoding};

use super::*;
use crate::PurgeSelection;

/// Puts the coding before the text, and leaves pictures as they are.
pub(super) fn compress(compression: Compression, response: Response<Body>) -> BoxFuture<'static, Response<Body>> {
    Box::pin(async move {
        if response.headers().contains_key(header::CONTENT_TYPE) {
            return response;
        }
        let (mut head, body) = response.into_parts();
        let coding = compression.coding.name();
        head.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding));
        let text = String::from_utf8(body.collect(99).await.unwrap().into()).unwrap();
        Response::from_parts(head, Body::whole(format!("{coding} {text}")))
    })
}

fn accepting(coding: ContentCoding) -> SharingOptions {
    SharingOptions { compression: Some(Compression { coding, level: CompressionLevel::Fast, min_size: 0 }), ..cached() }
}

/// The body of the third request, when the reply and its form are stored.
async fn fetch_settled(shared: &CachingInvoke, sharing: &SharingOptions) -> String {
    for _ in 0..2 {
        fetch(shared, sharing, &[]).await;
        settle().await;
    }
    fetch(shared, sharing, &[]).await.2
}

#[tokio::test(start_paused = true)]
async fn each_client_gets_its_form_of_the_current_reply() {
    let shared = shared(&FakeFunction::slow(&[("cache-control", "max-age=60")]));
    let gzip = accepting(ContentCoding::Gzip);
    assert_eq!(fetch_settled(&shared, &gzip).await, "gzip reply 1");
    assert_eq!(fetch_settled(&shared, &accepting(ContentCoding::Zstd)).await, "zstd reply 1");
    assert_eq!(fetch_settled(&shared, &cached()).await, "reply 1");
    assert_eq!(fetch(&shared, &gzip, &[("range", "bytes=0-1")]).await.2, "re");

    sleep(Duration::from_secs(30)).await;
    assert_eq!(fetch(&shared, &gzip, &[]).await, (200, "onrush; hit; ttl=30".into(), "gzip reply 1".into()));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(fetch_settled(&shared, &gzip).await, "gzip reply 2");

    let selection = PurgeSelection { urls: vec!["/x".into()], ..PurgeSelection::default() };
    shared.context.deps.purges.purge(&"default".parse().unwrap(), selection).await.unwrap();
    assert_eq!(fetch_settled(&shared, &gzip).await, "gzip reply 3");
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_is_not_compressed_is_stored_once() {
    let shared = shared(&FakeFunction::slow(&[("cache-control", "max-age=60"), ("content-type", "image/png")]));
    assert_eq!(fetch_settled(&shared, &accepting(ContentCoding::Gzip)).await, "reply 1");
    assert_eq!(shared.context.replies.enforce_limits().1, 1);
}
