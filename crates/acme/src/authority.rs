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
use instant_acme::{Account, BodyWrapper, BytesResponse, HttpClient, NewAccount};
use onrush_egress::{Transport, public_tls};

use crate::{Config, records::AccountRecord};

/// Responses of ACME are far smaller.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Why an order did not end with a certificate.
#[derive(Debug)]
pub(crate) enum OrderError {
    /// The authority has refused; this order is of no more use.
    Refused(String),
    /// The authority no longer has the account, as after a reset of its database.
    UnknownAccount,
    /// The authority did not answer; the order can continue later.
    Unreachable(String),
    /// This node cannot commit. Nothing is recorded, and the next leader continues.
    Interrupted(String),
}

impl From<instant_acme::Error> for OrderError {
    fn from(error: instant_acme::Error) -> Self {
        match &error {
            instant_acme::Error::Api(problem)
                if problem.r#type.as_deref() == Some("urn:ietf:params:acme:error:accountDoesNotExist") =>
            {
                Self::UnknownAccount
            }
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

/// The connection to the authority, for one order.
#[derive(Clone)]
pub(crate) struct AuthorityClient {
    client: onrush_egress::HttpClient<BodyWrapper<Bytes>>,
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
        let (account, credentials) = builder.create(&new, config.directory.clone(), None).await?;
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
