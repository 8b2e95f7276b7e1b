//! Verifies a body that is to be stored against the length and the checksums in its request's headers.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use base64::{
    Engine as _,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use bytes::Bytes;
use http::{
    HeaderMap, HeaderName,
    header::{CONTENT_ENCODING, CONTENT_RANGE, TRAILER, TRANSFER_ENCODING},
};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError, announced_length};
use onrush_kv::StoreError;
use onrush_types::{Code, Digest};

use crate::{
    checksum::{Hasher, SUPPORTED_ALGORITHMS},
    query::bad_request,
};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Each checksum costs a pass over the body.
const MAX_CHECKSUMS: usize = 8;

/// What the headers of a request announce about its body.
pub struct BodyChecks {
    length: Option<u64>,
    checksums: Vec<AnnouncedChecksum>,
}

struct AnnouncedChecksum {
    header: HeaderName,
    hasher: Hasher,
    expected: Vec<u8>,
}

/// The forms of headers with checksums.
enum ChecksumField<'n> {
    /// One value in base64, of this algorithm.
    Single(&'n str),
    /// `ALGORITHM=VALUE, ...`, with or without colons around the values.
    Dictionary,
    /// The sha256 that AWS signatures cover, in hexadecimal.
    SignedPayload,
}

impl BodyChecks {
    /// Reads the headers as the client has sent them.
    ///
    /// # Errors
    /// `bad_request`: a checksum is malformed or cannot be verified, or the body has a framing that is not supported.
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, StoreError> {
        refuse_unsupported(headers)?;
        let mut checksums = Vec::new();
        for name in headers.keys() {
            // These describe the whole of which the body is only a part.
            let is_of_whole = headers.contains_key(CONTENT_RANGE) && (name == "repr-digest" || name == "digest");
            if let Some(field) = ChecksumField::from_name(name.as_str()).filter(|_| !is_of_whole) {
                checksums.extend(field.parse(name, &list_members(headers, name))?);
            }
        }
        if checksums.len() > MAX_CHECKSUMS {
            return Err(bad_request(format!("a request can have {MAX_CHECKSUMS} checksums, not {}", checksums.len())));
        }
        Ok(Self { length: announced_length(headers), checksums })
    }

    /// The same body, which ends with an error unless it is what was announced.
    ///
    /// # Errors
    /// `bad_request`: the body is in memory, and is not what was announced.
    pub fn apply(self, body: Body) -> Result<Body, StoreError> {
        let Self { length, mut checksums } = self;
        let body = match length {
            Some(length) => body.expect_length(length, Code::BadRequest).map_err(|error| bad_request(error.message))?,
            None => body,
        };
        let Some(bytes) = body.as_whole() else {
            return Ok(Body::stream(VerifiedBody { inner: body, checksums }));
        };
        checksums.iter_mut().for_each(|checksum| checksum.hasher.update(&bytes));
        verify(checksums).map_err(|error| bad_request(error.message))?;
        Ok(body)
    }
}

/// A body that ends with an error unless it has the length and the checksums in these headers.
///
/// # Errors
/// Those of [`BodyChecks`].
pub fn verify_body(headers: &HeaderMap, body: Body) -> Result<Body, StoreError> {
    BodyChecks::from_headers(headers)?.apply(body)
}

/// Refuses framings whose bytes would be stored as content, and checksums that come too late to choose an algorithm.
fn refuse_unsupported(headers: &HeaderMap) -> Result<(), StoreError> {
    let lower_case_members =
        |name: &HeaderName| list_members(headers, name).into_iter().map(|member| member.to_ascii_lowercase());
    if let Some(coding) = lower_case_members(&TRANSFER_ENCODING).find(|coding| coding != "chunked") {
        return Err(bad_request(format!("transfer-encoding {coding} is not supported: expected chunked, or none")));
    }
    if lower_case_members(&CONTENT_ENCODING).any(|coding| coding == "aws-chunked") {
        return Err(bad_request("content-encoding aws-chunked is not supported: send the plain bytes"));
    }
    let mut trailers =
        lower_case_members(&TRAILER).chain(lower_case_members(&HeaderName::from_static("x-amz-trailer")));
    match trailers.find(|name| ChecksumField::from_name(name).is_some()) {
        Some(name) => Err(bad_request(late_checksum(&name))),
        None => Ok(()),
    }
}

fn late_checksum(name: &str) -> String {
    format!("{name} cannot be verified as a trailer: send it as a header")
}

/// The members of all fields with this name.
fn list_members(headers: &HeaderMap, name: &HeaderName) -> Vec<String> {
    let fields = headers.get_all(name).iter().flat_map(|field| field.as_bytes().split(|byte| *byte == b','));
    let members = fields.map(<[u8]>::trim_ascii).filter(|member| !member.is_empty());
    members.map(|member| String::from_utf8_lossy(member).into_owned()).collect()
}

impl<'n> ChecksumField<'n> {
    fn from_name(name: &'n str) -> Option<Self> {
        match name {
            "content-md5" => Some(Self::Single("md5")),
            "content-digest" | "repr-digest" | "digest" | "x-goog-hash" => Some(Self::Dictionary),
            "x-amz-content-sha256" => Some(Self::SignedPayload),
            // Options of S3, not checksums.
            "x-amz-checksum-algorithm" | "x-amz-checksum-mode" | "x-amz-checksum-type" => None,
            _ => name.strip_prefix("x-amz-checksum-").map(Self::Single),
        }
    }

    /// Unknown algorithms are skipped beside a known one (RFC 9530, section 2).
    fn parse(&self, header: &HeaderName, members: &[String]) -> Result<Vec<AnnouncedChecksum>, StoreError> {
        let mut checksums = Vec::new();
        for member in members {
            let (algorithm, expected) = match self {
                Self::Single(algorithm) => (*algorithm, BASE64.decode(member).ok()),
                Self::Dictionary => {
                    let (algorithm, value) = member.split_once('=').unwrap_or((member, ""));
                    let value = value.split(';').next().unwrap_or_default().trim().trim_matches(':');
                    (algorithm.trim(), BASE64.decode(value).ok())
                }
                Self::SignedPayload if member == "UNSIGNED-PAYLOAD" => return Ok(Vec::new()),
                Self::SignedPayload => {
                    ("sha256", member.to_ascii_lowercase().parse::<Digest>().ok().map(|digest| digest.0.to_vec()))
                }
            };
            let Some(hasher) = Hasher::from_name(&algorithm.to_ascii_lowercase()) else { continue };
            let length = hasher.output_len();
            let expected = expected.filter(|expected| expected.len() == length).ok_or_else(|| {
                let notation = if matches!(self, Self::SignedPayload) { "hexadecimal" } else { "base64" };
                bad_request(format!("invalid {header} {member:?}: expected {length} bytes in {notation}"))
            })?;
            checksums.push(AnnouncedChecksum { header: header.clone(), hasher, expected });
        }
        if checksums.is_empty() {
            return Err(bad_request(format!(
                "{header} cannot be verified: expected a checksum by {SUPPORTED_ALGORITHMS}"
            )));
        }
        Ok(checksums)
    }
}

fn verify(checksums: Vec<AnnouncedChecksum>) -> Result<(), BodyError> {
    for AnnouncedChecksum { header, hasher, expected } in checksums {
        let actual = hasher.finish();
        if actual != expected {
            let actual = BASE64.encode(actual);
            let message =
                format!("the body does not match its {header}: the checksum of the received bytes is {actual}");
            return Err(BodyError::new(Code::BadRequest, message));
        }
    }
    Ok(())
}

/// Never reports its end in advance, so that readers poll for the verdict.
struct VerifiedBody {
    inner: Body,
    checksums: Vec<AnnouncedChecksum>,
}

impl HttpBody for VerifiedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx)).transpose()?;
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            self.checksums.iter_mut().for_each(|checksum| checksum.hasher.update(data));
            return Poll::Ready(frame.map(Ok));
        }

        let mut trailers = frame.iter().filter_map(Frame::trailers_ref).flat_map(HeaderMap::keys);
        if let Some(name) = trailers.find(|name| ChecksumField::from_name(name.as_str()).is_some()) {
            return Poll::Ready(Some(Err(BodyError::new(Code::BadRequest, late_checksum(name.as_str())))));
        }
        verify(std::mem::take(&mut self.checksums))?;
        Poll::Ready(frame.map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests;
