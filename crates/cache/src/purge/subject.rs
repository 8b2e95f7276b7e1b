//! What a purge is compared with: the function, the URLs and the tags of a cache entry. Pure.

use http::{HeaderMap, HeaderName};
use onrush_types::Label;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

const CACHE_TAG: HeaderName = HeaderName::from_static("cache-tag");

/// Approximate memory of a text besides its bytes.
pub(super) const TEXT_OVERHEAD: usize = 48;

/// Describes a cache entry to purges.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheSubject {
    pub(super) function: Label,
    pub(super) urls: Vec<CacheUrl>,
    /// In lower case.
    pub(super) tags: Vec<String>,
    /// Set for a response that the function has stored itself.
    #[serde(skip)]
    pub(super) entry: Option<EntryName>,
}

/// The name under which a function stores a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryName {
    /// `None` for the default cache.
    pub(crate) cache: Option<String>,
    pub(crate) url: String,
}

/// A URL without what differs between its spellings: scheme, port, percent-encoding, and empty or dot segments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CacheUrl {
    /// `None` stands for every host.
    pub(super) host: Option<String>,
    path: String,
    /// Sorted pairs of the form `name=value`.
    query: Vec<String>,
}

impl CacheSubject {
    /// An entry of the function with this name.
    pub fn new(function: &Label) -> Self {
        Self { function: function.clone(), urls: Vec::new(), tags: Vec::new(), entry: None }
    }

    /// Adds an absolute URL, or a path that stands for every host. Other texts are ignored.
    #[must_use]
    pub fn with_url(mut self, url: &str) -> Self {
        let url = CacheUrl::parse(url).filter(|url| !self.urls.contains(url));
        self.urls.extend(url);
        self
    }

    /// Adds the tags in the `Cache-Tag` of a response.
    #[must_use]
    pub fn with_tags(mut self, response: &HeaderMap) -> Self {
        for value in response.get_all(CACHE_TAG) {
            let list = String::from_utf8_lossy(value.as_bytes());
            self.tags.extend(list.split(',').map(str::trim).filter(|tag| !tag.is_empty()).map(str::to_lowercase));
        }
        self
    }

    pub(crate) fn with_entry(self, name: &EntryName) -> Self {
        Self { entry: Some(name.clone()), ..self.with_url(&name.url) }
    }

    /// Whether it has neither a URL nor a tag.
    pub fn is_anonymous(&self) -> bool {
        self.urls.is_empty() && self.tags.is_empty()
    }

    /// Approximate memory in bytes.
    pub fn size(&self) -> usize {
        let tags: usize = self.tags.iter().map(|tag| tag.len() + TEXT_OVERHEAD).sum();
        tags + self.urls.iter().map(CacheUrl::size).sum::<usize>() + self.entry.as_ref().map_or(0, EntryName::size)
    }
}

impl EntryName {
    pub(super) fn size(&self) -> usize {
        self.cache.as_ref().map_or(0, String::len) + self.url.len() + 2 * TEXT_OVERHEAD
    }
}

impl CacheUrl {
    /// `None` unless the text is a path, or a URL of HTTP with a host.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.split_once('#').map_or(text, |(url, _)| url);
        let (text, query) = text.split_once('?').unwrap_or((text, ""));
        let (host, path) = if text.starts_with('/') { (None, text) } else { split_host(text)? };
        let pairs = form_urlencoded::parse(query.as_bytes()).map(|(name, value)| format!("{name}={value}"));
        let mut query: Vec<_> = pairs.collect();
        query.sort_unstable();
        Some(Self { host, path: normalize_path(path), query })
    }

    /// Whether a purge of this URL covers an entry's. Either may have further parameters: routes drop some, and shared
    /// links gain some.
    pub(super) fn covers(&self, entry: &Self) -> bool {
        let is_subset = |part: &[String], all: &[String]| part.iter().all(|pair| all.binary_search(pair).is_ok());
        self.has_resource_of(entry) && (is_subset(&self.query, &entry.query) || is_subset(&entry.query, &self.query))
    }

    /// With a query, the path is complete, and each parameter is the prefix of one of the entry's.
    pub(super) fn is_prefix_of(&self, entry: &Self) -> bool {
        if self.query.is_empty() {
            return entry.path.starts_with(&self.path) && self.has_host_of(entry);
        }
        let is_present = |pair: &String| entry.query.iter().any(|own| own.starts_with(pair.trim_end_matches('=')));
        self.has_resource_of(entry) && self.query.iter().all(is_present)
    }

    pub(super) fn size(&self) -> usize {
        let texts = self.host.iter().chain([&self.path]).chain(&self.query);
        texts.map(|text| text.len() + TEXT_OVERHEAD).sum()
    }

    fn has_resource_of(&self, entry: &Self) -> bool {
        self.path.trim_end_matches('/') == entry.path.trim_end_matches('/') && self.has_host_of(entry)
    }

    fn has_host_of(&self, entry: &Self) -> bool {
        self.host.is_none() || entry.host.is_none() || self.host == entry.host
    }
}

/// The host and the path of an absolute URL without a query.
fn split_host(url: &str) -> Option<(Option<String>, &str)> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let authority = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => host,
        _ => authority,
    };
    let is_http = scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https");
    (is_http && !host.is_empty()).then(|| (Some(host.trim_end_matches('.').to_ascii_lowercase()), path))
}

fn normalize_path(path: &str) -> String {
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let mut segments = Vec::new();
    for segment in decoded.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            segment => segments.push(segment),
        }
    }
    let end = if decoded.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}
