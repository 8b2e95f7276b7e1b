//! Delivers the result of a call to a URL. Connects only to addresses that functions may reach, follows no redirects,
//! and signs requests according to the Standard Webhooks specification.

use std::{path::Path, sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use onrush_egress::{
    AddressRules, ConnectError, HostConnector, HttpClient, Transport, host_and_port, public_tls, root_cause,
};
use onrush_types::{CallDestination, Code, CodedError, InvocationId, Label};
use sha2::Sha256;

use crate::{
    outcome::AttemptOutcome,
    record::{StoredBody, StoredRequest, StoredResponse, restore_headers, store_headers},
};

/// Returns the keys that sign a namespace's callbacks, current key first. Every node must return the same keys.
pub type SigningKeys = Arc<dyn Fn(&Label) -> Vec<[u8; 32]> + Send + Sync>;

/// Maximum size of a receiver's response body that is kept.
const MAX_RESPONSE_BYTES: usize = 4 << 10;

/// Timeout for resolving a callback's host before the call is accepted.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends signed requests to callback and destination URLs.
pub struct CallbackClient {
    connector: HostConnector,
    http: HttpClient,
    signing_keys: SigningKeys,
}

impl CallbackClient {
    /// The client trusts the public certificate authorities and any in the PEM file `authorities`.
    ///
    /// # Errors
    /// `authorities` cannot be read or is invalid.
    pub fn new(
        rules: AddressRules,
        authorities: Option<&Path>,
        signing_keys: SigningKeys,
    ) -> Result<Arc<Self>, String> {
        let connector = HostConnector::new(rules);
        let http = Transport::Restricted(connector.clone()).into_client(public_tls(authorities)?);
        Ok(Arc::new(Self { connector, http, signing_keys }))
    }

    /// The keys with which receivers verify a namespace's callbacks, in Standard Webhooks format.
    pub fn verification_keys(&self, namespace: &Label) -> Vec<String> {
        (self.signing_keys)(namespace).iter().map(|key| format!("whsec_{}", STANDARD.encode(key))).collect()
    }

    /// Refuses a URL that cannot be called, before the call is accepted.
    pub(crate) async fn check(&self, url: &str) -> Result<(), CodedError> {
        let refused = |why: String| CodedError { code: Code::BadRequest, why: format!("x-callback-url: {why}") };
        match url.parse::<CallDestination>() {
            Ok(CallDestination::Url(_)) => {}
            Ok(CallDestination::Function(_)) => return Err(refused(format!("{url:?} is not a URL"))),
            Err(why) => return Err(refused(why)),
        }

        let uri = parse_url(url).ok_or_else(|| refused(format!("{url:?} has no host")))?;
        let (host, port) = host_and_port(&uri);

        // A host that does not resolve in time is accepted, because it may resolve later.
        let checked = tokio::time::timeout(CHECK_TIMEOUT, self.connector.check(host, port)).await;
        checked.unwrap_or(Ok(())).map_err(|error| {
            refused(format!("{error}, and callbacks go to public addresses only, unless the operator allows others"))
        })
    }

    /// Signs and sends one request, without retries.
    pub(crate) async fn send(
        &self,
        namespace: &Label,
        id: InvocationId,
        request: &StoredRequest,
        body: Bytes,
        now_ms: u64,
        time_limit: Duration,
    ) -> AttemptOutcome {
        let Some(uri) = parse_url(&request.uri) else {
            return AttemptOutcome::Undeliverable { reason: format!("{:?} is not a valid URL", request.uri) };
        };
        let mut headers = restore_headers(&request.headers);
        self.sign(&mut headers, namespace, id, &body, now_ms / 1_000);
        headers.insert(header::USER_AGENT, HeaderValue::from_static("onrush"));
        // The client derives it from the URL.
        headers.remove(header::HOST);
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;

        let outcome = tokio::time::timeout(time_limit, self.exchange(request)).await;
        outcome.unwrap_or_else(|_| AttemptOutcome::Failed { reason: format!("no answer within {time_limit:?}") })
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> AttemptOutcome {
        let (head, body) = match self.http.request(request).await {
            Ok(response) => response.into_parts(),
            Err(error) => {
                let reason = root_cause(&error).to_string();
                return match root_cause(&error).downcast_ref() {
                    Some(ConnectError::Forbidden { .. }) => AttemptOutcome::Undeliverable { reason },
                    Some(_) | None => AttemptOutcome::Failed { reason },
                };
            }
        };
        // Only the status matters. The body is kept for diagnostics.
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
        AttemptOutcome::Responded(StoredResponse {
            status: head.status.as_u16(),
            headers: store_headers(&head.headers),
            body: StoredBody::Inline(body.map(|body| body.to_bytes()).unwrap_or_default()),
            is_event_error: false,
            node: String::new(),
        })
    }

    /// Adds the Standard Webhooks headers. After a key rotation there is one signature per key.
    fn sign(&self, headers: &mut HeaderMap, namespace: &Label, id: InvocationId, body: &[u8], seconds: u64) {
        let signature = |key: &[u8; 32]| {
            let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
            let mac = mac.chain_update(format!("{id}.{seconds}.")).chain_update(body);
            format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
        };
        let signatures: Vec<_> = (self.signing_keys)(namespace).iter().map(signature).collect();

        let values = [
            ("webhook-id", id.to_string()),
            ("webhook-timestamp", seconds.to_string()),
            ("webhook-signature", signatures.join(" ")),
        ];
        for (name, value) in values {
            if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
                headers.insert(name, value);
            }
        }
    }
}

fn parse_url(url: &str) -> Option<Uri> {
    url.parse().ok().filter(|uri| !host_and_port(uri).0.is_empty())
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    fn client(rules: AddressRules) -> Arc<CallbackClient> {
        CallbackClient::new(rules, None, Arc::new(|_: &Label| vec![[7; 32], [8; 32]])).unwrap()
    }

    fn loopback() -> AddressRules {
        AddressRules { allow_networks: vec!["127.0.0.1".parse().unwrap()], ..AddressRules::default() }
    }

    async fn send(client: &CallbackClient, url: String) -> AttemptOutcome {
        let headers = vec![("x-call-id".to_owned(), "a".into())];
        let body = StoredBody::Inline(Bytes::new());
        let request = StoredRequest { method: "POST".to_owned(), uri: url, headers, event_arn: None, body };
        let namespace = "shop".parse().unwrap();
        client.send(&namespace, InvocationId::new(), &request, "hello".into(), 7_000, Duration::from_secs(10)).await
    }

    #[tokio::test]
    async fn a_receiver_gets_a_signed_request() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}?a=b", listener.local_addr().unwrap());
        let receive = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"hello") {
                assert!(stream.read_buf(&mut received).await.unwrap() > 0);
            }
            stream.write_all(b"HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            String::from_utf8(received).unwrap()
        };
        let client = client(loopback());
        let (outcome, received) = tokio::join!(send(&client, url), receive);
        let AttemptOutcome::Responded(response) = outcome else { panic!("{outcome:?}") };
        assert_eq!(response.status, 302, "redirects are not followed");
        assert!(received.starts_with("POST /?a=b HTTP/1.1\r\n"), "{received}");
        let header = |name: &str| {
            let line = received.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_else(|| panic!("{name}"));
            line.trim_start_matches(": ").to_owned()
        };
        assert_eq!((header("webhook-timestamp"), header("x-call-id")), ("7".to_owned(), "a".to_owned()));
        assert_eq!(header("host"), listener.local_addr().unwrap().to_string());
        let mac = Hmac::<Sha256>::new_from_slice(&[7; 32]).unwrap();
        let mac = mac.chain_update(format!("{}.7.hello", header("webhook-id"))).finalize().into_bytes();
        assert!(header("webhook-signature").starts_with(&format!("v1,{} v1,", STANDARD.encode(mac))), "{received}");
    }

    #[tokio::test]
    async fn a_private_address_is_refused_before_and_after_accepting() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let client = client(AddressRules::default());
        let refused = client.check(&url).await.unwrap_err();
        assert!(refused.code == Code::BadRequest && refused.why.contains("this machine itself"), "{refused}");
        for invalid in ["mail", "ftp://a.example", "https://"] {
            assert!(client.check(invalid).await.is_err(), "{invalid}");
        }
        let outcome = send(&client, url).await;
        assert!(matches!(outcome, AttemptOutcome::Undeliverable { .. }), "{outcome:?}");
    }
}
