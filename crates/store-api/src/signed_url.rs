//! Signed URLs, each of which permits to read or to write one object without a token:
//!
//! ```text
//! /objects/STORE.NAMESPACE/KEY?until=SECONDS[&era=NUMBER][&filename=NAME]&sig=SIGNATURE
//! /objects/STORE.NAMESPACE/KEY?until=SECONDS[&era=NUMBER][&type=TYPE][&max=BYTES][&ttl=SECONDS]
//!     [&once=NONCE]&sig=SIGNATURE
//! ```
//!
//! The signature is the HMAC-SHA256 of the method, a space, and the URL before `&sig=`, in base64url. Pure.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::{Method, Uri};
use humantime::format_rfc3339_seconds;
use onrush_kv::StoreError;
use onrush_types::{Code, StoreName};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::Sha256;

use crate::{
    ObjectName, UrlKey,
    query::{Parameters, StatePath},
    timestamp::from_seconds,
};

/// Signed URLs begin with this path.
const PREFIX: &str = "/objects/";

/// What is encoded in the path. All clients send the remaining characters as they are.
const PATH_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// What a signed URL is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UrlAction {
    Get,
    Put,
}

impl UrlAction {
    /// The action with this name; none for other methods.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Get, Self::Put].into_iter().find(|action| action.name().eq_ignore_ascii_case(name))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Put => "PUT",
        }
    }
}

/// What a signed URL permits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UrlGrant {
    pub(crate) action: UrlAction,
    pub(crate) name: ObjectName,
    /// In seconds since 1970.
    pub(crate) until: u64,
    /// How often the cluster's time had been set back when the URL was signed. Omitted from the URL while it is 0.
    pub(crate) era: u64,
    /// The media type of an upload, or a pattern such as `image/*`.
    pub(crate) media_type: Option<String>,
    /// The maximum size of an upload.
    pub(crate) max_bytes: Option<u64>,
    /// How long an upload is kept.
    pub(crate) ttl_seconds: Option<u64>,
    /// The name under which browsers save a download.
    pub(crate) filename: Option<String>,
    /// Set if the URL permits only one upload.
    pub(crate) nonce: Option<String>,
}

impl UrlGrant {
    /// The URL, signed with this key.
    pub(crate) fn sign(&self, key: &UrlKey) -> String {
        let signature = URL_SAFE_NO_PAD.encode(self.authenticate(key).finalize().into_bytes());
        format!("{}&sig={signature}", self.unsigned_url())
    }

    /// Checks a request's URL. `latest_seconds` returns the latest time since an era, and `find_keys` the keys of a
    /// store.
    ///
    /// # Errors
    /// `forbidden`: the URL was altered, has expired, or is for an upload and has unknown parameters.
    pub(crate) fn verify(
        method: &Method,
        uri: &Uri,
        latest_seconds: impl FnOnce(u64) -> u64,
        find_keys: impl FnOnce(&StoreName) -> Vec<UrlKey>,
    ) -> Result<Self, StoreError> {
        // Some services append their parameters with a second `?`. In signed values it is percent-encoded.
        let mut parameters = Parameters::parse(uri.query().map(|query| query.replace('?', "&")).as_deref());
        let signature = parameters.take("sig").and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
        let grant = Self::parse(method, uri.path(), &mut parameters);
        let (Some(signature), Some(grant)) = (signature, grant) else { return Err(altered()) };
        if ["until", "era", "filename", "sig"].iter().any(|repeated| parameters.take(repeated).is_some()) {
            return Err(altered());
        }
        // Shared links get tracking parameters, which have no effect. Those of an upload may be meant to have one.
        if grant.action == UrlAction::Put {
            parameters
                .finish("until, type, max, ttl, once and sig")
                .map_err(|unknown| forbidden(unknown.to_string()))?;
        }
        // `verify_slice` takes the same time whatever the signature is.
        let is_valid = |key| grant.authenticate(key).verify_slice(&signature).is_ok();
        if !find_keys(&grant.name.store).iter().any(is_valid) {
            return Err(altered());
        }
        if grant.until <= latest_seconds(grant.era) {
            let expired = format_rfc3339_seconds(from_seconds(grant.until));
            return Err(forbidden(format!("this URL expired at {expired}: request a new one")));
        }
        Ok(grant)
    }

    fn parse(method: &Method, path: &str, parameters: &mut Parameters) -> Option<Self> {
        let action = if method == Method::HEAD { UrlAction::Get } else { UrlAction::from_name(method.as_str())? };
        let until = parameters.take("until")?.parse().ok()?;
        let era = parameters.take("era").map_or(Some(0), |text| text.parse().ok().filter(|era| *era > 0))?;
        let mut take_for = |wanted, name| if action == wanted { parameters.take(name) } else { None };
        let media_type = take_for(UrlAction::Put, "type");
        let max_bytes = take_for(UrlAction::Put, "max").map(|text| text.parse()).transpose().ok()?;
        let ttl_seconds = take_for(UrlAction::Put, "ttl").map(|text| text.parse()).transpose().ok()?;
        let nonce = take_for(UrlAction::Put, "once");
        let filename = take_for(UrlAction::Get, "filename");

        let StatePath { store, key, .. } = StatePath::parse(path).ok()??;
        let (name, namespace) = store.split_once('.')?;
        let store = StoreName::new(namespace.parse().ok()?, name.parse().ok()?);
        let name = ObjectName { store, key: key?.parse().ok()? };
        Some(Self { action, name, until, era, media_type, max_bytes, ttl_seconds, filename, nonce })
    }

    /// The URL up to its signature. The same for all spellings of a path that mean the same key.
    fn unsigned_url(&self) -> String {
        let ObjectName { store, key } = &self.name;
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("until", &self.until.to_string());
        if self.era > 0 {
            query.append_pair("era", &self.era.to_string());
        }
        if let Some(media_type) = &self.media_type {
            query.append_pair("type", media_type);
        }
        if let Some(max_bytes) = self.max_bytes {
            query.append_pair("max", &max_bytes.to_string());
        }
        if let Some(ttl_seconds) = self.ttl_seconds {
            query.append_pair("ttl", &ttl_seconds.to_string());
        }
        if let Some(nonce) = &self.nonce {
            query.append_pair("once", nonce);
        }
        if let Some(filename) = &self.filename {
            query.append_pair("filename", filename);
        }
        format!("{PREFIX}{store}/{}?{}", utf8_percent_encode(key.as_str(), PATH_ENCODE_SET), query.finish())
    }

    fn authenticate(&self, key: &UrlKey) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(&key.0).expect("HMAC accepts keys of any length");
        mac.chain_update(format!("{} {}", self.action.name(), self.unsigned_url()))
    }
}

/// Whether a URL has a signature. Without one, a path below `/objects/` belongs to the routes.
pub(crate) fn is_signed(uri: &Uri) -> bool {
    let is_signature = |query: &str| form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name == "sig");
    uri.path().starts_with(PREFIX) && uri.query().is_some_and(is_signature)
}

pub(crate) fn forbidden(message: impl Into<String>) -> StoreError {
    StoreError::new(Code::Forbidden, message)
}

fn altered() -> StoreError {
    forbidden(
        "the signature does not match this URL: it was altered, is for another method, or was signed with a key that \
         the cluster no longer uses. Request a new URL",
    )
}

#[cfg(test)]
mod tests;
