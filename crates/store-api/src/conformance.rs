//! What every object store must do. The tests of each implementation call [`check_object_store`].

use std::{assert_matches, ops::Range};

use bytes::Bytes;
use futures::{future::join_all, stream};
use http::HeaderValue;
use http_body::Frame;
use http_body_util::StreamBody;
use onrush_invoke::{Body, BodyError};
use onrush_kv::{Consistency, KeyRange, StoreError};
use onrush_types::{Code, StoreName};

use crate::{NewObject, ObjectHeaders, ObjectInfo, ObjectName, ObjectStore, Preconditions};

/// Uploads that race for one name.
const RACING_UPLOADS: usize = 20;

/// Checks an empty store.
///
/// # Panics
/// If it does something else than it should.
pub async fn check_object_store(objects: &dyn ObjectStore) {
    check_reads(objects).await;
    check_lists(objects).await;
    check_limits(objects).await;
    check_headers(objects).await;
    check_broken_uploads(objects).await;
    check_conditions(objects).await;
    check_races(objects).await;
}

fn name(key: &str) -> ObjectName {
    let label = |text: &str| text.parse().expect("a label");
    ObjectName { store: StoreName::new(label("shop"), label("photos")), key: key.parse().expect("a key") }
}

fn new_object(body: Body) -> NewObject {
    NewObject::new("image/png", body)
}

/// A body that does not say how large it is.
fn streamed(content: &Bytes) -> Body {
    let chunks: Vec<_> = content.chunks(100_000).map(Bytes::copy_from_slice).collect();
    Body::stream(StreamBody::new(stream::iter(chunks.into_iter().map(|chunk| Ok::<_, BodyError>(Frame::data(chunk))))))
}

async fn put(objects: &dyn ObjectStore, key: &str, content: &Bytes) -> ObjectInfo {
    objects.put(&name(key), new_object(streamed(content))).await.expect("the object is stored")
}

async fn find(objects: &dyn ObjectStore, key: &str) -> Option<ObjectInfo> {
    objects.head(&name(key), Consistency::Fresh).await.expect("the store answers")
}

async fn read(objects: &dyn ObjectStore, object: &ObjectInfo, range: Option<Range<u64>>) -> Bytes {
    let body = objects.read(object, range).await.expect("the object can be read");
    body.collect(usize::MAX).await.expect("the object is complete")
}

async fn check_reads(objects: &dyn ObjectStore) {
    let large: Bytes = (0..9_500_000_u32).map(|number| number.to_le_bytes()[usize::from(number % 3 == 0)]).collect();
    for content in [Bytes::new(), Bytes::from_static(b"0123456789"), large] {
        let stored = put(objects, "a/b c", &content).await;
        assert_eq!((stored.size, stored.content_type.as_str()), (content.len() as u64, "image/png"));
        assert_eq!(find(objects, "a/b c").await.as_ref(), Some(&stored));
        assert!(read(objects, &stored, None).await == content, "{} bytes", content.len());
        if stored.size > 5 {
            let end = content.len() - 1;
            assert!(read(objects, &stored, Some(3..stored.size - 1)).await == content[3..end]);
        }
    }
    assert_eq!(objects.delete(&name("a/b c")).await, Ok(true));
    assert_eq!(objects.delete(&name("a/b c")).await, Ok(false));
    assert_eq!(find(objects, "a/b c").await, None);
}

async fn check_lists(objects: &dyn ObjectStore) {
    for key in ["list/b", "list/a", "other", "list/c"] {
        put(objects, key, &Bytes::from_static(b"x")).await;
    }
    let list = async |after: Option<&str>| {
        let after = after.map(|key| name(key).key);
        let range = KeyRange { prefix: "list/".to_owned(), after, limit: 2 };
        let page = objects.list(&name("a").store, &range, Consistency::Fresh).await.expect("the store answers");
        (page.objects.iter().map(|(key, _)| key.to_string()).collect::<Vec<_>>(), page.has_more)
    };
    assert_eq!(list(None).await, (vec!["list/a".to_owned(), "list/b".to_owned()], true));
    assert_eq!(list(Some("list/b")).await, (vec!["list/c".to_owned()], false));
}

async fn check_limits(objects: &dyn ObjectStore) {
    let content = Bytes::from_static(b"01234");
    let limited = NewObject { max_bytes: Some(4), ..new_object(streamed(&content)) };
    let refused = objects.put(&name("limited"), limited).await.map(drop);
    assert_eq!(refused.map_err(|error| error.code()), Err(Code::TooLarge));
    assert_eq!(find(objects, "limited").await, None);
}

async fn check_headers(objects: &dyn ObjectStore) {
    let headers = ObjectHeaders {
        content_disposition: HeaderValue::from_bytes("attachment; filename=\"ü.json\"".as_bytes()).ok(),
        content_encoding: Some(HeaderValue::from_static("gzip")),
        cache_control: Some(HeaderValue::from_static("max-age=60")),
        custom_metadata: Some(HeaderValue::from_static(r#"{"owner":"a"}"#)),
    };
    let object = NewObject { headers: headers.clone(), ..new_object(Body::from("x")) };
    objects.put(&name("headers"), object).await.expect("the object is stored");
    assert_eq!(find(objects, "headers").await.map(|object| object.headers), Some(headers));
}

/// An error after the last byte, as for a wrong checksum, leaves the old object.
async fn check_broken_uploads(objects: &dyn ObjectStore) {
    let old = put(objects, "broken", &Bytes::from_static(b"old")).await;
    for length in [10, 600_000] {
        let frames = [Ok(Frame::data(Bytes::from(vec![1; length]))), Err(BodyError::new(Code::BadRequest, "broken"))];
        let refused =
            objects.put(&name("broken"), new_object(Body::stream(StreamBody::new(stream::iter(frames))))).await;
        assert_eq!(refused, Err(StoreError::new(Code::BadRequest, "broken")));
        assert_eq!(find(objects, "broken").await.as_ref(), Some(&old));
    }
}

async fn check_conditions(objects: &dyn ObjectStore) {
    let put_if = async |text: &'static str, condition: Preconditions| {
        objects.put_if(&name("condition"), new_object(Body::from(text)), &condition).await
    };
    let is_conflict = |outcome: Result<ObjectInfo, StoreError>| matches!(outcome, Err(StoreError::Conflict(_)));
    let first = put_if("one", Preconditions::absent()).await.expect("there is no such object");
    assert!(is_conflict(put_if("two", Preconditions::absent()).await));
    let second = put_if("two", Preconditions::matching(first.digest)).await.expect("nothing has changed");
    assert!(is_conflict(put_if("three", Preconditions::matching(first.digest)).await));

    let delete_if = async |digest| objects.delete_if(&name("condition"), &Preconditions::matching(digest)).await;
    assert_matches!(delete_if(first.digest).await, Err(StoreError::Conflict(_)));
    assert_eq!(find(objects, "condition").await.as_ref(), Some(&second));
    assert_eq!(delete_if(second.digest).await, Ok(true));
    assert_eq!(delete_if(second.digest).await, Ok(false));
}

/// Of concurrent uploads with a condition, exactly one takes effect.
async fn check_races(objects: &dyn ObjectStore) {
    let mut condition = Preconditions::absent();
    for round in 0..3 {
        let uploads = (0..RACING_UPLOADS).map(|number| {
            let body = Body::from(format!("{round} {number}"));
            let condition = &condition;
            async move { objects.put_if(&name("race"), new_object(body), condition).await }
        });
        let winners: Vec<_> = join_all(uploads).await.into_iter().flatten().collect();
        assert_eq!(winners.len(), 1, "uploads with {condition:?} that took effect");
        assert_eq!(find(objects, "race").await.as_ref(), winners.first());
        condition = Preconditions::matching(winners[0].digest);
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_store_in_memory_conforms() {
        super::check_object_store(&crate::fake::FakeObjectStore::default()).await;
    }
}
