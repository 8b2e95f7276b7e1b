//! Names of images in registries: `[REGISTRY/]REPOSITORY[:TAG][@DIGEST]`, with Docker's defaults.

use std::{fmt, str::FromStr};

use http::uri::Authority;
use onrush_egress::is_loopback;
use onrush_types::Digest;

use crate::ImageError;

const DOCKER_HUB: &str = "docker.io";

/// An image in a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageReference {
    /// A host with an optional port.
    pub(crate) registry: String,
    pub(crate) repository: String,
    tag: Option<String>,
    pub(crate) digest: Option<Digest>,
    /// The name began with `http://`.
    pub(crate) is_plain_http: bool,
}

impl ImageReference {
    /// The host that serves the registry's API.
    pub(crate) fn api_host(&self) -> &str {
        if self.registry == DOCKER_HUB { "registry-1.docker.io" } else { &self.registry }
    }

    /// The key under which `docker login` stores credentials.
    pub(crate) fn credential_key(&self) -> &str {
        if self.registry == DOCKER_HUB { "https://index.docker.io/v1/" } else { &self.registry }
    }

    /// The digest if there is one, otherwise the tag.
    pub(crate) fn manifest_name(&self) -> String {
        let tag = || self.tag.as_deref().unwrap_or("latest").to_owned();
        self.digest.map_or_else(tag, |digest| format!("sha256:{digest}"))
    }

    /// Whether the registry is on this machine.
    pub(crate) fn is_local(&self) -> bool {
        self.registry.parse::<Authority>().is_ok_and(|authority| is_loopback(authority.host()))
    }

    /// This reference, if one of the `permitted` entries covers it. An entry is a registry, optionally with leading
    /// parts of a repository. Only the entry can select plain HTTP.
    pub fn restrict_to(self, permitted: &[String]) -> Option<Self> {
        let name = format!("{}/{}/", self.registry, self.repository);
        let entry = permitted
            .iter()
            .map(|entry| split_scheme(entry.trim()))
            .find(|(_, prefix)| name.starts_with(&format!("{}/", prefix.trim_end_matches('/').to_ascii_lowercase())))?;
        Some(Self { is_plain_http: entry.0, ..self })
    }
}

/// Whether the text begins with `http://`, and the text without a scheme.
fn split_scheme(text: &str) -> (bool, &str) {
    match text.split_once("://") {
        Some((scheme @ ("http" | "https" | "docker"), rest)) => (scheme == "http", rest),
        Some(_) | None => (false, text),
    }
}

impl FromStr for ImageReference {
    type Err = ImageError;

    fn from_str(text: &str) -> Result<Self, ImageError> {
        let invalid = |why: &str| {
            ImageError::Invalid(format!("invalid image {text:?}: {why}; expected a name such as ghcr.io/team/shop:1.4"))
        };
        let (is_plain_http, name) = split_scheme(text.trim());
        let (name, digest) = name.split_once('@').map_or((name, None), |(name, digest)| (name, Some(digest)));
        let digest = digest.map(str::parse).transpose().map_err(|_| invalid("its digest is not a sha256"))?;
        let (name, tag) = match name.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag)),
            Some(_) | None => (name, None),
        };
        let (registry, repository) = match name.split_once('/') {
            Some((first, rest)) if first.contains(['.', ':']) || first == "localhost" => (first, rest),
            Some(_) | None => (DOCKER_HUB, name),
        };

        let has_only = |part: &str, is_letter: fn(&u8) -> bool| {
            part.bytes().all(|byte| is_letter(&byte) || byte.is_ascii_digit() || b"._-".contains(&byte))
                && part.bytes().next().is_some_and(|first| !b".-".contains(&first))
        };
        if registry.starts_with('.') || registry.parse::<Authority>().is_err() {
            return Err(invalid("its registry is not a host"));
        }
        if !repository.split('/').all(|part| has_only(part, u8::is_ascii_lowercase)) {
            return Err(invalid("a repository has only lower-case letters, digits and . _ - /"));
        }
        if tag.is_some_and(|tag| !has_only(tag, u8::is_ascii_alphabetic)) {
            return Err(invalid("a tag has only letters, digits and . _ -"));
        }

        let registry =
            if registry == "index.docker.io" { DOCKER_HUB.to_owned() } else { registry.to_ascii_lowercase() };
        let prefix = if registry == DOCKER_HUB && !repository.contains('/') { "library/" } else { "" };
        let repository = format!("{prefix}{repository}");
        Ok(Self { registry, repository, tag: tag.map(str::to_owned), digest, is_plain_http })
    }
}

impl fmt::Display for ImageReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        match (&self.tag, self.digest) {
            (Some(tag), Some(digest)) => write!(f, ":{tag}@sha256:{digest}"),
            (None, Some(digest)) => write!(f, "@sha256:{digest}"),
            (tag, None) => write!(f, ":{}", tag.as_deref().unwrap_or("latest")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> ImageReference {
        text.parse().unwrap()
    }

    #[test]
    fn names_get_the_defaults_of_docker() {
        for (text, full) in [
            ("nginx", "docker.io/library/nginx:latest"),
            (" team/shop:V1.4\n", "docker.io/team/shop:V1.4"),
            ("localhost:5000/shop", "localhost:5000/shop:latest"),
            ("docker://GHCR.io/a/b/c:1", "ghcr.io/a/b/c:1"),
            ("http://[::1]:5000/shop:1", "[::1]:5000/shop:1"),
        ] {
            assert_eq!(parse(text).to_string(), full);
        }
        for text in ["", "Shop", "a.example/../b", "a.example/b:", "a.example/b?c", "a@sha256:1", "./shop.tar"] {
            assert!(text.parse::<ImageReference>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_permitted_entry_covers_whole_names_and_decides_about_plain_http() {
        let permitted = ["ghcr.io/team".to_owned(), "http://registry.lan:5000".to_owned()];
        let is_plain = |text: &str| parse(text).restrict_to(&permitted).map(|reference| reference.is_plain_http);
        assert_eq!(is_plain("http://ghcr.io/team/shop:1"), Some(false));
        assert_eq!(is_plain("registry.lan:5000/shop"), Some(true));
        for text in ["ghcr.io/teammate/shop", "ghcr.io.example/team/shop", "registry.lan:50000/shop", "team/shop"] {
            assert_eq!(is_plain(text), None, "{text}");
        }
    }
}
