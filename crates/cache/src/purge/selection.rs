//! What a purge drops, as users write it and as nodes compare it. Pure.

use onrush_types::Label;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::subject::{CacheSubject, CacheUrl, EntryName, TEXT_OVERHEAD};

/// The most URLs, prefixes, tags and functions in one purge.
const MAX_ITEMS: usize = 1_000;

/// What to drop from the caches of a namespace: each entry that matches any item. At most 1,000 items and 128 KiB.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PurgeSelection {
    /// URLs, or paths for every host. A URL without a query covers all queries.
    pub urls: Vec<String>,
    /// Beginnings of URLs or paths.
    pub prefixes: Vec<String>,
    /// Tags that responses list in `cache-tag`.
    pub tags: Vec<String>,
    /// Names of functions.
    pub functions: Vec<String>,
}

/// A selection that cannot be purged, with the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPurge(pub(super) String);

/// One item of a purge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Selector {
    Url(CacheUrl),
    Prefix(CacheUrl),
    /// In lower case.
    Tag(String),
    Function(Label),
    /// One response that a function has stored, and with `url`, what other caches have for that URL.
    Entry {
        function: Label,
        name: EntryName,
        url: Option<CacheUrl>,
    },
    /// Stands for purges that are no longer known.
    Everything,
}

impl PurgeSelection {
    /// The largest selection, as JSON.
    pub const MAX_BYTES: usize = 128 << 10;

    /// Reads the body of a request.
    ///
    /// # Errors
    /// It is not an object with at least one of the fields.
    pub fn from_json(json: &[u8]) -> Result<Self, InvalidPurge> {
        let invalid = |reason: String| {
            InvalidPurge(format!(
                "invalid purge: {reason}; expected JSON with lists of urls, prefixes, tags or functions, such as \
                 {{\"tags\": [\"photo-7\"]}}"
            ))
        };
        let fields: serde_json::Map<_, _> = serde_json::from_slice(json).map_err(|error| invalid(error.to_string()))?;
        if fields.is_empty() {
            return Err(invalid("it selects nothing".to_owned()));
        }
        serde_json::from_value(fields.into()).map_err(|error| invalid(error.to_string()))
    }

    pub(super) fn into_selectors(self) -> Result<Vec<Selector>, InvalidPurge> {
        let Self { urls, prefixes, tags, functions } = self;
        let items = || urls.iter().chain(&prefixes).chain(&tags).chain(&functions);
        if items().count() > MAX_ITEMS || items().map(String::len).sum::<usize>() > Self::MAX_BYTES {
            return Err(InvalidPurge(format!(
                "a purge has at most {MAX_ITEMS} items and 128 KiB: divide it, or use a prefix or a tag"
            )));
        }

        let urls = urls.iter().map(|url| parse_url("URL", url).map(Selector::Url));
        let prefixes = prefixes.iter().map(|prefix| parse_url("prefix", prefix).map(Selector::Prefix));
        let tags = tags.iter().map(|tag| parse_tag(tag));
        let functions = functions.iter().map(|name| {
            name.parse().map(Selector::Function).map_err(|error| InvalidPurge(format!("invalid function: {error}")))
        });
        urls.chain(prefixes).chain(tags).chain(functions).collect()
    }
}

fn parse_url(kind: &str, text: &str) -> Result<CacheUrl, InvalidPurge> {
    let invalid = |expected: &str| InvalidPurge(format!("invalid {kind} {text:?}: {expected}"));
    let url = CacheUrl::parse(text).ok_or_else(|| invalid("expected one such as https://example.com/a, or a path"))?;
    if text.ends_with('*') || url.host.as_ref().is_some_and(|host| host.contains('*')) {
        return Err(invalid("there are no wildcards. Use a prefix, a path for every host, or %2A for an asterisk"));
    }
    if url.host.as_ref().is_some_and(|host| !host.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(invalid("expected a host in ASCII, with Punycode (xn--) for other letters"));
    }
    Ok(url)
}

fn parse_tag(text: &str) -> Result<Selector, InvalidPurge> {
    let tag = text.trim();
    // Runtimes encode other letters in headers in different ways, so such a tag might match nothing.
    if tag.is_empty() || tag.contains(',') || !tag.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
        return Err(InvalidPurge(format!("invalid tag {text:?}: expected one tag in printable ASCII, without commas")));
    }
    Ok(Selector::Tag(tag.to_ascii_lowercase()))
}

impl Selector {
    /// The default cache stands for the caches of routes too, as on Workers.
    pub(super) fn for_entry(function: &Label, name: &EntryName) -> Self {
        let url = CacheUrl::parse(&name.url).filter(|_| name.cache.is_none());
        Self::Entry { function: function.clone(), name: name.clone(), url }
    }

    pub(super) fn matches(&self, subject: &CacheSubject) -> bool {
        let covers = |url: &CacheUrl| subject.urls.iter().any(|own| url.covers(own));
        match self {
            Self::Url(url) => covers(url),
            Self::Prefix(prefix) => subject.urls.iter().any(|own| prefix.is_prefix_of(own)),
            Self::Tag(tag) => subject.tags.contains(tag),
            Self::Function(function) => *function == subject.function,
            Self::Entry { function, name, url } => match &subject.entry {
                Some(own) => own == name && *function == subject.function,
                None => url.as_ref().is_some_and(covers),
            },
            Self::Everything => true,
        }
    }

    /// Approximate memory in bytes.
    pub(super) fn size(&self) -> usize {
        let content = match self {
            Self::Url(url) | Self::Prefix(url) => url.size(),
            Self::Tag(tag) => tag.len() + TEXT_OVERHEAD,
            Self::Entry { name, url, .. } => name.size() + url.as_ref().map_or(0, CacheUrl::size),
            Self::Function(_) | Self::Everything => TEXT_OVERHEAD,
        };
        size_of::<Self>() + content
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::*;

    fn is_selected(json: &str, subject: &CacheSubject) -> bool {
        let selectors = PurgeSelection::from_json(json.as_bytes()).unwrap().into_selectors().unwrap();
        selectors.iter().any(|selector| selector.matches(subject))
    }

    fn subject(url: &str) -> CacheSubject {
        CacheSubject::new(&"web".parse().unwrap()).with_url(url)
    }

    #[test]
    fn a_url_covers_its_spellings_and_no_other_resource() {
        for (purged, entry, expected) in [
            ("https://a.example/x", "http://A.example.:8080/x", true),
            ("https://a.example/é#top", "https://a.example/%C3%A9", true),
            ("https://a.example/x", "https://a.example//y/../%78/", true),
            ("https://a.example/x", "https://a.example/x?fbclid=1", true),
            ("https://a.example/x?id=1&utm=2", "https://a.example/x?id=1", true),
            ("https://a.example/x?q=a+b&id=1", "https://a.example/x?id=1&fbclid=2&q=a%20b", true),
            ("https://a.example", "https://a.example/", true),
            ("http://[::1]/x", "http://[::1]:80/x", true),
            ("/x", "https://a.example/x", true),
            ("https://a.example/x", "/x", true),
            ("https://a.example/x?id=1", "https://a.example/x?id=2", false),
            ("https://a.example/x", "https://b.example/x", false),
            ("https://a.example/x", "https://a.example/x1", false),
            ("https://a.example/x", "https://a.example/x/y", false),
        ] {
            assert_eq!(is_selected(&format!(r#"{{"urls": ["{purged}"]}}"#), &subject(entry)), expected, "{entry}");
        }
    }

    #[test]
    fn a_prefix_covers_what_begins_with_it() {
        for (prefix, entry, expected) in [
            ("https://a.example/og/", "https://a.example/og/1?x", true),
            ("https://a.example/og", "https://a.example/ogre", true),
            ("https://a.example", "https://a.example/x", true),
            ("/og?user=1", "https://a.example/og?page=2&user=12", true),
            ("/og?user=1", "https://a.example/og?user=2", false),
            ("https://a.example/og/", "https://a.example/ogre", false),
            ("https://a.example", "https://a.example.org/x", false),
        ] {
            assert_eq!(is_selected(&format!(r#"{{"prefixes": ["{prefix}"]}}"#), &subject(entry)), expected, "{entry}");
        }
    }

    #[test]
    fn tags_and_functions_match_as_a_whole() {
        let mut headers = HeaderMap::new();
        headers.append("cache-tag", "Photo-7, user-1".parse().unwrap());
        headers.append("cache-tag", "feed".parse().unwrap());
        let subject = subject("/x").with_tags(&headers);
        for (json, expected) in [
            (r#"{"tags": ["PHOTO-7"]}"#, true),
            (r#"{"tags": ["other", "feed"]}"#, true),
            (r#"{"tags": ["photo", "user-12"]}"#, false),
            (r#"{"tags": []}"#, false),
            (r#"{"functions": ["web"]}"#, true),
            (r#"{"functions": ["we"]}"#, false),
        ] {
            assert_eq!(is_selected(json, &subject), expected, "{json}");
        }
    }

    #[test]
    fn a_selection_that_could_miss_its_entries_is_refused() {
        let too_many = format!(r#"{{"tags": {:?}}}"#, vec!["a"; MAX_ITEMS + 1]);
        for (json, reason) in [
            ("{}", "selects nothing"),
            ("[[]]", "expected JSON"),
            (r#"{"files": ["/a"]}"#, "unknown field `files`"),
            (r#"{"tags": "a"}"#, "expected a sequence"),
            (r#"{"urls": ["example.com/a"]}"#, "expected one such as"),
            (r#"{"prefixes": ["/og/*"]}"#, "no wildcards"),
            (r#"{"urls": ["https://bücher.example/"]}"#, "Punycode"),
            (r#"{"tags": ["a,b"]}"#, "without commas"),
            (r#"{"functions": ["web.other"]}"#, "invalid function"),
            (too_many.as_str(), "at most 1000"),
        ] {
            let error =
                PurgeSelection::from_json(json.as_bytes()).and_then(PurgeSelection::into_selectors).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
