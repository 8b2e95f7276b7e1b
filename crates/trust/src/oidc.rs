//! Authenticates users of an identity provider (OpenID Connect) by their tokens.
//!
//! The provider's keys are fetched in the background. A token signed with an unknown key triggers another fetch, but
//! at most every 30 seconds, so that clients cannot make the node flood the provider.

mod claims;
mod unknown_keys; // keys that tokens name and the provider may not have

use std::{collections::HashMap, fmt, path::PathBuf, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use onrush_egress::ProxyUrl;
use onrush_jwt::{AcceptedAlgorithms, ClaimRequirements, TokenError, TokenVerifier, VerificationKeys};
use onrush_types::{AccessRule, Code, Label, Permission, Rate};
use parking_lot::Mutex;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use tokio::{sync::Notify, time::Instant};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

pub use self::claims::ClaimRule;
use self::{claims::Claims, unknown_keys::UnknownKeys};
use crate::{
    AuthError, TrustError,
    json_fetcher::{DocumentUrl, JsonFetcher},
    rate_limit::ClientRates,
};

/// How far the clocks of the provider and of this node may differ.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);
/// How often the keys are fetched if no token has an unknown key.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3_600);
/// The minimum time between two fetches.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(30);
/// How long keys are used while the provider cannot be reached.
const MAX_KEY_AGE: Duration = Duration::from_secs(24 * 3_600);
/// How long a verified token is cached. Verification costs more than all other work for a small call.
const TOKEN_CACHE_MS: u64 = 60_000;
/// How many verified tokens are cached.
const MAX_CACHED_TOKENS: usize = 4_096;

/// The settings of an identity provider.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct OidcConfig {
    /// The provider's URL, exactly as in the claim `iss` of its tokens.
    pub issuer: String,
    /// What the claim `aud` must be or contain: the name of this cluster at the provider.
    pub audience: String,
    /// The URL of the provider's keys. Default: from the issuer's `/.well-known/openid-configuration`.
    pub jwks_url: Option<String>,
    /// A PEM file with certificate authorities to trust for the provider's URLs, besides the public ones.
    pub authorities: Option<PathBuf>,
    /// An HTTP proxy for requests to the provider.
    pub proxy: Option<ProxyUrl>,
    /// The claim with the user's name for the audit log. Default `sub`.
    #[serde(default = "default_name_claim")]
    pub name: String,
    /// The request rate of each user on each node. Default: unlimited.
    pub rate: Option<Rate>,
    /// What users may do. A user whose token matches no rule is refused.
    pub rules: Vec<ClaimRule>,
}

fn default_name_claim() -> String {
    "sub".to_owned()
}

/// A user with at least one permission.
#[derive(Debug)]
pub(crate) struct OidcUser {
    name: String,
    rules: Vec<AccessRule>,
}

impl OidcUser {
    pub(crate) fn may(&self, namespace: Option<&Label>, permission: Permission) -> bool {
        self.rules.iter().any(|rule| rule.allows(namespace, permission))
    }

    pub(crate) fn may_somewhere(&self, permission: Permission) -> bool {
        self.rules.iter().any(|rule| rule.allows(rule.namespace.as_ref(), permission))
    }
}

impl fmt::Display for OidcUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "oidc:{}", self.name)
    }
}

/// Verifies the tokens of an identity provider.
pub struct OidcIssuer {
    config: OidcConfig,
    /// The URL of the keys; none if the discovery document has it.
    keys_url: Option<DocumentUrl>,
    discovery_url: DocumentUrl,
    fetcher: JsonFetcher,
    keys: ArcSwap<ProviderKeys>,
    fetch_wanted: Notify,
    unknown_keys: Mutex<UnknownKeys>,
    verified: Mutex<HashMap<TokenHash, VerifiedToken>>,
    rate_limits: Option<(Rate, ClientRates)>,
}

/// The sha256 of a token.
type TokenHash = [u8; 32];

struct VerifiedToken {
    user: Arc<OidcUser>,
    cached_until_ms: u64,
}

impl fmt::Debug for OidcIssuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OidcIssuer").field("config", &self.config).finish_non_exhaustive()
    }
}

/// The provider's keys, as of the last fetch.
struct ProviderKeys {
    /// None before the first successful fetch, and when the keys are too old.
    verifier: Option<Arc<TokenVerifier>>,
    /// When the keys were last fetched successfully.
    fetched_at: Instant,
    /// When the last fetch ended.
    tried_at: Instant,
    /// Why the last fetch failed.
    problem: String,
}

impl OidcIssuer {
    /// Checks the settings. Keys are fetched once [`run`](Self::run) is called.
    ///
    /// # Errors
    /// The invalid setting and what is expected.
    pub fn new(config: OidcConfig) -> Result<Arc<Self>, Vec<TrustError>> {
        let mut problems = Vec::new();
        let mut invalid = |what: &'static str, why: &str| problems.push(TrustError { what, why: why.to_owned() });
        let discovery_url = format!("{}/.well-known/openid-configuration", config.issuer.trim_end_matches('/'));
        let proxy = config.proxy.as_ref();
        let discovery_url =
            DocumentUrl::parse(&discovery_url, proxy).map_err(|why| invalid("access.oidc.issuer", &why));
        let keys_url = config.jwks_url.as_deref().map(|url| DocumentUrl::parse(url, proxy)).transpose();
        let keys_url = keys_url.map_err(|why| invalid("access.oidc.jwks-url", &why));
        let fetcher = JsonFetcher::new(&config).map_err(|error| invalid(error.what, &error.why));
        if config.audience.is_empty() {
            invalid("access.oidc.audience", "is required: without it, tokens for other services would be accepted");
        }
        if config.rules.is_empty() {
            invalid("access.oidc.rules", "needs at least one rule: without rules, users have no permissions");
        }
        let (Ok(discovery_url), Ok(keys_url), Ok(fetcher), []) = (discovery_url, keys_url, fetcher, &problems[..])
        else {
            return Err(problems);
        };

        let now = Instant::now();
        let problem = "they were not fetched yet".to_owned();
        let keys = ProviderKeys { verifier: None, fetched_at: now, tried_at: now, problem };
        Ok(Arc::new(Self {
            keys_url,
            discovery_url,
            fetcher,
            keys: ArcSwap::from_pointee(keys),
            fetch_wanted: Notify::new(),
            unknown_keys: Mutex::default(),
            verified: Mutex::default(),
            rate_limits: config.rate.map(|rate| (rate, ClientRates::default())),
            config,
        }))
    }

    /// Runs until the test ends. A crate that spawned [`Self::run`] itself would compile an HTTP client again.
    #[cfg(feature = "test-util")]
    pub fn spawn_for_test(self: &Arc<Self>) {
        tokio::spawn(Arc::clone(self).run(CancellationToken::new()));
    }

    /// Keeps the provider's keys up to date until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        loop {
            let fetched = stop.run_until_cancelled(self.fetch_keys()).await;
            let Some(fetched) = fetched else { return };
            let is_successful = fetched.is_ok();
            self.store_keys(fetched);
            let pause = async {
                tokio::time::sleep(MIN_FETCH_INTERVAL).await;
                if is_successful {
                    // `Notify` also remembers a notification from during the sleep.
                    drop(tokio::time::timeout(REFRESH_INTERVAL, self.fetch_wanted.notified()).await);
                }
            };
            if stop.run_until_cancelled(pause).await.is_none() {
                return;
            }
        }
    }

    fn store_keys(&self, fetched: Result<TokenVerifier, String>) {
        let old = self.keys.load();
        let now = Instant::now();
        let keys = match fetched {
            Ok(verifier) => {
                if old.verifier.is_none() {
                    info!(issuer = self.config.issuer, "identity provider's keys fetched");
                }
                let verifier = Some(Arc::new(verifier));
                self.unknown_keys.lock().complete_fetch();
                ProviderKeys { verifier, fetched_at: now, tried_at: now, problem: String::new() }
            }
            Err(problem) => {
                warn!(issuer = self.config.issuer, problem, "identity provider's keys cannot be fetched, trying again");
                let verifier = old.verifier.clone().filter(|_| old.fetched_at.elapsed() < MAX_KEY_AGE);
                ProviderKeys { verifier, fetched_at: old.fetched_at, tried_at: now, problem }
            }
        };
        self.keys.store(Arc::new(keys));
    }

    async fn fetch_keys(&self) -> Result<TokenVerifier, String> {
        let url = match &self.keys_url {
            Some(url) => url.clone(),
            None => self.discover_keys_url().await?,
        };
        let set = self.fetcher.fetch(&url).await?;
        let keys = VerificationKeys::set(&set, AcceptedAlgorithms::Asymmetric)
            .map_err(|error| format!("invalid JWK set: {error}"))?;
        let requirements = ClaimRequirements {
            issuer: vec![self.config.issuer.clone()],
            audience: vec![self.config.audience.clone()],
            leeway: MAX_CLOCK_SKEW,
        };
        Ok(TokenVerifier::new(keys, &requirements))
    }

    async fn discover_keys_url(&self) -> Result<DocumentUrl, String> {
        let document = self.fetcher.fetch(&self.discovery_url).await?;
        let field = |name: &str| document[name].as_str().unwrap_or_default();
        let issuer = field("issuer");
        if issuer != self.config.issuer {
            return Err(format!("{} is for the issuer {issuer:?}, not {:?}", self.discovery_url, self.config.issuer));
        }
        DocumentUrl::parse(field("jwks_uri"), self.config.proxy.as_ref())
            .map_err(|why| format!("jwks_uri in {}: {why}", self.discovery_url))
    }

    /// Verifies a token and finds its user's permissions.
    pub(crate) fn authenticate(&self, token: &str, now_ms: u64) -> Result<Arc<OidcUser>, AuthError> {
        let hash: TokenHash = Sha256::digest(token).into();
        if let Some(cached) = self.verified.lock().get(&hash)
            && now_ms < cached.cached_until_ms
        {
            return Ok(Arc::clone(&cached.user));
        }
        let claims = self.verify(token)?;
        let user = Arc::new(self.find_user(&claims)?);
        let expires_ms =
            claims.get("exp").and_then(serde_json::Value::as_f64).map_or(0, |seconds| (seconds * 1_000.0) as u64);
        // The verifier has only this machine's clock, which may be behind the cluster's time.
        if Duration::from_millis(now_ms.saturating_sub(expires_ms)) > MAX_CLOCK_SKEW {
            return Err(AuthError::unauthenticated("the token has expired (exp)".to_owned(), None));
        }

        let cached_until_ms = expires_ms.min(now_ms + TOKEN_CACHE_MS);
        self.cache_token(hash, VerifiedToken { user: Arc::clone(&user), cached_until_ms }, now_ms);
        Ok(user)
    }

    fn verify(&self, token: &str) -> Result<Claims, AuthError> {
        let issuer = &self.config.issuer;
        let unavailable = |why: String, retry_after| AuthError {
            code: Code::Unavailable,
            why,
            claimed_identity: None,
            retry_after: Some(retry_after),
        };
        let keys = self.keys.load();
        let Some(verifier) = &keys.verifier else {
            let why = format!("this node does not have the keys of {issuer} yet: {}", keys.problem);
            return Err(unavailable(why, MIN_FETCH_INTERVAL));
        };
        verifier.verify(token).map_err(|error| match error {
            TokenError::Key(id) if self.may_be_fetched(&id, &keys) => {
                self.fetch_wanted.notify_one();
                let wait = MIN_FETCH_INTERVAL.saturating_sub(keys.tried_at.elapsed()).max(Duration::from_secs(1));
                let why = format!("the token has an unknown key; the keys of {issuer} are fetched soon, try again");
                unavailable(why, wait)
            }
            error => AuthError::unauthenticated(error.to_string(), None),
        })
    }

    /// Whether another fetch may bring a key that this node does not have.
    fn may_be_fetched(&self, key_id: &str, keys: &ProviderKeys) -> bool {
        self.unknown_keys.lock().is_new(key_id) || keys.tried_at.elapsed() >= MIN_FETCH_INTERVAL
    }

    /// Counts a request against the user's rate.
    pub(crate) fn check_rate(&self, user: &OidcUser) -> Result<(), AuthError> {
        let Some((rate, rate_limits)) = &self.rate_limits else { return Ok(()) };
        rate_limits.check(&user.name, *rate).map_err(|wait| {
            let why = format!("too many requests: {} is allowed {rate} on each node", user.name);
            AuthError { code: Code::RateLimited, why, claimed_identity: None, retry_after: Some(wait) }
        })
    }

    fn find_user(&self, claims: &Claims) -> Result<OidcUser, AuthError> {
        let name = claims::find_claim(claims, &self.config.name).and_then(|name| name.as_str()).unwrap_or("unnamed");
        // The name is written to logs, and users may be able to choose it.
        let name: String = name.chars().filter(|char| !char.is_control()).take(200).collect();
        let rules = claims::allowed_by(&self.config.rules, claims);
        if rules.is_empty() {
            let expected: Vec<_> = self.config.rules.iter().map(|rule| rule.claim.as_str()).collect();
            let why = format!("{name} has no permissions: no rule matches the token's {}", expected.join(", "));
            let claimed_identity = Some(format!("oidc:{name}"));
            return Err(AuthError { code: Code::Forbidden, why, claimed_identity, retry_after: None });
        }
        Ok(OidcUser { name, rules })
    }

    fn cache_token(&self, hash: TokenHash, token: VerifiedToken, now_ms: u64) {
        let mut verified = self.verified.lock();
        if verified.len() >= MAX_CACHED_TOKENS {
            verified.retain(|_, token| now_ms < token.cached_until_ms);
        }
        if verified.len() < MAX_CACHED_TOKENS {
            verified.insert(hash, token);
        }
    }
}

#[cfg(test)]
mod tests;
