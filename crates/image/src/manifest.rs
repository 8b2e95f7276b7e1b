//! Manifests, which list the parts of an image, and indexes, which list manifests by platform.

use onrush_types::{ArtifactRef, Digest};
use serde::Deserialize;

use crate::{
    ImageError,
    config::{or_default, wrong_platform},
};

/// The media types that [`Manifest::parse`] reads, for the header `Accept`.
pub(crate) const MEDIA_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.docker.distribution.manifest.v2+json";

/// How many indexes may lead to a manifest, and the manifest.
pub(crate) const MAX_NESTING: usize = 4;

/// What a document says for one platform.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Manifest {
    /// The parts of the image.
    Image { config: ArtifactRef, layers: Vec<ArtifactRef> },
    /// The digest of the next document.
    Index(Digest),
}

#[derive(Deserialize)]
struct ManifestDocument {
    config: Option<Descriptor>,
    #[serde(default, deserialize_with = "or_default")]
    layers: Vec<Descriptor>,
    manifests: Option<Vec<IndexEntry>>,
}

/// `urls` is not read, so an image cannot make a node fetch from other hosts.
#[derive(Deserialize)]
struct Descriptor {
    digest: Digest,
    size: u64,
}

#[derive(Deserialize)]
struct IndexEntry {
    /// Parsed only for the chosen entry, because others may use another algorithm.
    digest: String,
    platform: Option<Platform>,
}

impl IndexEntry {
    fn parse_digest(&self) -> Result<Digest, ImageError> {
        let unsupported = || ImageError::Invalid("its index names the image by a digest that is not a sha256".into());
        self.digest.parse().map_err(|_| unsupported())
    }
}

#[derive(Deserialize)]
struct Platform {
    os: String,
    architecture: String,
    variant: Option<String>,
}

impl Descriptor {
    const fn artifact(&self) -> ArtifactRef {
        ArtifactRef { digest: self.digest, size: self.size }
    }
}

impl Manifest {
    pub(crate) fn parse(bytes: &[u8], architecture: &str) -> Result<Self, ImageError> {
        let invalid = |why: &dyn std::fmt::Display| ImageError::Invalid(format!("its manifest is invalid: {why}"));
        match serde_json::from_slice(bytes).map_err(|error| invalid(&error))? {
            ManifestDocument { manifests: Some(entries), .. } => choose_entry(&entries, architecture).map(Self::Index),
            ManifestDocument { config: Some(config), layers, .. } => {
                Ok(Self::Image { config: config.artifact(), layers: layers.iter().map(Descriptor::artifact).collect() })
            }
            ManifestDocument { .. } => Err(invalid(&"expected the format of OCI, or Docker's schema 2")),
        }
    }
}

/// The entry for the platform or, as in the index of an OCI layout, the only one that names none.
///
/// Of several variants, such as `v1` and `v3`, the lowest runs on most processors.
fn choose_entry(entries: &[IndexEntry], architecture: &str) -> Result<Digest, ImageError> {
    let platforms = entries.iter().filter_map(|entry| Some((entry, entry.platform.as_ref()?)));
    let fitting = platforms.filter(|(_, platform)| platform.os == "linux" && platform.architecture == architecture);
    let best = fitting.min_by_key(|(entry, platform)| (entry.parse_digest().is_err(), platform.variant.clone()));
    if let Some((entry, _)) = best {
        return entry.parse_digest();
    }

    let mut unspecified = entries.iter().filter(|entry| entry.platform.is_none());
    if let Some(first) = unspecified.next() {
        if unspecified.any(|other| other.digest != first.digest) {
            return Err(ImageError::Invalid("it contains several images; expected one".to_owned()));
        }
        return first.parse_digest();
    }

    // Attestations have the platform `unknown/unknown`.
    let platforms = entries.iter().filter_map(|entry| entry.platform.as_ref()).filter(|it| it.os != "unknown");
    let names: Vec<_> = platforms.map(|platform| format!("{}/{}", platform.os, platform.architecture)).collect();
    Err(wrong_platform(&if names.is_empty() { "no platform".to_owned() } else { names.join(", ") }, architecture))
}

pub(crate) fn too_deep() -> ImageError {
    ImageError::Invalid(format!("its indexes are nested more than {} levels deep", MAX_NESTING - 1))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn index(platforms: &[&str]) -> Vec<u8> {
        let entries = platforms.iter().zip(0..).map(|(platform, number)| {
            let platform = platform.split_once('/').map(|(os, cpu)| json!({ "os": os, "architecture": cpu }));
            json!({ "digest": format!("sha256:{}", Digest([number; 32])), "size": 1, "platform": platform })
        });
        json!({ "manifests": entries.collect::<Vec<_>>() }).to_string().into()
    }

    #[test]
    fn an_index_leads_to_the_platform_of_the_nodes() {
        let choose = |platforms: &[&str]| Manifest::parse(&index(platforms), "arm64").map_err(|it| it.to_string());
        assert_eq!(choose(&["unknown/unknown", "linux/amd64", "linux/arm64"]), Ok(Manifest::Index(Digest([2; 32]))));
        assert_eq!(choose(&[""]), Ok(Manifest::Index(Digest([0; 32]))));
        assert!(choose(&["", ""]).unwrap_err().contains("several images"));
        let why = choose(&["linux/amd64", "unknown/unknown", "windows/arm64"]).unwrap_err();
        assert!(why.contains("is for linux/amd64, windows/arm64, but the nodes run linux/arm64"), "{why}");
    }

    #[test]
    fn the_lowest_variant_is_chosen_and_only_its_digest_must_be_a_sha256() {
        let entry = |digest: String, architecture: &str, variant: Option<&str>| json!({ "digest": digest, "platform": { "os": "linux", "architecture": architecture, "variant": variant } });
        let sha256 = |number| format!("sha256:{}", Digest([number; 32]));
        let entries = [
            entry(format!("sha512:{}", "0".repeat(128)), "s390x", None),
            entry(sha256(1), "amd64", Some("v4")),
            entry(sha256(2), "amd64", None),
            entry(sha256(3), "arm64", Some("v9")),
            entry(sha256(4), "arm64", Some("v8")),
        ];
        let choose = |cpu| Manifest::parse(json!({ "manifests": entries }).to_string().as_bytes(), cpu);
        assert_eq!(choose("amd64"), Ok(Manifest::Index(Digest([2; 32]))));
        assert_eq!(choose("arm64"), Ok(Manifest::Index(Digest([4; 32]))));
        assert!(choose("s390x").unwrap_err().to_string().contains("not a sha256"));
    }
}
