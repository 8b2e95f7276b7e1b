//! Paths and parameters of requests.

use std::time::Duration;

use bytesize::ByteSize;
use onrush_kv::{Consistency, Key, KeyRange, StoreError};
use onrush_types::Code;
use percent_encoding::percent_decode_str;

/// What a path names: `keys/STORE`, `keys/STORE/KEY`, and the same for objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StatePath {
    pub(crate) kind: StateKind,
    pub(crate) store: String,
    /// Everything after the store, so that keys may contain `/`.
    pub(crate) key: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StateKind {
    Keys,
    Objects,
}

impl StatePath {
    /// None for any other path.
    pub(crate) fn parse(path: &str) -> Result<Option<Self>, StoreError> {
        let path = path.strip_prefix("/v1/").or_else(|| path.strip_prefix('/')).unwrap_or(path);
        let (kind, rest) = match path.split_once('/') {
            Some(("keys", rest)) => (StateKind::Keys, rest),
            Some(("objects", rest)) => (StateKind::Objects, rest),
            Some(_) | None => return Ok(None),
        };
        let (store, key) = match rest.split_once('/') {
            Some((store, key)) if !key.is_empty() => (store, Some(decode(key)?)),
            Some((store, _)) => (store, None),
            None => (rest, None),
        };
        Ok((!store.is_empty()).then_some(Self { kind, store: decode(store)?, key }))
    }
}

pub(crate) fn parse_key(text: &str) -> Result<Key, StoreError> {
    text.parse().map_err(|error| bad_request(format!("invalid key: {error}")))
}

fn decode(text: &str) -> Result<String, StoreError> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(Into::into).map_err(|_| bad_request(format!("{text:?} is not UTF-8")))
}

/// The query parameters of a request. Each may be read once; the rest is unknown.
pub(crate) struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(crate) fn parse(query: Option<&str>) -> Self {
        Self(form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect())
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        let at = self.0.iter().position(|(known, _)| known == name)?;
        Some(self.0.swap_remove(at).1)
    }

    /// All values of a repeated parameter. They keep their order only if nothing was taken before.
    pub(crate) fn take_all(&mut self, name: &str) -> Vec<String> {
        self.0.extract_if(.., |(known, _)| known == name).map(|(_, value)| value).collect()
    }

    pub(crate) fn take_flag(&mut self, name: &str) -> Result<bool, StoreError> {
        let Some(text) = self.take(name) else { return Ok(false) };
        let flag = text.to_ascii_lowercase().parse();
        flag.map_err(|_| bad_request(format!("invalid {name} {text:?}: expected true or false")))
    }

    /// A duration such as `30s`, or a number of seconds.
    pub(crate) fn take_duration(&mut self, name: &str) -> Result<Option<Duration>, StoreError> {
        let Some(text) = self.take(name) else { return Ok(None) };
        let seconds = text.parse().map(Duration::from_secs).ok();
        let duration = seconds.or_else(|| humantime::parse_duration(&text).ok()).filter(|duration| !duration.is_zero());
        let invalid = || bad_request(format!("invalid {name} {text:?}: expected a duration, such as 30s or 2h"));
        duration.map(Some).ok_or_else(invalid)
    }

    /// A size such as `20MB`, or a number of bytes.
    pub(crate) fn take_size(&mut self, name: &str) -> Result<Option<u64>, StoreError> {
        let Some(text) = self.take(name) else { return Ok(None) };
        let size = text.trim().parse::<ByteSize>();
        size.map(|size| Some(size.0))
            .map_err(|_| bad_request(format!("invalid {name} {text:?}: expected a size, such as 20MB")))
    }

    pub(crate) fn take_number<N: std::str::FromStr>(&mut self, name: &str) -> Result<Option<N>, StoreError> {
        let Some(text) = self.take(name) else { return Ok(None) };
        let number = text.trim().parse();
        number.map(Some).map_err(|_| bad_request(format!("invalid {name} {text:?}: expected a whole number")))
    }

    pub(crate) fn take_consistency(&mut self) -> Result<Consistency, StoreError> {
        let Some(name) = self.take("consistency") else { return Ok(Consistency::default()) };
        let consistency = Consistency::from_name(&name);
        consistency.ok_or_else(|| bad_request(format!("invalid consistency {name:?}: expected fresh or local")))
    }

    /// The page of a list of keys or objects. Refuses other parameters, so the consistency must be taken first.
    pub(crate) fn into_list_range(mut self) -> Result<KeyRange, StoreError> {
        let after = self.take("after").map(|after| after.parse()).transpose();
        let range = KeyRange {
            prefix: self.take("prefix").unwrap_or_default(),
            after: after.map_err(|error| bad_request(format!("invalid after: {error}")))?,
            limit: self.take_number("limit")?.unwrap_or_default(),
        };
        self.finish("prefix, after, limit and consistency")?;
        Ok(range)
    }

    /// Refuses what no part of the request has read.
    pub(crate) fn finish(self, known: &str) -> Result<(), StoreError> {
        match self.0.first() {
            None => Ok(()),
            Some((name, _)) => Err(bad_request(format!("unknown parameter {name:?}; there are {known}"))),
        }
    }
}

pub(crate) fn bad_request(message: impl Into<String>) -> StoreError {
    StoreError::new(Code::BadRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_contain_slashes_and_any_text() {
        let parse = |path: &str| StatePath::parse(path).unwrap();
        let path = |kind, store: &str, key: Option<&str>| {
            Some(StatePath { kind, store: store.to_owned(), key: key.map(ToOwned::to_owned) })
        };
        assert_eq!(parse("/v1/keys/links/a%2Fb/c%20d"), path(StateKind::Keys, "links", Some("a/b/c d")));
        assert_eq!(parse("/objects/photos.shop/"), path(StateKind::Objects, "photos.shop", None));
        assert_eq!(parse("/keys/links"), path(StateKind::Keys, "links", None));
        for other in ["/", "/keys", "/keys/", "/v1/functions/a", "/v2/keys/a"] {
            assert_eq!(parse(other), None, "{other}");
        }
        assert!(StatePath::parse("/keys/a/%ff").is_err());
    }

    #[test]
    fn durations_may_be_seconds_or_have_a_unit() {
        let mut parameters = Parameters::parse(Some("a=30&b=2h&c=soon&d=0"));
        assert_eq!(parameters.take_duration("a"), Ok(Some(Duration::from_secs(30))));
        assert_eq!(parameters.take_duration("b"), Ok(Some(Duration::from_hours(2))));
        assert!(parameters.take_duration("c").is_err() && parameters.take_duration("d").is_err());
        assert_eq!(parameters.take_duration("e"), Ok(None));
        assert!(parameters.finish("").is_ok());
    }
}
