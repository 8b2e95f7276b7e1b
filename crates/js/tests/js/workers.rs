//! What only Workers have: the syntax of service workers, and streams of a fixed length.

use http::header::CONTENT_LENGTH;

use crate::fixture::{JsFixture, read_text};

#[tokio::test]
async fn the_first_listener_that_responds_handles_a_request() {
    let code = "
        addEventListener('fetch', (event) => {
          if (event.request.url.endsWith('/a')) event.respondWith(new Response('first'));
        });
        self.addEventListener('fetch', { handleEvent(event) {
          if (!event.request.url.endsWith('/none')) event.respondWith(Promise.resolve(new Response('second')));
        } });";
    let fixture = JsFixture::new();
    let function = fixture.deploy(code).await;
    assert_eq!([function.text("/a").await, function.text("/b").await], ["first", "second"]);

    assert!(function.get("/none").await.is_err());
    assert!(fixture.log.text().contains("no listener has called respondWith"), "{}", fixture.log.text());
}

#[tokio::test]
async fn a_stream_of_a_fixed_length_declares_it_and_fails_with_another() {
    let code = "
        const send = (text) => {
          const { readable, writable } = new FixedLengthStream(3);
          new Response(text).body.pipeThrough(new IdentityTransformStream()).pipeTo(writable).catch(() => {});
          return new Response(readable);
        };
        export default async (request) => {
          if (request.url.endsWith('/exact')) return send('abc');
          return new Response(await Promise.all(['ab', 'abcd'].map((text) => send(text).text().catch(String))));
        }";
    let fixture = JsFixture::new();
    let function = fixture.deploy(code).await;
    let exact = function.get("/exact").await.unwrap();
    assert_eq!(exact.headers()[CONTENT_LENGTH], "3");
    assert_eq!(read_text(exact).await, "abc");

    let errors = function.text("/other").await;
    assert!(errors.contains("fewer than its 3") && errors.contains("more than its 3"), "{errors}");
}
