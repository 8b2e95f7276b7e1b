//! Pulls from a registry: <https://github.com/opencontainers/distribution-spec/blob/main/spec.md#pull>.
//!
//! The reasons against a library are in `docs/internals/adr/0041-images.md`.

mod credentials;
mod transport;

use bytes::Bytes;
use http::{
    Request, Response, StatusCode, Uri,
    header::{ACCEPT, AUTHORIZATION, LOCATION, USER_AGENT, WWW_AUTHENTICATE},
};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use onrush_types::{ArtifactRef, Digest};
use serde_json::Value;
use tokio::sync::Mutex;

pub(crate) use self::transport::IDLE_TIMEOUT;
use self::{
    credentials::{Challenge, Credentials},
    transport::Transport,
};
use crate::{
    ImageConfig, ImageError, ImageReference,
    manifest::{MAX_NESTING, MEDIA_TYPES, Manifest, too_deep},
    source::check_digest,
};

const MAX_REDIRECTS: usize = 5;

/// The client of one repository.
pub(crate) struct Repository {
    reference: ImageReference,
    transport: Transport,
    /// The scheme and the host.
    origin: String,
    /// The value of `Authorization` after the last challenge.
    authorization: Mutex<Option<String>>,
}

impl Repository {
    pub(crate) async fn connect(reference: ImageReference) -> Result<Self, ImageError> {
        let transport = Transport::new().await?;
        let secure = format!("https://{}", reference.api_host());
        // As in Docker, a registry on this machine does not need TLS.
        let is_plain = reference.is_plain_http
            || (reference.is_local() && transport.send(get_request(&format!("{secure}/v2/"), None)?).await.is_err());
        let origin = if is_plain { format!("http://{}", reference.api_host()) } else { secure };
        Ok(Self { reference, transport, origin, authorization: Mutex::default() })
    }

    /// The configuration and the layers of the image for this processor.
    pub(crate) async fn resolve(&self, architecture: &str) -> Result<(Bytes, Vec<ArtifactRef>), ImageError> {
        let mut name = self.reference.manifest_name();
        let mut expected = self.reference.digest;
        for _ in 0..MAX_NESTING {
            let document = read_document(self.get(&format!("manifests/{name}")).await?).await?;
            expected.map_or(Ok(()), |digest| check_digest(&document, digest))?;
            match Manifest::parse(&document, architecture)? {
                Manifest::Index(next) => (name, expected) = (format!("sha256:{next}"), Some(next)),
                Manifest::Image { config, layers } => {
                    let bytes = read_document(self.get_blob(config.digest).await?).await?;
                    return check_digest(&bytes, config.digest).map(|()| (bytes, layers));
                }
            }
        }
        Err(too_deep())
    }

    pub(crate) async fn get_blob(&self, digest: Digest) -> Result<Response<Incoming>, ImageError> {
        self.get(&format!("blobs/sha256:{digest}")).await
    }

    /// A successful response. Authenticates when the registry asks for it, which it does again once a token expires.
    async fn get(&self, path: &str) -> Result<Response<Incoming>, ImageError> {
        let url = format!("{}/v2/{}/{path}", self.origin, self.reference.repository);
        let mut authorization = self.authorization.lock().await;
        let mut response = self.follow_redirects(url.clone(), authorization.as_deref()).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            let credentials = Credentials::find(self.reference.credential_key()).await;
            *authorization = self.authenticate(&response, &credentials).await?;
            response = self.follow_redirects(url, authorization.as_deref()).await?;
            if matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
                return Err(self.denied(&credentials));
            }
        }
        if response.status().is_success() { Ok(response) } else { Err(explain_status(response, path).await) }
    }

    /// Registries send blobs from storage services, which must not get the credentials.
    async fn follow_redirects(
        &self,
        mut url: String,
        authorization: Option<&str>,
    ) -> Result<Response<Incoming>, ImageError> {
        for _ in 0..=MAX_REDIRECTS {
            let is_registry = url.strip_prefix(&self.origin).is_some_and(|path| path.starts_with('/'));
            let request = get_request(&url, authorization.filter(|_| is_registry))?;
            let origin = origin_of(request.uri());
            let response = self.transport.send(request).await?;
            let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
            url = match location.filter(|_| response.status().is_redirection()) {
                Some(path) if path.starts_with('/') => format!("{origin}{path}"),
                Some(location) => location.to_owned(),
                None => return Ok(response),
            };
        }
        Err(ImageError::Unavailable(format!("the registry redirected more than {MAX_REDIRECTS} times")))
    }

    async fn authenticate(
        &self,
        refusal: &Response<Incoming>,
        credentials: &Credentials,
    ) -> Result<Option<String>, ImageError> {
        let header = refusal.headers().get(WWW_AUTHENTICATE).and_then(|header| header.to_str().ok());
        let Some(Challenge::Bearer { realm, service }) = header.and_then(Challenge::parse) else {
            return Ok(credentials.basic());
        };
        if self.origin.starts_with("https:") && !realm.starts_with("https:") {
            return Err(ImageError::Invalid(format!("the registry asks for credentials without TLS, at {realm}")));
        }

        let request = credentials.token_request(&realm, &service, &self.reference.repository).map_err(invalid_url)?;
        let response = self.transport.send(request).await?;
        if response.status().is_client_error() && response.status() != StatusCode::TOO_MANY_REQUESTS {
            return Err(self.denied(credentials));
        }
        let status = response.status();
        let document: Value = serde_json::from_slice(&read_document(response).await?).unwrap_or_default();
        let token = document["token"].as_str().or(document["access_token"].as_str());
        let token = token.ok_or_else(|| ImageError::Unavailable(format!("{realm} sent no token ({status})")))?;
        Ok(Some(format!("Bearer {token}")))
    }

    fn denied(&self, credentials: &Credentials) -> ImageError {
        let registry = &self.reference.registry;
        let cause = if credentials.is_anonymous() {
            "it needs credentials"
        } else {
            "the stored credentials are wrong or may not pull it"
        };
        ImageError::Invalid(format!(
            "access denied: either the repository does not exist, or {cause}; run `docker login {registry}`"
        ))
    }
}

fn origin_of(uri: &Uri) -> String {
    format!("{}://{}", uri.scheme_str().unwrap_or_default(), uri.authority().map_or("", |host| host.as_str()))
}

fn get_request(url: &str, authorization: Option<&str>) -> Result<Request<Full<Bytes>>, ImageError> {
    let request = Request::get(url).header(ACCEPT, MEDIA_TYPES).header(USER_AGENT, "onrush");
    let request = authorization.into_iter().fold(request, |request, value| request.header(AUTHORIZATION, value));
    request.body(Full::default()).map_err(invalid_url)
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn invalid_url(error: http::Error) -> ImageError {
    ImageError::Unavailable(format!("the registry sent an invalid URL or token: {error}"))
}

async fn read_document(response: Response<Incoming>) -> Result<Bytes, ImageError> {
    let limit = usize::try_from(ImageConfig::MAX_BYTES).unwrap_or(usize::MAX);
    let body = tokio::time::timeout(IDLE_TIMEOUT, Limited::new(response.into_body(), limit).collect()).await;
    let body = body.map_err(|late| late.to_string()).and_then(|body| body.map_err(|error| error.to_string()));
    body.map(|body| body.to_bytes())
        .map_err(|why| ImageError::Unavailable(format!("cannot read the registry's response: {why}")))
}

async fn explain_status(response: Response<Incoming>, path: &str) -> ImageError {
    let status = response.status();
    if status == StatusCode::NOT_FOUND && path.starts_with("manifests/") {
        return ImageError::Invalid("not found in the registry; check the repository and the tag".to_owned());
    }

    let body = read_document(response).await.unwrap_or_default();
    let document: Value = serde_json::from_slice(&body).unwrap_or_default();
    let message: String = document["errors"][0]["message"].as_str().unwrap_or("no reason").chars().take(200).collect();
    let why = format!("the registry responded to {path} with {status}: {message}");
    let is_permanent = status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS;
    if is_permanent { ImageError::Invalid(why) } else { ImageError::Unavailable(why) }
}
