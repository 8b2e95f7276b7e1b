//! What only Workers have: the syntax of service workers, streams of a fixed length, and servers of Node.

use http::header::CONTENT_LENGTH;
use onrush_invoke::Body;
use onrush_types::ScriptEngine;

use crate::fixture::{JsFixture, on_both_engines, read_text};

on_both_engines! {
    the_first_listener_that_responds_handles_a_request,
    a_stream_of_a_fixed_length_declares_it_and_fails_with_another,
}

async fn the_first_listener_that_responds_handles_a_request(engine: ScriptEngine) {
    let code = "
        addEventListener('fetch', (event) => {
          if (event.request.url.endsWith('/a')) event.respondWith(new Response('first'));
        });
        self.addEventListener('fetch', { handleEvent(event) {
          if (!event.request.url.endsWith('/none')) event.respondWith(Promise.resolve(new Response('second')));
        } });";
    let fixture = JsFixture::on(engine);
    let function = fixture.deploy(code).await;
    assert_eq!([function.text("/a").await, function.text("/b").await], ["first", "second"]);

    assert!(function.get("/none").await.is_err());
    assert!(fixture.log.text().contains("no listener has called respondWith"), "{}", fixture.log.text());
}

async fn a_stream_of_a_fixed_length_declares_it_and_fails_with_another(engine: ScriptEngine) {
    let code = "
        const send = (text) => {
          const { readable, writable } = new FixedLengthStream(3);
          new Response(text).body.pipeThrough(new IdentityTransformStream()).pipeTo(writable).catch(() => {});
          return new Response(readable);
        };
        export default async (request) => {
          if (request.url.endsWith('/exact')) return send('abc');
          return Response.json(await Promise.all(['ab', 'abcd'].map((text) => send(text).text().catch(String))));
        }";
    let fixture = JsFixture::on(engine);
    let function = fixture.deploy(code).await;
    let exact = function.get("/exact").await.unwrap();
    assert_eq!(exact.headers()[CONTENT_LENGTH], "3");
    assert_eq!(read_text(exact).await, "abc");

    let errors = function.text("/other").await;
    assert!(errors.contains("fewer than its 3") && errors.contains("more than its 3"), "{errors}");
}

#[tokio::test]
async fn a_server_of_node_is_a_handler() {
    let code = "
        import { httpServerHandler } from 'cloudflare:node';
        import http from 'node:http';
        http.createServer(async (request, response) => {
          if (request.url === '/echo?a') return request.setEncoding('utf8').pipe(response);
          if (request.url === '/empty') return response.writeHead(204).end('dropped');
          if (request.url === '/read') {
            const { writeHead } = response;
            response.writeHead = (status) => writeHead.call(response, status + 2, { 'x-late': 'a' });
            let text = '';
            request.on('readable', () => { for (let chunk; (chunk = request.read()); ) text += chunk; });
            return request.on('end', () => response.end(`${text} ${response.finished}`));
          }
          const client = await import('node:' + 'http').catch(() => 'none');
          response.setHeader('X-Kept', request.headers.host).setHeader('Set-Cookie', 'replaced');
          response.writeHead(201, 'Created', { 'set-cookie': ['a', 'b'] }).end(`${request.method} ${client}`);
        }).listen(8080);
        export default httpServerHandler({ port: 8080 });";
    let function = JsFixture::new().deploy(code).await;

    let response = function.get("/").await.unwrap();
    assert_eq!((response.status().as_u16(), &response.headers()["x-kept"]), (201, &"shop.example".parse().unwrap()));
    assert_eq!(response.headers().get_all("set-cookie").iter().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(read_text(response).await, "GET none");
    assert_eq!(function.text("/empty").await, "");

    let response = function.call(http::Request::post("/read").body(Body::whole("abc")).unwrap()).await.unwrap();
    assert!(response.status() == 202 && response.headers()["x-late"] == "a");
    assert_eq!(read_text(response).await, "abc false");

    let text = "a€".repeat(500_000);
    let request = http::Request::post("http://shop.example/echo?a").body(Body::whole(text.clone())).unwrap();
    assert!(read_text(function.call(request).await.unwrap()).await == text);
}
