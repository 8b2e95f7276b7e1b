//! The JSON document that a destination gets.
//!
//! The document is stored with the end of its call, so it holds only small bodies. A large body is `null` and is
//! described under `omitted`. Each attempt fills in the bodies that fit; the receiver has to fetch the rest.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use onrush_kv::StoreError;
use onrush_types::{Code, InvocationId};
use serde::{Deserialize, Serialize};
use serde_json::{
    Value, json,
    value::{RawValue, to_raw_value},
};

use crate::{
    CallQueue,
    bodies::to_store_error,
    record::{CallEnd, EndedCall, LargeBody, StoredBody, StoredRequest, StoredResponse},
};

/// Maximum size of a body in a stored document. The end of a call and its follow-ups must fit into one write.
const MAX_STORED_PAYLOAD: usize = 128 << 10;

/// Explains a response that its node could not store.
pub(crate) const RESPONSE_NOT_STORED: &str = "the reply was not stored: it exceeds [tune.calls] max-reply or the \
    namespace's space for objects. Raise the limit, or let the function store the data as an object";

const NO_LONGER_STORED: &str = "it is no longer stored";

const OMITTED: &str = "omitted";
const ENCODING: &str = "encoding";

/// Keeps bodies as raw JSON, so that numbers lose no precision.
#[derive(Default)]
pub(crate) struct ResultDocument {
    members: BTreeMap<String, Box<RawValue>>,
    /// By the name of the field that is `null`.
    omitted: BTreeMap<String, OmittedBody>,
    /// By the name of the field that is in base64.
    encoding: BTreeMap<String, String>,
}

/// A body that the document does not contain.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct OmittedBody {
    why: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sha256: Option<String>,
    /// The API path that serves the body.
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
    /// Its content type, unless that is JSON.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    other_type: Option<String>,
}

impl ResultDocument {
    /// The document for an ordinary call.
    pub(super) fn of_call(id: InvocationId, ended: &EndedCall) -> Self {
        let EndedCall { call, end, ended_ms, answer, why } = ended;
        let mut document = Self::default();
        document.set("id", &id);
        document.set("function", &call.function.to_string());
        document.set("end", &end.name());
        document.set("attempts", &call.attempts);
        document.set("accepted_ms", &call.accepted_ms);
        document.set("ended_ms", ended_ms);
        if !why.is_empty() {
            document.set("why", why);
        }
        if let Some(answer) = answer {
            document.set("status", &answer.status);
            document.set_body("reply", Some(&answer.body), find_other_type(answer), Some(id));
        }
        document
    }

    /// The document for an event, in AWS Lambda's format. Lambda clients check every field name.
    pub(super) fn of_event(id: InvocationId, ended: &EndedCall, request: Option<&StoredRequest>) -> Self {
        let condition = match ended.end {
            CallEnd::Finished => "Success",
            CallEnd::TooOld => "EventAgeExceeded",
            CallEnd::Cancelled | CallEnd::RetriesExhausted | CallEnd::Permanent | CallEnd::FunctionGone => {
                "RetriesExhausted"
            }
        };
        let context = json!({
            "requestId": id,
            "functionArn": request.and_then(|request| request.event_arn.clone()).unwrap_or_default(),
            "condition": condition,
            "approximateInvokeCount": ended.call.attempts,
        });
        let at = SystemTime::UNIX_EPOCH + Duration::from_millis(ended.ended_ms);

        let mut document = Self::default();
        document.set("version", &"1.0");
        document.set("timestamp", &humantime::format_rfc3339_millis(at).to_string());
        document.set("requestContext", &context);
        document.set_body("requestPayload", request.map(|request| &request.body), None, None);
        if let Some(answer) = &ended.answer {
            document.set("responseContext", &response_context(answer));
            document.set_body("responsePayload", Some(&answer.body), None, Some(id));
        }
        document
    }

    /// Whether an attempt has bodies to fill in.
    pub(super) fn has_large_bodies(&self) -> bool {
        self.omitted.values().any(|body| body.sha256.is_some())
    }

    pub(super) fn encode(mut self) -> Bytes {
        let omitted = std::mem::take(&mut self.omitted);
        if !omitted.is_empty() {
            self.set(OMITTED, &omitted);
        }
        let encoding = std::mem::take(&mut self.encoding);
        if !encoding.is_empty() {
            self.set(ENCODING, &encoding);
        }
        // Fails only for maps whose keys are not text.
        serde_json::to_vec(&self.members).unwrap_or_default().into()
    }

    fn decode(stored: &[u8]) -> serde_json::Result<Self> {
        let mut members: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(stored)?;
        let omitted = members.remove(OMITTED).map(|raw| serde_json::from_str(raw.get())).transpose()?;
        let encoding = members.remove(ENCODING).map(|raw| serde_json::from_str(raw.get())).transpose()?;
        Ok(Self { members, omitted: omitted.unwrap_or_default(), encoding: encoding.unwrap_or_default() })
    }

    fn set(&mut self, member: &str, value: &impl Serialize) {
        self.members.insert(member.to_owned(), to_raw_value(value).unwrap_or_default());
    }

    /// `result_of` is the call whose result the body is.
    fn set_body(
        &mut self,
        member: &str,
        body: Option<&StoredBody>,
        other_type: Option<String>,
        result_of: Option<InvocationId>,
    ) {
        let missing = |why: &str| OmittedBody { why: why.to_owned(), ..OmittedBody::default() };
        let is_text = other_type.is_some();
        let omitted = match body {
            Some(StoredBody::Inline(bytes)) if self.set_bytes(member, bytes, is_text, MAX_STORED_PAYLOAD) => return,
            Some(StoredBody::Object(large)) => OmittedBody {
                why: "it is too large for this document".to_owned(),
                bytes: Some(large.size),
                sha256: Some(large.digest.to_string()),
                path: result_of.map(|id| format!("/v1/calls/{id}/result")),
                other_type,
            },
            // An inline body always fits in base64.
            Some(StoredBody::Inline(_) | StoredBody::TooLarge) => missing(RESPONSE_NOT_STORED),
            None => missing(NO_LONGER_STORED),
        };
        self.set(member, &Value::Null);
        self.omitted.insert(member.to_owned(), omitted);
    }

    /// Adds a body as JSON, as text, or in base64. Returns false if no form fits into `max_bytes`.
    ///
    /// Text such as `12345` stays a string. Objects and arrays are parsed even then, because receivers rely on that
    /// for `new Response(JSON.stringify(value))`, whose type is `text/plain`.
    fn set_bytes(&mut self, member: &str, bytes: &[u8], is_text: bool, max_bytes: usize) -> bool {
        let fits = |raw: &RawValue| raw.get().len() <= max_bytes;
        let text = std::str::from_utf8(bytes).ok();
        let json = text.filter(|text| !is_text || text.trim_start().starts_with(['{', '[']));
        let parsed: Option<Box<RawValue>> = json.and_then(|json| serde_json::from_str(json).ok());
        let plain = parsed.or_else(|| to_raw_value(text?).ok());
        // In a JSON text, each control character takes six bytes.
        let plain = plain.filter(|raw| fits(raw));
        let is_encoded = plain.is_none();
        let Some(raw) = plain.or_else(|| to_raw_value(&STANDARD.encode(bytes)).ok().filter(|raw| fits(raw))) else {
            return false;
        };

        if is_encoded {
            self.encoding.insert(member.to_owned(), "base64".to_owned());
        }
        self.members.insert(member.to_owned(), raw);
        true
    }
}

impl CallQueue {
    /// Fills the large bodies into a stored document, as long as the result stays within the request size limit.
    pub(crate) async fn complete_document(&self, stored: &[u8]) -> Result<Bytes, StoreError> {
        let invalid = |error: serde_json::Error| StoreError::new(Code::NotFound, error.to_string());
        let mut document = ResultDocument::decode(stored).map_err(invalid)?;
        let mut free = usize::try_from(self.config.max_body.0).unwrap_or(usize::MAX).saturating_sub(stored.len());

        // Name order puts the request before the response, which matters because only a response can be fetched later.
        for (member, omitted) in std::mem::take(&mut document.omitted) {
            let Some(large) = omitted.to_large_body().filter(|large| large.size <= free as u64) else {
                document.omitted.insert(member, omitted);
                continue;
            };
            match self.read_large_body(large, free).await {
                Ok(bytes) if document.set_bytes(&member, &bytes, omitted.other_type.is_some(), free) => {
                    free -= document.members.get(&member).map_or(0, |raw| raw.get().len());
                }
                Ok(_) => drop(document.omitted.insert(member, omitted)),
                Err(error) if error.code() == Code::NotFound => {
                    let expired = OmittedBody { why: NO_LONGER_STORED.to_owned(), path: None, ..omitted };
                    document.omitted.insert(member, expired);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(document.encode())
    }

    async fn read_large_body(&self, large: LargeBody, max_bytes: usize) -> Result<Bytes, StoreError> {
        self.read_body(&StoredBody::Object(large)).await?.collect(max_bytes).await.map_err(to_store_error)
    }
}

impl OmittedBody {
    fn to_large_body(&self) -> Option<LargeBody> {
        Some(LargeBody { digest: self.sha256.as_ref()?.parse().ok()?, size: self.bytes? })
    }
}

/// The content type of a response, unless it has none or is JSON.
fn find_other_type(response: &StoredResponse) -> Option<String> {
    let (_, value) = response.headers.iter().find(|(name, _)| name == "content-type")?;
    let essence = std::str::from_utf8(value).ok()?.split(';').next()?.trim().to_ascii_lowercase();
    let is_json = essence.is_empty() || essence.ends_with("/json") || essence.ends_with("+json");
    (!is_json).then_some(essence)
}

fn response_context(answer: &StoredResponse) -> Value {
    let mut context = json!({ "statusCode": 200, "executedVersion": "$LATEST" });
    if answer.is_event_error || answer.status >= 400 {
        context["functionError"] = "Unhandled".into();
    }
    context
}
