//! Inflates the messages of a request before tonic reads them. tonic would stop at the end of the first member of a
//! gzip stream, and serve a request that lacks its later fields.

use std::io::{self, Read as _};

use bytes::{Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use futures::{StreamExt as _, TryStreamExt as _};
use http::Request;
use http_body_util::BodyExt as _;
use tokio_util::{
    codec::{FramedRead, LengthDelimitedCodec, LengthDelimitedCodecError},
    io::StreamReader,
};
use tonic::{Status, body::Body};

/// Each message follows a byte that says whether it is compressed, and four bytes with its length.
const PREFIX_BYTES: usize = 5;

/// The same request with plain messages, each of at most `max_bytes`.
pub(super) fn inflate_request(request: Request<Body>, max_bytes: usize) -> Request<Body> {
    if request.headers().get("grpc-encoding").is_none_or(|coding| coding != "gzip") {
        return request;
    }
    request.map(|body| {
        let mut frames = LengthDelimitedCodec::builder();
        frames.length_field_offset(1).length_adjustment(PREFIX_BYTES.cast_signed()).num_skip(0);
        let bytes = StreamReader::new(body.into_data_stream().map_err(io::Error::other));
        let frames = FramedRead::new(bytes, frames.max_frame_length(max_bytes).new_codec());
        let plain = frames.map(move |frame| match frame {
            Ok(frame) => inflate_frame(frame, max_bytes),
            Err(error) => Err(read_failure(error, max_bytes)),
        });
        Body::new(axum::body::Body::from_stream(plain))
    })
}

fn inflate_frame(frame: BytesMut, max_bytes: usize) -> Result<Bytes, Status> {
    let Some(([1, ..], message)) = frame.split_first_chunk::<PREFIX_BYTES>() else { return Ok(frame.freeze()) };
    let mut plain = vec![0; PREFIX_BYTES];
    let read = MultiGzDecoder::new(message).take(max_bytes as u64 + 1).read_to_end(&mut plain);
    let length = read.map_err(|error| Status::invalid_argument(format!("a message is not valid gzip: {error}")))?;
    let length = u32::try_from(length).ok().filter(|_| length <= max_bytes).ok_or_else(|| too_large(max_bytes))?;
    plain[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(plain.into())
}

fn read_failure(error: io::Error, max_bytes: usize) -> Status {
    if error.get_ref().is_some_and(|cause| cause.is::<LengthDelimitedCodecError>()) {
        return too_large(max_bytes);
    }
    error.downcast::<Status>().unwrap_or_else(Status::from)
}

fn too_large(max_bytes: usize) -> Status {
    Status::resource_exhausted(format!("a message is larger than the limit of {max_bytes} bytes"))
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, bufread::GzEncoder};
    use onrush_proto::{Message as _, v1::ListRequest};
    use tonic::Code;
    use tower::ServiceExt as _;

    use super::*;
    use crate::testing::bench;

    fn gzip(plain: &[u8]) -> Vec<u8> {
        let mut compressed = Vec::new();
        GzEncoder::new(plain, Compression::fast()).read_to_end(&mut compressed).unwrap();
        compressed
    }

    async fn list(is_compressed: bool, message: &[u8]) -> Status {
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let frame = [&[u8::from(is_compressed)], &length[..], message].concat();
        let request = Request::post("/onrush.v1.Functions/List").header("content-type", "application/grpc");
        let request = request.header("grpc-encoding", "gzip").body(axum::body::Body::from(frame)).unwrap();
        let (head, body) = bench().api.router().unwrap().oneshot(request).await.unwrap().into_parts();
        let body = body.collect().await.unwrap();
        Status::from_header_map(body.trailers().unwrap_or(&head.headers)).unwrap()
    }

    #[tokio::test]
    async fn the_fields_of_all_members_are_read() {
        let first = ListRequest { page_size: 1, ..ListRequest::default() }.encode_to_vec();
        let second = ListRequest { page_token: "x".to_owned(), ..ListRequest::default() }.encode_to_vec();
        assert_eq!(list(true, &gzip(&first)).await.code(), Code::Ok);
        assert_eq!(list(false, &first).await.code(), Code::Ok);
        let refusal = list(true, &[gzip(&first), gzip(&second)].concat()).await;
        assert!(refusal.code() == Code::InvalidArgument && refusal.message().contains("page_token"), "{refusal}");
    }

    #[tokio::test]
    async fn a_damaged_or_too_large_message_is_refused() {
        assert!(list(true, b"not compressed").await.message().contains("not valid gzip"));
        let large = vec![0; (4 << 20) + 1];
        assert_eq!(list(true, &gzip(&large)).await.code(), Code::ResourceExhausted);
        assert_eq!(list(false, &large).await.code(), Code::ResourceExhausted);
    }
}
