//! [`StepData`]: the input or output of a step.

use bytes::Bytes;
use onrush_async_calls::{
    Stored as _,
    record::{StoredBody, StoredRequest, StoredResponse},
};
use onrush_kv::StoreError;
use onrush_types::{FunctionName, InvocationId};

const CONTENT_TYPE: &str = "content-type";

/// Request header of functions: the run that the call belongs to.
const RUN: &str = "x-onrush-run";

/// A body with its content type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StepData {
    pub(crate) content_type: Option<String>,
    pub(crate) body: StoredBody,
}

impl StepData {
    pub(crate) fn json(text: impl Into<Bytes>) -> Self {
        Self { content_type: Some("application/json".to_owned()), body: StoredBody::Inline(text.into()) }
    }

    pub(crate) fn from_response(response: &StoredResponse) -> Self {
        Self { content_type: find_content_type(&response.headers), body: response.body.clone() }
    }

    /// Whether its type says that it is something else than JSON, whatever it looks like.
    pub(crate) fn has_other_type_than_json(&self) -> bool {
        let essence = self.content_type.as_deref().and_then(|text| text.split(';').next()).unwrap_or_default();
        let essence = essence.trim().to_ascii_lowercase();
        !(essence.is_empty() || essence.ends_with("/json") || essence.ends_with("+json"))
    }

    pub(crate) fn is_plain_text(&self) -> bool {
        self.content_type.as_ref().is_some_and(|text| text.to_ascii_lowercase().starts_with("text/plain"))
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.body, StoredBody::Inline(bytes) if bytes.is_empty())
    }

    pub(crate) fn headers(&self) -> Vec<(String, Bytes)> {
        let header = |value: &String| (CONTENT_TYPE.to_owned(), Bytes::from(value.clone()));
        self.content_type.iter().map(header).collect()
    }

    /// Builds the request for a step's call.
    pub(crate) fn into_request(self, run: InvocationId, function: &FunctionName, path: Option<&str>) -> StoredRequest {
        let mut headers = self.headers();
        headers.push((RUN.to_owned(), run.to_string().into()));
        let uri = format!("http://{function}{}", path.unwrap_or("/"));
        StoredRequest { method: "POST".to_owned(), uri, headers, event_arn: None, body: self.body }
    }

    /// The stored form is that of a request without an address.
    pub(crate) fn encode(&self) -> Bytes {
        let method = String::new();
        let uri = String::new();
        StoredRequest { method, uri, headers: self.headers(), event_arn: None, body: self.body.clone() }.encode()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, StoreError> {
        let StoredRequest { headers, body, .. } = StoredRequest::decode(bytes)?;
        Ok(Self { content_type: find_content_type(&headers), body })
    }
}

fn find_content_type(headers: &[(String, Bytes)]) -> Option<String> {
    let (_, value) = headers.iter().find(|(name, _)| name == CONTENT_TYPE)?;
    Some(String::from_utf8_lossy(value).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_several_types() {
        let is_other = |text: Option<&str>| {
            StepData { content_type: text.map(str::to_owned), ..StepData::json("1") }.has_other_type_than_json()
        };
        assert!(
            ![None, Some("Application/JSON ; charset=utf-8"), Some("application/ld+json")]
                .map(is_other)
                .contains(&true)
        );
        assert!(!["text/plain;charset=UTF-8", "application/x-ndjson"].map(Some).map(is_other).contains(&false));
    }

    #[test]
    fn data_read_back_and_become_a_request() {
        for data in [
            StepData::json("[1]"),
            StepData { content_type: None, body: StoredBody::Inline(Bytes::new()) },
            StepData { content_type: Some("image/png".to_owned()), body: StoredBody::Inline("x".into()) },
        ] {
            assert_eq!(StepData::decode(&data.encode()), Ok(data));
        }
        let name = FunctionName::new("shop".parse().unwrap(), "mail".parse().unwrap());
        let run = InvocationId::new();
        let request = StepData::json("[1]").into_request(run, &name, None);
        assert_eq!((request.method.as_str(), request.uri.as_str()), ("POST", "http://mail.shop/"));
        let headers =
            [("content-type".to_owned(), "application/json".into()), (RUN.to_owned(), run.to_string().into())];
        assert_eq!(request.headers, headers);
    }
}
