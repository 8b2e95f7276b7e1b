//! The certificates and keys of a cluster's member, in one private file.

use std::{fs, io, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use onrush_types::{ClusterId, NodeId};
use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

use crate::{Fingerprint, SharedKeys, TrustError, private_file::write_private_file};

/// The file with [`MemberKeys`] in the data directory.
pub(crate) const KEYS_FILE: &str = "trust.json";

/// Certificates and keys of a member.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MemberKeys {
    /// The format of the file, at most [`FORMAT`](Self::FORMAT).
    pub(crate) format: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    /// The authority's certificate: DER in base64.
    pub(crate) authority: String,
    /// The authority's key in PEM. Every node with the role `control` has it, so that each can admit others.
    pub(crate) authority_key: Option<String>,
    /// This node's certificate: DER in base64.
    pub(crate) certificate: String,
    /// This node's key in PEM.
    pub(crate) key: String,
    /// The keys for gossip and functions' secrets.
    #[serde(flatten)]
    pub(crate) shared: SharedKeys,
    /// When the certificate was last renewed, in milliseconds since the epoch, and the address it was renewed for.
    #[serde(default)]
    pub(crate) signed: Option<(u64, String)>,
}

impl MemberKeys {
    /// The current format of the file.
    pub(crate) const FORMAT: u32 = 1;

    pub(crate) fn authority(&self) -> CertificateDer<'static> {
        decode_certificate(&self.authority)
    }

    pub(crate) fn certificate(&self) -> CertificateDer<'static> {
        decode_certificate(&self.certificate)
    }

    pub(crate) fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.authority())
    }

    /// Reads the file; none if there is none, which means that the node does not belong to a cluster yet.
    pub(crate) fn read(file: &Path) -> Result<Option<Self>, TrustError> {
        let invalid = |why: String| TrustError { what: "the node's keys", why: format!("{}: {why}", file.display()) };
        let text = match fs::read(file).and_then(onrush_types::decode_text) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(invalid(error.to_string())),
        };
        let keys: Self = serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
        if keys.format > Self::FORMAT {
            let why = format!("written by a newer onrush (format {}): start that version or a later one", keys.format);
            return Err(invalid(why));
        }
        Ok(Some(keys))
    }

    pub(crate) fn write(&self, file: &Path) -> Result<(), TrustError> {
        let text = serde_json::to_vec_pretty(self).map_err(TrustError::at("the node's keys"))?;
        write_private_file(file, &text)
    }

    /// Writes the authority's certificate into `ca.pem`, for clients that verify a server by a file.
    pub(crate) fn write_authority(&self, dir: &Path) -> Result<(), TrustError> {
        let lines: Vec<_> = self.authority.as_bytes().chunks(64).map(String::from_utf8_lossy).collect();
        let pem = format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"));
        write_private_file(&dir.join("ca.pem"), pem.as_bytes())
    }
}

impl SharedKeys {
    /// Reads the keys from a node's file `trust.json`.
    ///
    /// # Errors
    /// The file is missing, unreadable or another one.
    pub fn read(file: &Path) -> Result<Self, TrustError> {
        let missing = || TrustError { what: "a node's keys", why: format!("there is no file {}", file.display()) };
        MemberKeys::read(file)?.map(|keys| keys.shared).ok_or_else(missing)
    }
}

pub(crate) fn encode_certificate(der: &[u8]) -> String {
    STANDARD.encode(der)
}

/// Invalid base64 becomes an empty certificate, which is refused where it is used.
fn decode_certificate(text: &str) -> CertificateDer<'static> {
    STANDARD.decode(text).unwrap_or_default().into()
}
