use futures::stream;
use http_body_util::StreamBody;

use super::*;
use crate::test_client::headers;

/// Checksums of `123456789`: from Python's hashlib and zlib, and the check values of CRC-32C and CRC-64/NVME.
const CHECKSUMS: &[&str] = &[
    "content-md5: JfnnlDI7RTiF9RgfG2JNCw==",
    "content-digest: sha-256=:FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=:",
    "content-digest: adler=:AAAAAA==:, sha-256=:FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=:;a=1",
    "repr-digest: sha-512=:2eZ2LdHI6vbWGzxhkvxAjU1tXxF20MKRabwk5xw/J0rSf81YEbMT1oH35V7ALXPUmclUVba1u1A6z1dPuo/+hQ==:",
    "digest: SHA-256=FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=",
    "x-goog-hash: crc32c=4waSgw==,md5=JfnnlDI7RTiF9RgfG2JNCw==",
    "x-amz-checksum-crc32: y/Q5Jg==",
    "x-amz-checksum-crc32c: 4waSgw==",
    "x-amz-checksum-crc64nvme: rosUhgp5mIg=",
    "x-amz-checksum-sha1: 98O8HYCOBHMq32eZZczDTKeuNEE",
    "x-amz-checksum-sha256: FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU=",
    "x-amz-content-sha256: 15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225",
];

fn stream_of(frames: Vec<Frame<Bytes>>) -> Body {
    Body::stream(StreamBody::new(stream::iter(frames.into_iter().map(Ok::<_, BodyError>))))
}

/// In memory, and in chunks of unknown length.
fn bodies(text: &'static str) -> [Body; 2] {
    [Body::from(text), stream_of(text.as_bytes().chunks(4).map(|chunk| Frame::data(chunk.into())).collect())]
}

async fn receive(fields: &str, body: Body) -> Result<Bytes, String> {
    let body = verify_body(&headers(fields), body).map_err(|error| error.to_string())?;
    body.collect(99).await.map_err(|error| error.message)
}

#[tokio::test]
async fn a_body_must_match_each_kind_of_checksum() {
    for field in CHECKSUMS {
        for body in bodies("123456789") {
            assert_eq!(receive(field, body).await.unwrap(), "123456789", "{field}");
        }
        for body in bodies("123456780").into_iter().chain(bodies("")) {
            let error = receive(field, body).await.unwrap_err();
            assert!(error.contains("does not match") && error.contains(field.split(':').next().unwrap()), "{error}");
        }
    }
}

#[tokio::test]
async fn one_wrong_checksum_is_enough() {
    let fields = format!("{}\nx-amz-checksum-crc32: AAAAAA==", CHECKSUMS[0]);
    assert!(receive(&fields, Body::from("123456789")).await.unwrap_err().contains("crc32"));
}

#[tokio::test]
async fn a_body_must_have_its_announced_length() {
    for (length, is_right) in [(3, false), (9, true), (10, false)] {
        for body in bodies("123456789") {
            assert_eq!(receive(&format!("content-length: {length}"), body).await.is_ok(), is_right, "{length}");
        }
    }
}

#[tokio::test]
async fn what_cannot_be_verified_is_refused() {
    for (field, word) in [
        ("content-md5: 25f9e794323b453885f5181f1b624d0b", "16 bytes in base64"),
        ("content-md5: ", "cannot be verified"),
        ("content-digest: sha-256", "32 bytes"),
        ("content-digest: adler=:AAAAAA==:", "sha-256"),
        ("x-amz-checksum-xxhash64: AAAAAAAAAAA=", "cannot be verified"),
        ("x-amz-content-sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER", "hexadecimal"),
        ("content-encoding: gzip, AWS-chunked", "aws-chunked"),
        ("transfer-encoding: gzip, chunked", "gzip"),
        ("trailer: Content-Digest", "trailer"),
        ("x-amz-trailer: x-amz-checksum-crc32", "trailer"),
        (&[CHECKSUMS[0]; MAX_CHECKSUMS + 1].join("\n"), "8 checksums"),
    ] {
        let error = receive(field, Body::from("123456789")).await.unwrap_err();
        assert!(error.contains(word), "{field}: {error}");
    }
    let unannounced = stream_of(vec![Frame::data("1".into()), Frame::trailers(headers(CHECKSUMS[0]))]);
    assert!(receive("", unannounced).await.unwrap_err().contains("trailer"));
}

#[tokio::test]
async fn headers_that_say_nothing_about_the_body_pass() {
    let part = format!("content-range: bytes 0-0/9\n{}", CHECKSUMS[3]);
    for fields in ["x-amz-content-sha256: UNSIGNED-PAYLOAD", "x-amz-checksum-mode: ENABLED", "trailer: a", &part] {
        assert_eq!(receive(fields, Body::from("1")).await.unwrap(), "1", "{fields}");
    }
}
