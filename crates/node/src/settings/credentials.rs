//! Reads and checks the settings that name keys, tokens and certificates.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use onrush_catalog_raft::DataDir;
use onrush_lambda::KeyRing;
use onrush_trust::{AuthorityScope, GatewayCertificate, OidcIssuer, Token, TokenKind, TrustError};
use onrush_types::{decode_text, has_byte_order_mark};
use tracing::warn;

use super::{AccessSettings, problems::Problems};

pub(super) fn resolve_issuer(
    problems: &mut Problems,
    access: Option<AccessSettings>,
    insecure: bool,
) -> Option<Arc<OidcIssuer>> {
    let config = access?.oidc?;
    if insecure {
        problems.add("access.oidc", "a node with --insecure does not authenticate clients: omit one of the two");
    }
    let add_all = |errors: Vec<TrustError>| errors.into_iter().for_each(|error| problems.add(error.what, error.why));
    OidcIssuer::new(config).map_err(add_all).ok()
}

pub(super) fn resolve_certificate(
    problems: &mut Problems,
    chain: Option<PathBuf>,
    key: Option<PathBuf>,
    insecure: bool,
) -> Option<Arc<GatewayCertificate>> {
    match (&chain, &key) {
        (Some(_), None) => problems.add_missing("tls-key", "is required with --tls-cert: a file such as privkey.pem"),
        (None, Some(_)) => problems.add_missing("tls-cert", "is required with --tls-key: a file such as fullchain.pem"),
        (Some(_), Some(_)) | (None, None) => {}
    }
    let chain = chain?;
    let certificate = GatewayCertificate::open(chain.clone(), key?);
    let add = |TrustError { what, why }| problems.add(what.trim_start_matches('-'), why);
    let certificate = certificate.map_err(add).ok()?;
    if !insecure && certificate.names().is_empty() {
        let why = "the certificate has no DNS name (subjectAltName), by which a private cluster would choose it";
        problems.add("tls-cert", format_args!("{}: {why}", chain.display()));
    }
    Some(certificate)
}

pub(super) fn read_aws_keys(file: &Path) -> Result<Arc<KeyRing>, String> {
    let bytes = fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    if has_byte_order_mark(&bytes) {
        // Removing it would invalidate the access keys that were derived from this file.
        warn!(file = %file.display(), "--aws-keys: the byte order mark is part of the key, so every copy needs it");
    }
    KeyRing::new(&bytes).map(Arc::new).map_err(|why| format!("{}: {why}", file.display()))
}

/// Reads `TOKEN` or `@FILE`. A member needs no token, so its token's file may be gone.
pub(super) fn read_join_token(setting: &str, data_dir: Option<&Path>) -> Result<Option<Token>, String> {
    // A directory that cannot be read is reported when the node opens it.
    if data_dir.is_some_and(|dir| !matches!(DataDir::identity_at(dir), Ok(None))) {
        return Ok(None);
    }
    let parse = |text: &str| Token::parse(text, TokenKind::Join).map(Some).map_err(|error| error.to_string());
    let Some(file) = setting.strip_prefix('@') else { return parse(setting) };
    let text = fs::read(file).and_then(decode_text).map_err(|error| error.to_string());
    text.and_then(|text| parse(&text)).map_err(|why| format!("@{file}: {why}"))
}

/// The names for the authority of a cluster that this node forms.
pub(super) fn resolve_authority_scope(problems: &mut Problems, names: &[String], seeds: &[String]) -> AuthorityScope {
    let parse = |name: &String| problems.check("authority-names", AuthorityScope::parse_domain(name));
    let domains = names.iter().filter_map(parse).collect();
    AuthorityScope::Limited { peers: seeds.to_vec(), domains }
}
