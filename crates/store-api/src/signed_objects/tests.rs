use std::sync::atomic::Ordering::SeqCst;

use http::{HeaderName, HeaderValue, header};
use onrush_kv::fake::FakeKeyValueStore;
use onrush_types::{Code, StoreName};

use super::*;
use crate::{
    ObjectName,
    fake::{FakeClock, FakeObjectStore},
};

struct Fixture {
    clock: Arc<FakeClock>,
    objects: Arc<FakeObjectStore>,
    signed: SignedObjects,
}

impl Fixture {
    /// At second 1,000.
    fn new() -> Self {
        let clock = Arc::new(FakeClock::at(1_000_000));
        let objects = Arc::new(FakeObjectStore::default());
        let signed = SignedObjects::new(objects.clone(), Arc::<FakeKeyValueStore>::default(), clock.clone());
        Self { clock, objects, signed }
    }

    /// A URL that is valid until second 4,600.
    fn sign(&self, action: UrlAction, media_type: Option<&str>, max_bytes: Option<u64>) -> String {
        self.sign_grant(&UrlGrant { media_type: media_type.map(ToOwned::to_owned), max_bytes, ..grant(action) })
    }

    fn sign_grant(&self, grant: &UrlGrant) -> String {
        grant.sign(&self.objects.url_keys(&grant.name.store)[0])
    }

    async fn send(
        &self,
        method: Method,
        url: &str,
        header: Option<(HeaderName, &str)>,
        body: &'static str,
    ) -> Result<Response<Body>, StoreError> {
        let mut request = Request::new(Body::from(body));
        *request.method_mut() = method;
        *request.uri_mut() = url.parse().unwrap();
        if let Some((name, value)) = header {
            request.headers_mut().insert(name, HeaderValue::from_str(value).unwrap());
        }
        let grant = self.signed.authorize(request.method(), request.uri())?;
        self.signed.answer(&grant, request).await
    }
}

fn grant(action: UrlAction) -> UrlGrant {
    let store = StoreName::new("shop".parse().unwrap(), "photos".parse().unwrap());
    let name = ObjectName { store, key: "a".parse().unwrap() };
    UrlGrant {
        action,
        name,
        until: 4_600,
        era: 0,
        media_type: None,
        max_bytes: None,
        ttl_seconds: None,
        filename: None,
        nonce: None,
    }
}

fn header_of(response: &Response<Body>, name: HeaderName) -> String {
    response.headers().get(name).map_or("", |value| value.to_str().unwrap()).to_owned()
}

#[tokio::test]
async fn an_upload_has_the_signed_type_and_size() {
    let fixture = Fixture::new();
    let html = Some((header::CONTENT_TYPE, "text/html"));
    let put = fixture.sign(UrlAction::Put, Some("image/png"), Some(5));
    assert_eq!(fixture.send(Method::PUT, &put, html.clone(), "12345").await.unwrap().status(), 200);
    let get = fixture.sign(UrlAction::Get, None, None);
    let read = fixture.send(Method::GET, &get, None, "").await.unwrap();
    assert_eq!(header_of(&read, header::CONTENT_TYPE), "image/png", "the signed type wins");
    assert_eq!(read.into_body().collect(9).await.unwrap(), "12345");
    let too_large = fixture.send(Method::PUT, &put, None, "123456").await.unwrap_err();
    assert_eq!(too_large.code(), Code::TooLarge);
    let pattern = fixture.sign(UrlAction::Put, Some("image/*"), None);
    let refused = fixture.send(Method::PUT, &pattern, html, "1").await.unwrap_err();
    assert!(refused.code() == Code::Forbidden && refused.to_string().contains("image/*, not text/html"), "{refused}");
    let jpeg = Some((header::CONTENT_TYPE, "IMAGE/jpeg"));
    assert_eq!(fixture.send(Method::PUT, &pattern, jpeg, "1").await.unwrap().status(), 200);
}

#[tokio::test]
async fn a_download_is_cached_until_the_url_expires() {
    let fixture = Fixture::new();
    let get = fixture.sign(UrlAction::Get, None, None);
    assert_eq!(fixture.send(Method::GET, &get, None, "").await.unwrap_err().code(), Code::NotFound);
    fixture.send(Method::PUT, &fixture.sign(UrlAction::Put, None, None), None, "12345").await.unwrap();
    for (range, status, cache_control) in [
        (None, 200, "public, max-age=3600, immutable"),
        (Some((header::RANGE, "bytes=1-2")), 206, "public, max-age=3600, immutable"),
        (Some((header::RANGE, "bytes=9-")), 416, ""),
    ] {
        let response = fixture.send(Method::GET, &get, range, "").await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(header_of(&response, header::CACHE_CONTROL), cache_control);
    }
    fixture.clock.0.store(4_599_000, SeqCst);
    let last = fixture.send(Method::HEAD, &get, None, "").await.unwrap();
    assert_eq!(header_of(&last, header::CACHE_CONTROL), "public, max-age=1, immutable");
    fixture.clock.0.store(4_600_000, SeqCst);
    assert_eq!(fixture.send(Method::GET, &get, None, "").await.unwrap_err().code(), Code::Forbidden);
}

#[tokio::test]
async fn a_signed_request_has_conditions() {
    let fixture = Fixture::new();
    let put = fixture.sign(UrlAction::Put, None, None);
    for (body, status) in [("first", 200), ("second", 412)] {
        let response = fixture.send(Method::PUT, &put, Some((header::IF_NONE_MATCH, "*")), body).await.unwrap();
        assert_eq!(response.status(), status);
    }
    let resumed = fixture.send(Method::PUT, &put, Some((header::CONTENT_RANGE, "bytes 5-8/9")), "rest").await;
    assert_eq!(resumed.unwrap_err().code(), Code::BadRequest);

    let get = fixture.sign(UrlAction::Get, None, None);
    let refused = fixture.send(Method::GET, &get, Some((header::IF_MATCH, "\"a\"")), "").await.unwrap();
    assert_eq!((refused.status().as_u16(), header_of(&refused, header::CACHE_CONTROL).as_str()), (412, ""));
    let read = fixture.send(Method::GET, &get, None, "").await.unwrap();
    assert_eq!(read.into_body().collect(9).await.unwrap(), "first");
}

#[tokio::test]
async fn an_upload_has_the_signed_ttl_and_a_download_the_signed_file_name() {
    let fixture = Fixture::new();
    let put = fixture.sign_grant(&UrlGrant { ttl_seconds: Some(60), ..grant(UrlAction::Put) });
    fixture.send(Method::PUT, &put, Some((header::CONTENT_DISPOSITION, "inline")), "x").await.unwrap();
    let stored = fixture.objects.head(&grant(UrlAction::Get).name, Consistency::Fresh).await.unwrap().unwrap();
    assert_eq!(stored.expires_ms, Some(1_060_000));

    for (filename, expected) in [(None, "inline"), (Some("a b?.txt".to_owned()), "attachment; filename=\"a b?.txt\"")] {
        let get = fixture.sign_grant(&UrlGrant { filename, ..grant(UrlAction::Get) });
        let read = fixture.send(Method::GET, &get, None, "").await.unwrap();
        assert_eq!(header_of(&read, header::CONTENT_DISPOSITION), expected);
    }
}

#[tokio::test]
async fn a_signed_url_neither_sets_nor_shows_custom_metadata() {
    let fixture = Fixture::new();
    let put = fixture.sign_grant(&grant(UrlAction::Put));
    let refused = fixture.send(Method::PUT, &put, Some((CUSTOM_METADATA, "{}")), "x").await.unwrap_err();
    assert!(refused.to_string().contains("cannot set custom-metadata"), "{refused}");

    let mut object = crate::NewObject::new("text/plain", Body::from("x"));
    object.headers.custom_metadata = "{}".parse().ok();
    fixture.objects.put(&grant(UrlAction::Get).name, object).await.unwrap();
    let read = fixture.send(Method::GET, &fixture.sign_grant(&grant(UrlAction::Get)), None, "").await.unwrap();
    assert!(read.status().is_success() && !read.headers().contains_key(CUSTOM_METADATA));
}

#[tokio::test]
async fn a_url_for_an_internal_store_is_refused() {
    let fixture = Fixture::new();
    let mut internal = grant(UrlAction::Get);
    internal.name.store.name = "onrush-calls".parse().unwrap();
    let refused = fixture.send(Method::GET, &fixture.sign_grant(&internal), None, "").await.unwrap_err();
    assert!(refused.code() == Code::Forbidden && refused.to_string().contains("internal"), "{refused}");
}

#[tokio::test]
async fn a_single_use_url_stores_one_upload_and_survives_refused_ones() {
    let fixture = Fixture::new();
    let once = UrlGrant { nonce: Some("n1".to_owned()), max_bytes: Some(4), ..grant(UrlAction::Put) };
    let url = fixture.sign_grant(&once);
    let upload = async |url: &str, header, body| {
        fixture
            .send(Method::PUT, url, header, body)
            .await
            .map(|response| response.status().as_u16())
            .map_err(|error| error.code())
    };
    assert_eq!(upload(&url, None, "too large").await, Err(Code::TooLarge));
    assert_eq!(upload(&url, Some((header::IF_MATCH, "*")), "one").await, Ok(412));
    assert_eq!(upload(&url, None, "one").await, Ok(200));
    assert_eq!(upload(&url, None, "two").await, Err(Code::Forbidden));

    assert!(fixture.objects.delete(&once.name).await.unwrap());
    for url in [url.clone(), url.replace("&once=n1", ""), url.replace("once=n1", "once=n2"), format!("{url}&once=n2")] {
        assert_eq!(upload(&url, None, "two").await, Err(Code::Forbidden), "{url}");
    }
    let next = fixture.sign_grant(&UrlGrant { nonce: Some("n2".to_owned()), ..once });
    assert_eq!(upload(&next, None, "two").await, Ok(200));
}

#[tokio::test]
async fn a_single_use_upload_whose_client_has_gone_stores_nothing_and_frees_its_url() {
    let fixture = Fixture::new();
    let once = UrlGrant { nonce: Some("n1".to_owned()), ..grant(UrlAction::Put) };
    let url = fixture.sign_grant(&once);
    let mut upload = Box::pin(fixture.send(Method::PUT, &url, None, "cancelled"));
    assert!(futures::poll!(&mut upload).is_pending());
    drop(upload);
    while tokio::runtime::Handle::current().metrics().num_alive_tasks() > 0 {
        tokio::task::yield_now().await;
    }

    assert_eq!(fixture.objects.head(&once.name, Consistency::Fresh).await, Ok(None));
    assert_eq!(fixture.send(Method::PUT, &url, None, "again").await.unwrap().status(), 200);
}
