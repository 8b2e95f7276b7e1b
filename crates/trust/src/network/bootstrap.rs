//! The certificate authority and the first tokens of a new cluster, and admin tokens that a node creates for its
//! operator.

use std::{fs, io, path::PathBuf};

use onrush_types::{ClusterId, NodeId};

use super::PrivateNetwork;
use crate::{
    Fingerprint, IssuedIdentity, Secret, SharedKeys, Token, TokenKind, TokenReset, TrustError,
    authority::{Authority, AuthorityScope, NewAuthority},
    private_file::write_private_file,
};

/// The first tokens, until the catalog has them.
const BOOTSTRAP_TOKENS_FILE: &str = "first-tokens";
/// An admin token, for operators.
const ADMIN_TOKEN_FILE: &str = "admin-token";
/// A join token, for operators.
const JOIN_TOKEN_FILE: &str = "join-token";

/// The first tokens of a new cluster.
#[derive(Debug, Clone)]
pub struct BootstrapTokens {
    /// Has every permission.
    pub admin: Token,
    /// Admits the other nodes.
    pub join: Token,
}

impl BootstrapTokens {
    fn to_text(&self) -> String {
        format!("{}\n{}\n", self.admin.to_text(), self.join.to_text())
    }
}

impl PrivateNetwork {
    /// Sets the names that the authority may sign for, in case this node forms a cluster.
    pub fn set_authority_scope(&self, scope: AuthorityScope) {
        *self.authority_scope.lock() = scope;
    }

    /// Creates the authority and the keys of a new cluster, with this node as the first member. Does nothing if that
    /// has happened already.
    ///
    /// # Errors
    /// The keys cannot be written.
    pub fn form_cluster(&self, cluster: ClusterId, node: NodeId, peer: &str, now_ms: u64) -> Result<(), TrustError> {
        self.form_cluster_with_keys(SharedKeys::random()?, cluster, node, peer, now_ms)
    }

    /// As [`form_cluster`](Self::form_cluster), with shared keys that have encrypted secrets already.
    ///
    /// # Errors
    /// The keys cannot be written.
    pub fn form_cluster_with_keys(
        &self,
        shared: SharedKeys,
        cluster: ClusterId,
        node: NodeId,
        peer: &str,
        now_ms: u64,
    ) -> Result<(), TrustError> {
        if self.is_member() {
            return Ok(());
        }
        let scope = self.authority_scope.lock().clone();
        let NewAuthority { certificate: authority, key: authority_key } = Authority::generate(cluster, &scope, peer)?;
        let signer = Authority::open(&authority, &authority_key)?;
        let certificate = signer.sign(node, peer, &self.join_key.public_key, now_ms)?;
        let fingerprint = Fingerprint::of(&authority);
        let tokens = BootstrapTokens {
            admin: new_token(fingerprint, TokenKind::Access, "admin")?,
            join: new_token(fingerprint, TokenKind::Join, "first-nodes")?,
        };
        // Before the keys: once those are on disk, this function does nothing when it is repeated.
        write_private_file(&self.dir.join(BOOTSTRAP_TOKENS_FILE), tokens.to_text().as_bytes())?;
        let issued = IssuedIdentity {
            authority: authority.to_vec(),
            authority_key: Some(authority_key),
            certificate: certificate.to_vec(),
            shared,
        };
        self.install_identity(cluster, node, &issued)
    }

    /// The first tokens; none once the catalog has them.
    ///
    /// # Errors
    /// The file is unreadable.
    pub fn bootstrap_tokens(&self) -> Result<Option<BootstrapTokens>, TrustError> {
        let what = "the cluster's first tokens";
        let text = match fs::read_to_string(self.dir.join(BOOTSTRAP_TOKENS_FILE)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(TrustError { what, why: error.to_string() }),
        };
        let mut lines = text.lines();
        let mut token = |kind| Token::parse(lines.next().unwrap_or_default(), kind).map_err(TrustError::at(what));
        Ok(Some(BootstrapTokens { admin: token(TokenKind::Access)?, join: token(TokenKind::Join)? }))
    }

    /// Creates new first tokens for a recovered cluster, which keeps the authority and the tokens of the old one. The
    /// new tokens have other names, so that the old ones stay valid. Does nothing with `--insecure`.
    ///
    /// # Errors
    /// The tokens cannot be written.
    pub fn renew_bootstrap_tokens(&self) -> Result<(), TrustError> {
        let Some(authority) = self.fingerprint() else { return Ok(()) };
        let tokens = BootstrapTokens {
            admin: new_token(authority, TokenKind::Access, &unique_name("admin")?)?,
            join: new_token(authority, TokenKind::Join, &unique_name("first-nodes")?)?,
        };
        write_private_file(&self.dir.join(BOOTSTRAP_TOKENS_FILE), tokens.to_text().as_bytes())
    }

    /// Writes the first tokens where operators find them, after the catalog has them. Returns both files.
    ///
    /// # Errors
    /// The tokens cannot be written.
    pub fn publish_bootstrap_tokens(&self, tokens: &BootstrapTokens) -> Result<[PathBuf; 2], TrustError> {
        let files = [ADMIN_TOKEN_FILE, JOIN_TOKEN_FILE].map(|name| self.dir.join(name));
        for (file, token) in files.iter().zip([&tokens.admin, &tokens.join]) {
            write_private_file(file, format!("{}\n", token.to_text()).as_bytes())?;
        }
        fs::remove_file(self.dir.join(BOOTSTRAP_TOKENS_FILE)).map_err(TrustError::at("the cluster's first tokens"))?;
        Ok(files)
    }

    /// Writes a request for a new admin token into the data directory, for the node to execute. Returns the pending
    /// request if there is one already.
    ///
    /// # Errors
    /// The request cannot be written, or the node does not belong to a private cluster.
    pub fn request_admin_token(&self, uid: u32) -> Result<TokenReset, TrustError> {
        if let Some(pending) = TokenReset::read(&self.dir)? {
            return Ok(pending);
        }
        let authority = self.fingerprint().ok_or_else(|| TrustError {
            what: "a new admin token",
            why: "this node does not belong to a private cluster".to_owned(),
        })?;
        let token = new_token(authority, TokenKind::Access, &unique_name("admin")?)?;
        let request = TokenReset { token, uid, problem: None };
        request.write(&self.dir)?;
        Ok(request)
    }

    /// Writes a requested admin token where operators find it, after the catalog has it. Returns the file.
    ///
    /// # Errors
    /// The token cannot be written.
    pub fn publish_admin_token(&self, request: &TokenReset) -> Result<PathBuf, TrustError> {
        let file = self.dir.join(ADMIN_TOKEN_FILE);
        write_private_file(&file, format!("{}\n", request.token.to_text()).as_bytes())?;
        TokenReset::remove(&self.dir)?;
        Ok(file)
    }
}

fn new_token(authority: Fingerprint, kind: TokenKind, name: &str) -> Result<Token, TrustError> {
    let name = name.parse().map_err(TrustError::at("a new token"))?;
    Ok(Token { kind, name, secret: Secret::random()?, authority })
}

/// Appends 32 random bits to a name, so that no other token has it.
fn unique_name(prefix: &str) -> Result<String, TrustError> {
    let [a, b, c, d, ..] = *Secret::random()?.expose();
    Ok(format!("{prefix}-{:08x}", u32::from_be_bytes([a, b, c, d])))
}
