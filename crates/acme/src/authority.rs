//! Requests to the authority.

use std::{
    error::Error,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode, header, uri::Scheme};
use http_body_util::Limited;
use instant_acme::{Account, BodyWrapper, BytesResponse, HttpClient, NewAccount, Problem};
use onrush_egress::{Transport, public_tls};

use crate::{Config, records::AccountRecord};

/// Responses of ACME are far smaller.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Why an order did not end with a certificate.
#[derive(Debug)]
pub(crate) enum OrderError {
    /// The authority has refused; this order is of no more use.
    Refused(String),
    /// The account was deactivated, or the authority no longer has it, as after a reset of its database.
    UnknownAccount,
    /// The authority did not answer; the order can continue later.
    Unreachable(String),
    /// This node cannot commit. Nothing is recorded, and the next leader continues.
    Interrupted(String),
}

impl From<instant_acme::Error> for OrderError {
    fn from(error: instant_acme::Error) -> Self {
        match &error {
            instant_acme::Error::Api(problem) if is_account_gone(problem) => Self::UnknownAccount,
            instant_acme::Error::Api(problem) if problem.status.is_none_or(|status| status < 500) => {
                Self::Refused(format!("the authority refuses: {problem}"))
            }
            _ => {
                let causes = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
                let causes: Vec<_> = causes.map(ToString::to_string).collect();
                Self::Unreachable(format!("the authority does not answer: {}", causes.join(": ")))
            }
        }
    }
}

fn has_type(problem: &Problem, name: &str) -> bool {
    problem.r#type.as_deref().and_then(|text| text.strip_prefix("urn:ietf:params:acme:error:")) == Some(name)
}

/// RFC 8555, 7.3.6 prescribes 401 for a deactivated account. Pebble sends 403, as for other refusals, and says why.
fn is_account_gone(problem: &Problem) -> bool {
    let is_deactivated =
        problem.status == Some(401) || problem.detail.as_ref().is_some_and(|it| it.contains("deactivated"));
    has_type(problem, "accountDoesNotExist") || (has_type(problem, "unauthorized") && is_deactivated)
}

/// Never [`OrderError::UnknownAccount`], because there is no account yet.
fn explain_account_refusal(error: instant_acme::Error) -> OrderError {
    match &error {
        instant_acme::Error::Api(problem) if has_type(problem, "externalAccountRequired") => OrderError::Refused(
            "the authority requires an external account binding: set eab-key-id and eab-key-file in [tune.acme]"
                .to_owned(),
        ),
        instant_acme::Error::Api(problem) if problem.status.is_none_or(|status| status < 500) => {
            OrderError::Refused(format!("the authority refuses a new account; check [tune.acme]: {problem}"))
        }
        _ => error.into(),
    }
}

/// The connection to the authority, for one order.
#[derive(Clone)]
pub(crate) struct AuthorityClient {
    client: onrush_egress::HttpClient,
    /// The `Retry-After` of the last refusal in seconds, which `instant-acme` does not pass on.
    retry_after: Arc<AtomicU64>,
}

impl AuthorityClient {
    pub(crate) fn new(config: &Config) -> Result<Self, OrderError> {
        let tls = public_tls(config.authorities.as_deref()).map_err(OrderError::Unreachable)?;
        Ok(Self { client: Transport::Configured(config.proxy.clone()).into_client(tls), retry_after: Arc::default() })
    }

    /// How long the authority has asked to wait; zero if it has not.
    pub(crate) fn retry_after(&self) -> Duration {
        Duration::from_secs(self.retry_after.load(Ordering::Relaxed))
    }

    pub(crate) async fn create_account(&self, config: &Config) -> Result<AccountRecord, OrderError> {
        let contact = config.contact.as_ref().map(|address| format!("mailto:{address}"));
        let contact: Vec<_> = contact.as_deref().into_iter().collect();
        let new = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
        let builder = Account::builder_with_http(Box::new(self.clone()));
        let binding = config.external_account().map_err(OrderError::Refused)?;
        let created = builder.create(&new, config.directory.clone(), binding.as_ref()).await;
        let (account, credentials) = created.map_err(explain_account_refusal)?;
        Ok(AccountRecord {
            directory: config.directory.clone(),
            thumbprint: account.key_thumbprint().to_owned(),
            credentials: serde_json::to_value(credentials).map_err(instant_acme::Error::from)?,
        })
    }

    pub(crate) async fn open_account(&self, record: &AccountRecord) -> Result<Account, OrderError> {
        let credentials = serde_json::from_value(record.credentials.clone()).map_err(instant_acme::Error::from)?;
        Ok(Account::builder_with_http(Box::new(self.clone())).from_credentials(credentials).await?)
    }
}

impl HttpClient for AuthorityClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        if request.uri().scheme() != Some(&Scheme::HTTPS) {
            return Box::pin(async { Err(instant_acme::Error::Str("it has sent a URL without https")) });
        }
        let sent = self.client.request(request);
        let retry_after = Arc::clone(&self.retry_after);
        Box::pin(async move {
            let response = sent.await.map_err(|error| instant_acme::Error::Other(Box::new(error)))?;
            if [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&response.status()) {
                retry_after.store(read_retry_after(response.headers()).unwrap_or_default(), Ordering::Relaxed);
            }
            Ok(response.map(|body| Limited::new(body, MAX_RESPONSE_BYTES)).into())
        })
    }
}

/// In seconds.
fn read_retry_after(headers: &HeaderMap) -> Option<u64> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    let date = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.parse().ok().or_else(|| date().map(|wait| wait.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lost_or_deactivated_account_is_replaced() {
        for (kind, status, detail, expected) in [
            ("accountDoesNotExist", 400, "", true),
            ("unauthorized", 401, "", true),
            ("unauthorized", 403, "Account has been deactivated", true),
            ("unauthorized", 403, "The order belongs to another account", false),
            ("malformed", 400, "The authorization is deactivated", false),
        ] {
            let kind = format!("urn:ietf:params:acme:error:{kind}");
            let problem = serde_json::json!({ "type": kind, "status": status, "detail": detail });
            let error = OrderError::from(instant_acme::Error::Api(serde_json::from_value(problem).unwrap()));
            assert_eq!(matches!(error, OrderError::UnknownAccount), expected, "{kind} {status}");
        }
    }

    #[tokio::test]
    async fn requests_use_the_proxy_and_need_https() {
        let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", proxy.local_addr().unwrap());
        tokio::spawn(async move { proxy.accept().await.map(drop) });
        for (scheme, expected) in [("http", "without https"), ("https", url.as_str())] {
            let directory = format!("{scheme}://acme.invalid/");
            let config = Config { directory, proxy: Some(url.clone().try_into().unwrap()), ..Config::default() };
            let error = AuthorityClient::new(&config).unwrap().create_account(&config).await.err();
            assert!(matches!(&error, Some(OrderError::Unreachable(why)) if why.contains(expected)), "{error:?}");
        }
    }
}
