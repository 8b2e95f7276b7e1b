use super::*;

struct ReadReply {
    status: u16,
    headers: HeaderMap,
    body: Result<Bytes, BodyError>,
}

/// Sends a reply in these chunks, and reads it.
async fn read_reply(content_type: &'static str, chunks: &[&'static [u8]]) -> Result<ReadReply, InvokeError> {
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
    let (writer, reply) = channel(&headers);
    let frames: Vec<_> = chunks.iter().map(|data| Ok::<_, std::io::Error>(Bytes::from_static(data))).collect();
    let body = axum::body::Body::from_stream(futures::stream::iter(frames));
    let read = async {
        let (response, written) = reply.into_response().await;
        let (parts, body) = response?.into_parts();
        let body = body.collect(1 << 20).await;
        assert_eq!(written.await, Ok(true));
        Ok(ReadReply { status: parts.status.as_u16(), headers: parts.headers, body })
    };
    let (read, copied) = tokio::join!(read, writer.copy(body, Duration::from_secs(60)));
    assert!(copied.is_ok());
    read
}

#[tokio::test]
async fn a_head_may_be_split_and_share_a_chunk_with_the_body() {
    let chunks: [&[u8]; 4] =
        [b"{\"statusCode\":201,", b"\"headers\":{\"x-a\":[\"1\",\"2\"]}}\0\0\0", b"\0\0\0\0\0hel", b"lo\0"];
    let reply = read_reply(WITH_HEAD, &chunks).await.unwrap();
    assert_eq!((reply.status, reply.body.unwrap().as_ref()), (201, &b"hello\0"[..]));
    assert_eq!(reply.headers.get_all("x-a").iter().collect::<Vec<_>>(), ["1", "2"]);
    assert_eq!(reply.headers[CONTENT_TYPE], "application/octet-stream");
    for (chunk, words) in [(&b"{}"[..], "ended before its head"), (&b"{\0\0\0\0\0\0\0\0"[..], "not JSON")] {
        let Err(error) = read_reply(WITH_HEAD, &[chunk]).await else { panic!("{words}") };
        assert!(error.message().contains(words), "{words}: {error}");
    }
}

#[tokio::test]
async fn a_reply_of_another_type_is_only_a_body() {
    let reply = read_reply("text/plain", &[b"a", b"b"]).await.unwrap();
    assert_eq!((reply.status, reply.body.unwrap().as_ref()), (200, &b"ab"[..]));
    assert_eq!(reply.headers[CONTENT_TYPE], "text/plain");
}

#[tokio::test]
async fn the_reply_to_an_event_keeps_its_head() {
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(WITH_HEAD))]);
    let (writer, reply) = channel(&headers);
    let sent = b"{\"statusCode\":404}\0\0\0\0\0\0\0\0no such thing";
    let read = async {
        let response = reply.for_event().into_response().await.0.unwrap();
        assert_eq!((response.status().as_u16(), &response.headers()[EVENT_OUTCOME]), (200, &EVENT_ANSWERED));
        response.into_body().collect(1 << 20).await.unwrap()
    };
    let (read, copied) = tokio::join!(read, writer.copy(axum::body::Body::from(&sent[..]), Duration::from_secs(60)));
    assert!(copied.is_ok());
    assert_eq!(read, &sent[..]);
}

#[tokio::test]
async fn an_error_may_be_the_last_chunk_of_the_body() {
    let error = b"Lambda-Runtime-Function-Error-Type: Runtime.StreamError\r\nLambda-Runtime-Function-Error-Body: bm8gbW9yZQ==\r\n";
    let reply = read_reply("text/plain", &[b"a", error]).await.unwrap();
    assert!(reply.body.unwrap_err().message.ends_with("Runtime.StreamError: no more"));
    let in_the_middle = read_reply("text/plain", &[error, b"a"]).await.unwrap();
    assert_eq!(in_the_middle.body.unwrap().len(), error.len() + 1, "only the last chunk can be an error");
}

#[tokio::test(start_paused = true)]
async fn a_process_may_complete_an_unread_reply_for_a_limited_time() {
    for (is_endless, in_time) in [(false, true), (true, false)] {
        let (writer, reply) = channel(&HeaderMap::new());
        let (response, written) = reply.into_response().await;
        drop(response);
        let chunks = futures::stream::unfold(0, move |sent| async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            (is_endless || sent < 10).then(|| (Ok::<_, std::io::Error>(Bytes::from_static(b"x")), sent + 1))
        });
        let copied = writer.copy(axum::body::Body::from_stream(chunks), Duration::from_secs(60)).await;
        assert_eq!((copied.is_ok(), written.await), (in_time, Ok(in_time)));
    }
}
