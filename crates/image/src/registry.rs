//! Pulls from a registry: <https://github.com/opencontainers/distribution-spec/blob/main/spec.md#pull>.
//!
//! The reasons against a library are in `docs/internals/design/programs.md`.

mod credential_program; // runs a credential helper
mod credentials; // challenges, and requests for tokens
mod download; // layers, resumed after a broken connection
mod logins; // where Docker and Podman keep credentials
mod retry; // when a request is repeated
#[cfg(test)]
mod tests;
mod transport;

use std::{collections::HashMap, time::SystemTime};

use bytes::Bytes;
use http::{
    Request, Response, StatusCode,
    header::{ACCEPT, AUTHORIZATION, LOCATION, RANGE, USER_AGENT, WWW_AUTHENTICATE},
};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use onrush_types::{ArtifactRef, Digest};
use serde_json::Value;
use tokio::sync::Mutex;
use url::{Origin, Url};

use self::{
    credentials::{Challenge, Credentials},
    retry::{FailedAttempt, Retries, read_retry_after},
    transport::{IDLE_TIMEOUT, RegistryTransport},
};
pub(crate) use self::{download::download_layer, logins::LoginStore};
use crate::{
    ImageConfig, ImageError, ImageReference,
    manifest::{MAX_NESTING, MEDIA_TYPES, Manifest, too_deep},
    source::check_digest,
};

const MAX_REDIRECTS: usize = 5;
/// Of a message from a registry or a credential helper.
const MAX_MESSAGE_CHARS: usize = 300;

/// The client of one repository.
pub(crate) struct Repository {
    reference: ImageReference,
    transport: RegistryTransport,
    logins: LoginStore,
    /// Of the repository, with a final slash.
    base: Url,
    /// The value of `Authorization` for each origin, after its last challenge.
    authorizations: Mutex<HashMap<Origin, String>>,
}

impl Repository {
    pub(crate) async fn connect(reference: ImageReference, logins: LoginStore) -> Result<Self, ImageError> {
        let transport = RegistryTransport::new().await?;
        let secure = format!("https://{}", reference.api_host());
        // As in Docker, a registry on this machine does not need TLS.
        let is_plain = reference.is_plain_http
            || (reference.is_local() && transport.send(get_request(&format!("{secure}/v2/"), None, 0)?).await.is_err());
        let origin = if is_plain { format!("http://{}", reference.api_host()) } else { secure };
        let base = Url::parse(&format!("{origin}/v2/{}/", reference.repository));
        let base = base.map_err(|error| ImageError::Invalid(format!("its registry is not a host: {error}")))?;
        Ok(Self { reference, transport, logins, base, authorizations: Mutex::default() })
    }

    /// The configuration and the layers of the image for this processor.
    pub(crate) async fn resolve(&self, architecture: &str) -> Result<(Bytes, Vec<ArtifactRef>), ImageError> {
        let mut name = self.reference.manifest_name();
        let mut expected = self.reference.digest;
        for _ in 0..MAX_NESTING {
            let document = self.get_document(&format!("manifests/{name}")).await?;
            expected.map_or(Ok(()), |digest| check_digest(&document, digest))?;
            match Manifest::parse(&document, architecture)? {
                Manifest::Index(next) => (name, expected) = (format!("sha256:{next}"), Some(next)),
                Manifest::Image { config, layers } => {
                    let bytes = self.get_document(&format!("blobs/sha256:{}", config.digest)).await?;
                    return check_digest(&bytes, config.digest).map(|()| (bytes, layers));
                }
            }
        }
        Err(too_deep())
    }

    async fn get_document(&self, path: &str) -> Result<Bytes, ImageError> {
        let mut retries = Retries::new();
        loop {
            let attempt = async { Ok(read_document(self.get(path, 0).await?).await?) };
            match attempt.await {
                Ok(document) => return Ok(document),
                Err(failed) => retries.wait(failed).await?,
            }
        }
    }

    /// Asks for the bytes from `start`. The registry may send all of them.
    async fn open_blob(&self, digest: Digest, start: u64) -> Result<Response<Incoming>, ImageError> {
        let mut retries = Retries::new();
        loop {
            match self.get(&format!("blobs/sha256:{digest}"), start).await {
                Ok(response) => return Ok(response),
                Err(failed) => retries.wait(failed).await?,
            }
        }
    }

    /// One attempt to get a successful response.
    async fn get(&self, path: &str, start: u64) -> Result<Response<Incoming>, FailedAttempt> {
        let mut url = self.base.join(path).map_err(invalid_url)?;
        for _ in 0..=MAX_REDIRECTS {
            let response = self.get_authorized(&url, start).await?;
            let status = response.status();
            match response.headers().get(LOCATION).and_then(|location| location.to_str().ok()) {
                Some(location) if status.is_redirection() => url = url.join(location).map_err(invalid_url)?,
                _ if status.is_success() => return Ok(response),
                _ if status == StatusCode::NOT_FOUND && path.starts_with("manifests/") => {
                    let why = "not found in the registry; check the repository and the tag";
                    return Err(ImageError::Invalid(why.to_owned()).into());
                }
                _ => return Err(explain_status(response, path).await),
            }
        }
        Err(ImageError::Invalid(format!("the registry redirected more than {MAX_REDIRECTS} times")).into())
    }

    /// Authenticates when the host asks for it, which it does again once a token expires.
    ///
    /// A registry may redirect to any host, so only its own origin gets the login, and each origin only its own token.
    async fn get_authorized(&self, url: &Url, start: u64) -> Result<Response<Incoming>, FailedAttempt> {
        let origin = url.origin();
        // Held throughout, so that concurrent downloads run a credential helper only once.
        let mut authorizations = self.authorizations.lock().await;
        let refusal = self.transport.send(get_request(url.as_str(), authorizations.get(&origin), start)?).await?;
        if refusal.status() != StatusCode::UNAUTHORIZED {
            return Ok(refusal);
        }

        let credentials =
            if self.is_registry(url) { self.logins.find(&self.reference).await } else { Credentials::default() };
        let Some(authorization) = self.authenticate(url, read_challenge(&refusal), &credentials).await? else {
            return Err(self.denied(url, &credentials, refusal).await);
        };
        let response = self.transport.send(get_request(url.as_str(), Some(&authorization), start)?).await?;
        authorizations.insert(origin, authorization);
        if matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return Err(self.denied(url, &credentials, response).await);
        }
        Ok(response)
    }

    fn is_registry(&self, url: &Url) -> bool {
        url.origin() == self.base.origin()
    }

    /// The value of `Authorization` that meets a challenge from `url`, if there is one.
    async fn authenticate(
        &self,
        url: &Url,
        challenge: Option<Challenge>,
        credentials: &Credentials,
    ) -> Result<Option<String>, FailedAttempt> {
        let Some(Challenge::Bearer { realm, service, scope }) = challenge else { return Ok(credentials.basic()) };
        if url.scheme() == "https" && !realm.starts_with("https:") {
            let why = format!("the registry asks for credentials without TLS, at {realm}");
            return Err(ImageError::Invalid(why).into());
        }

        // Another host may have another name for the repository.
        let scope = scope.filter(|_| !self.is_registry(url));
        let scope = scope.unwrap_or_else(|| format!("repository:{}:pull", self.reference.repository));
        let request = credentials.token_request(&realm, &service, &scope).map_err(invalid_url)?;
        let response = self.transport.send(request).await?;
        let status = response.status();
        if is_transient(status) {
            return Err(explain_status(response, "the request for a token").await);
        }
        if status.is_client_error() {
            return Err(self.denied(url, credentials, response).await);
        }

        let document: Value = serde_json::from_slice(&read_document(response).await?).unwrap_or_default();
        let token = document["token"].as_str().or(document["access_token"].as_str());
        let token = token.ok_or_else(|| ImageError::Unavailable(format!("{realm} sent no token ({status})")))?;
        Ok(Some(format!("Bearer {token}")))
    }

    async fn denied(&self, url: &Url, credentials: &Credentials, response: Response<Incoming>) -> FailedAttempt {
        let login = format!("run `docker login {}`", self.reference.registry);
        let problems = credentials.problems.join("; ");
        let missing = "either the repository does not exist, or";
        let cause = if !self.is_registry(url) {
            let other = url.origin().ascii_serialization();
            format!("the registry redirects to {other}, which gets no credentials; pull the image by its name there")
        } else if credentials.login.is_some() {
            let others = if problems.is_empty() { problems } else { format!(". Not readable: {problems}") };
            format!("{missing} the stored credentials are wrong or may not pull it; {login}{others}")
        } else if problems.is_empty() {
            format!("{missing} it needs credentials; {login}")
        } else {
            format!("{missing} it needs credentials, which cannot be read: {problems}")
        };
        let message = read_message(response).await.map(|message| format!(" ({message})")).unwrap_or_default();
        ImageError::Invalid(format!("access denied{message}: {cause}")).into()
    }
}

/// Prefers a token if the registry offers several schemes.
fn read_challenge(refusal: &Response<Incoming>) -> Option<Challenge> {
    let headers = refusal.headers().get_all(WWW_AUTHENTICATE).iter();
    let challenges = headers.filter_map(|header| Challenge::parse(header.to_str().ok()?));
    challenges.min_by_key(|challenge| *challenge == Challenge::Basic)
}

fn get_request(url: &str, authorization: Option<&String>, start: u64) -> Result<Request<Full<Bytes>>, ImageError> {
    let mut request = Request::get(url).header(ACCEPT, MEDIA_TYPES).header(USER_AGENT, "onrush");
    if let Some(authorization) = authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    if start > 0 {
        request = request.header(RANGE, format!("bytes={start}-"));
    }
    request.body(Full::default()).map_err(invalid_url)
}

fn invalid_url(error: impl std::error::Error) -> ImageError {
    ImageError::Invalid(format!("the registry sent an invalid URL or token: {error}"))
}

async fn read_document(response: Response<Incoming>) -> Result<Bytes, ImageError> {
    let limit = usize::try_from(ImageConfig::MAX_BYTES).unwrap_or(usize::MAX);
    let why = match tokio::time::timeout(IDLE_TIMEOUT, Limited::new(response.into_body(), limit).collect()).await {
        Ok(Ok(body)) => return Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            return Err(ImageError::Invalid(format!("its manifest or configuration exceeds {} MiB", limit >> 20)));
        }
        Ok(Err(error)) => error.to_string(),
        Err(late) => late.to_string(),
    };
    Err(ImageError::Unavailable(format!("cannot read the registry's response: {why}")))
}

fn is_transient(status: StatusCode) -> bool {
    status.is_server_error() || matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS)
}

async fn explain_status(response: Response<Incoming>, request: &str) -> FailedAttempt {
    let status = response.status();
    let retry_after = read_retry_after(response.headers(), SystemTime::now());
    let message = read_message(response).await.unwrap_or_else(|| "no reason".to_owned());
    let why = format!("the registry responded to {request} with {status}: {message}");
    let error = if is_transient(status) { ImageError::Unavailable(why) } else { ImageError::Invalid(why) };
    FailedAttempt { error, retry_after }
}

/// The registry's own words in an error response.
async fn read_message(response: Response<Incoming>) -> Option<String> {
    let document: Value = serde_json::from_slice(&read_document(response).await.ok()?).ok()?;
    document["errors"][0]["message"].as_str().map(shorten)
}

/// The start of a message, as one line.
fn shorten(message: &str) -> String {
    message.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(MAX_MESSAGE_CHARS).collect()
}
