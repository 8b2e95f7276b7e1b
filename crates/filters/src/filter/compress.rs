//! `compress`: compresses replies.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use bytesize::ByteSize;
use http::{
    Extensions, HeaderMap, HeaderValue, Request, Response, StatusCode, Version,
    header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, VARY},
};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError, Compression, CompressionLevel, ContentCoding};
use onrush_types::Code;
use serde::Deserialize;
use tower::{ServiceExt, service_fn};
use tower_http::compression::{
    Compression as CompressionService, CompressionBody,
    predicate::{Predicate, SizeAbove},
};

use super::{FieldError, Filter, FilterParameter, cors::append_vary, headers::HeaderEdits};
use crate::{GatewayCount, parameter_types::OneOrMany};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct CompressSettings {
    #[serde(default = "default_algorithms")]
    algorithms: OneOrMany<CompressionAlgorithm>,
    #[serde(default)]
    level: LevelSetting,
    #[serde(default = "default_min_size")]
    min_size: ByteSize,
}

fn default_algorithms() -> OneOrMany<CompressionAlgorithm> {
    OneOrMany(vec![CompressionAlgorithm::Zstd, CompressionAlgorithm::Br, CompressionAlgorithm::Gzip])
}

fn default_min_size() -> ByteSize {
    ByteSize(1_024)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum CompressionAlgorithm {
    Gzip,
    Br,
    Zstd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum LevelSetting {
    #[default]
    Fast,
    Default,
    Best,
}

#[derive(Debug)]
pub(crate) struct CompressFilter {
    settings: CompressSettings,
    min_size: u16,
}

impl Filter for CompressFilter {
    const NAME: &'static str = "compress";
    const SUMMARY: &'static str = "Compresses replies for clients that accept it. Not compressed are: replies that \
        already are, images other than SVG, video, audio, archives, PDF and WOFF fonts, gRPC, server-sent events, \
        ranges, small replies, and those with `cache-control: no-transform`.";
    const EXAMPLE: &'static str = r#"{ use = "compress", algorithms = ["zstd", "gzip"], min-size = "1KiB" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "algorithms",
            form: r#"["zstd", "br", "gzip"]"#,
            default: Some(r#"["zstd", "br", "gzip"]"#),
            meaning: "algorithms to offer; the client's preference decides",
        },
        FilterParameter {
            name: "level",
            form: r#""fast", "default" or "best""#,
            default: Some("fast"),
            meaning: "compression ratio against CPU time on the gateway",
        },
        FilterParameter {
            name: "min-size",
            form: r#""1KiB""#,
            default: Some("1KiB"),
            meaning: "smaller replies are not compressed; up to 65535 bytes",
        },
    ];
    type Settings = CompressSettings;

    fn build(settings: CompressSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        if settings.algorithms.0.is_empty() {
            return Err(vec![FieldError::new("algorithms", "expected at least one of \"zstd\", \"br\" and \"gzip\"")]);
        }
        let Ok(min_size) = u16::try_from(settings.min_size.as_u64()) else {
            let reason = format!("at most 65535 bytes, not {}", settings.min_size.as_u64());
            return Err(vec![FieldError::new("min-size", reason)]);
        };
        Ok(Self { settings, min_size })
    }
}

impl CompressFilter {
    /// The client's preference among the route's algorithms (RFC 9110, 12.5.3). `None` without `Accept-Encoding`.
    pub(crate) fn negotiate(&self, request: &HeaderMap) -> Option<Compression> {
        request.get(ACCEPT_ENCODING)?;
        let values = request.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
        let accepted = values.flat_map(|value| value.split(',')).filter_map(parse_accepted);
        let preferred = accepted.filter(|(weight, coding)| *weight > 0.0 && self.offers(*coding));
        let best = preferred.max_by(|one, other| one.0.total_cmp(&other.0).then(one.1.cmp(&other.1)));
        let level = match self.settings.level {
            LevelSetting::Fast => CompressionLevel::Fast,
            LevelSetting::Default => CompressionLevel::Default,
            LevelSetting::Best => CompressionLevel::Best,
        };
        let coding = best.map_or(ContentCoding::Identity, |(_, coding)| coding);
        Some(Compression { coding, level, min_size: self.min_size })
    }

    fn offers(&self, coding: ContentCoding) -> bool {
        let algorithm = match coding {
            ContentCoding::Identity => return true,
            ContentCoding::Gzip => CompressionAlgorithm::Gzip,
            ContentCoding::Brotli => CompressionAlgorithm::Br,
            ContentCoding::Zstd => CompressionAlgorithm::Zstd,
        };
        self.settings.algorithms.0.contains(&algorithm)
    }
}

/// The weight and the coding of one entry of `Accept-Encoding`, such as `gzip;q=0.8`.
fn parse_accepted(entry: &str) -> Option<(f32, ContentCoding)> {
    let (name, parameter) = entry.split_once(';').map_or((entry, None), |(name, rest)| (name, Some(rest.trim())));
    let name = name.trim();
    let coding = ContentCoding::from_name(if name.eq_ignore_ascii_case("x-gzip") { "gzip" } else { name })?;
    let weight = match parameter {
        Some(parameter) => parameter.strip_prefix(['q', 'Q'])?.strip_prefix('=')?.parse().ok()?,
        None => 1.0,
    };
    Some((weight, coding))
}

/// Compresses a response as its body is read, unless it is small, compressed already, or must stay as it is.
pub async fn compress_response(compression: Compression, response: Response<Body>) -> Response<Body> {
    if response.headers().contains_key(CONTENT_ENCODING) {
        return response;
    }
    let mut response = Some(response);
    let inner = service_fn(move |_: Request<()>| {
        let response = response.take().unwrap_or_default();
        std::future::ready(Ok::<_, std::convert::Infallible>(response))
    });
    let level = match compression.level {
        CompressionLevel::Fast => tower_http::CompressionLevel::Fastest,
        CompressionLevel::Default => tower_http::CompressionLevel::Default,
        CompressionLevel::Best => tower_http::CompressionLevel::Best,
    };
    let predicate = SizeAbove::new(compression.min_size.into()).and(has_compressible_type).and(allows_transform);
    let service = CompressionService::new(inner).quality(level).compress_when(predicate);
    let mut accepted = Request::new(());
    accepted.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static(compression.coding.name()));

    let Ok(response) = service.oneshot(accepted).await;
    let (mut parts, body) = response.into_parts();
    if !parts.headers.contains_key(CONTENT_ENCODING) {
        // A 304 has the `Vary` of the complete reply (RFC 9110, 15.4.5), which may be compressed.
        if parts.status == StatusCode::NOT_MODIFIED {
            append_vary(&mut parts.headers, &ACCEPT_ENCODING);
        }
        return Response::from_parts(parts, body.into_inner());
    }
    weaken_etag(&mut parts.headers);
    Response::from_parts(parts, Body::stream(YieldingBody { body, frames_left: FRAMES_PER_POLL }))
}

/// Whether the result is the same if the filter `headers` changes a reply after its compression instead of before.
pub(crate) fn commutes_with(edits: &HeaderEdits) -> bool {
    let mut added = HeaderMap::new();
    edits.apply(&mut added);
    ![CONTENT_ENCODING, CONTENT_TYPE, ETAG, VARY].iter().any(|name| edits.changes(name))
        && allows_transform(StatusCode::OK, Version::HTTP_11, &added, &Extensions::new())
}

/// Beginnings of media types that are compressed already, or whose clients need ranges or each message without delay.
const UNCOMPRESSED_TYPES: [&str; 30] = [
    "image/",
    "video/",
    "audio/",
    "font/woff",
    "text/event-stream",
    "application/grpc",
    "application/pdf",
    "application/ogg",
    "application/mp4",
    "application/font-woff",
    "application/zip",
    "application/x-zip",
    "application/gzip",
    "application/x-gzip",
    "application/x-compress",
    "application/zstd",
    "application/x-bzip",
    "application/x-xz",
    "application/x-lz",
    "application/x-7z-compressed",
    "application/vnd.rar",
    "application/x-rar",
    "application/java-archive",
    "application/vnd.android.package-archive",
    "application/vnd.debian.binary-package",
    "application/x-rpm",
    "application/x-apple-diskimage",
    "application/vnd.openxmlformats-officedocument.",
    "application/vnd.oasis.opendocument.",
    "application/vnd.apache.parquet",
];

fn has_compressible_type(_: StatusCode, _: Version, headers: &HeaderMap, _: &Extensions) -> bool {
    let value = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let media_type = value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    // SVG and playlists are text, and gRPC-Web leaves compression to HTTP.
    if media_type.ends_with("+xml") || media_type.ends_with("mpegurl") || media_type.starts_with("application/grpc-web")
    {
        return true;
    }
    let is_archive = ["+zip", "+gzip", "+zstd"].iter().any(|suffix| media_type.ends_with(suffix));
    !is_archive && !UNCOMPRESSED_TYPES.iter().any(|beginning| media_type.starts_with(beginning))
}

/// Whether the reply lacks `no-transform` (RFC 9110, 7.7).
fn allows_transform(_: StatusCode, _: Version, headers: &HeaderMap, _: &Extensions) -> bool {
    let forbids = |value: &HeaderValue| {
        let mut directives = value.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        directives.any(|directive| directive.eq_ignore_ascii_case(b"no-transform"))
    };
    // The gateway continues a held response with uncompressed events.
    !headers.get_all(CACHE_CONTROL).iter().any(forbids) && !headers.contains_key("grip-hold")
}

/// A strong entity tag identifies exact bytes (RFC 9110, 8.8.1), which compression changes.
fn weaken_etag(headers: &mut HeaderMap) {
    let Some(tag) = headers.get(ETAG).filter(|tag| !tag.as_bytes().starts_with(b"W/")) else { return };
    if let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat()) {
        headers.insert(ETAG, weak);
    }
}

/// Frames to compress before yielding to other tasks. Without it, a body that is in memory already would block its
/// thread until all of it is compressed.
const FRAMES_PER_POLL: u8 = 8;

pin_project_lite::pin_project! {
    struct YieldingBody {
        #[pin]
        body: CompressionBody<Body>,
        frames_left: u8,
    }
}

impl HttpBody for YieldingBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.project();
        if *this.frames_left == 0 {
            *this.frames_left = FRAMES_PER_POLL;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        *this.frames_left -= 1;
        let frame = ready!(this.body.poll_frame(cx));
        Poll::Ready(frame.map(|frame| frame.map_err(|error| unwrap_body_error(error.as_ref()))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The original error of the body, which tower-http wraps.
fn unwrap_body_error(error: &(dyn std::error::Error + Send + Sync + 'static)) -> BodyError {
    let mut source: Option<&(dyn std::error::Error + 'static)> = Some(error);
    while let Some(error) = source {
        if let Some(original) = error.downcast_ref::<BodyError>() {
            return original.clone();
        }
        source = error.source();
    }
    BodyError::new(Code::Internal, format!("failed to compress the reply: {error}"))
}

#[cfg(test)]
mod tests {
    use http::header::{ACCEPT_RANGES, CONTENT_LENGTH};

    use super::*;

    fn negotiate(filter: &CompressFilter, accepted: &'static str) -> Compression {
        filter.negotiate(&HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static(accepted))])).unwrap()
    }

    #[test]
    fn the_client_chooses_among_the_algorithms_of_the_route() {
        let settings = serde_json::from_str(r#"{"algorithms": ["br", "gzip"]}"#).unwrap();
        let filter = CompressFilter::build(settings, &GatewayCount::default()).unwrap();
        for (accepted, coding) in [
            ("gzip, deflate, br, zstd", "br"),
            ("br;q=0.5, GZIP ; q=0.9", "gzip"),
            ("x-gzip", "gzip"),
            ("gzip;q=0.5, identity", "identity"),
            ("gzip;q=0, br;q=x, zstd", "identity"),
        ] {
            assert_eq!(negotiate(&filter, accepted).coding.name(), coding, "{accepted}");
        }
        assert_eq!(filter.negotiate(&HeaderMap::new()), None);
    }

    #[tokio::test]
    async fn media_and_archives_keep_their_length_and_ranges() {
        let settings = serde_json::from_str("{}").unwrap();
        let filter = CompressFilter::build(settings, &GatewayCount::default()).unwrap();
        let untouched = "video/mp4 Video/MP4;codecs=avc1 audio/mpeg application/zip application/epub+zip font/woff2 \
            application/gzip application/pdf image/png IMAGE/JPEG text/event-stream application/grpc+proto";
        let compressed = "text/html;charset=utf-8 application/json image/svg+xml application/wasm font/ttf \
            audio/x-mpegurl application/x-tar application/octet-stream";
        for (media_types, is_compressed) in [(untouched, false), (compressed, true)] {
            for media_type in media_types.split(' ') {
                let response = Response::builder().header(CONTENT_TYPE, media_type).header(ACCEPT_RANGES, "bytes");
                let response = response.header(CONTENT_LENGTH, 2_000).body(Body::from("a".repeat(2_000))).unwrap();
                let response = compress_response(negotiate(&filter, "gzip"), response).await;
                let has =
                    [CONTENT_ENCODING, CONTENT_LENGTH, ACCEPT_RANGES].map(|name| response.headers().contains_key(name));
                assert_eq!(has, [is_compressed, !is_compressed, !is_compressed], "{media_type}");
            }
        }
    }
}
