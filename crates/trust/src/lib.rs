//! Authentication and encryption: the cluster's certificate authority, tokens, TLS, and data sealed with shared keys.
//!
//! Knows: what the authority signs, how tokens and their bearers are verified, TLS between nodes and to clients,
//! sealed gossip, sealed secrets of functions.
//! Does not know: what a token allows (the catalog's rules), how a new node finds its cluster, what is served.
mod auth_error; // why a client is refused
mod authenticator; // clients: cluster tokens and OpenID Connect
mod authority; // signs the nodes' certificates
mod client_network; // connections of clients, which know the cluster by a token
mod code_seal; // proof that compiled code is from this cluster
mod derived_keys; // for other purposes, from the keys that all nodes have
mod function_secrets; // decrypted for a function's instances
#[cfg(any(test, feature = "test-util"))]
pub mod fuzzing;
mod gateway_certificate; // the operator's own, for browsers
mod gossip; // encrypted datagrams
mod host_certificates; // certificates from ACME, by host
mod join; // credentials of a node that joins, and what it is issued
mod json_fetcher; // documents of an identity provider
mod member_keys; // a node's certificates and keys on disk
mod network; // the network of a node in a private cluster
mod oidc; // tokens of an identity provider
mod optional_tls; // TLS and plain text on one port
mod pem_text; // byte order marks in PEM files
mod private_file; // files that only their owner can read
mod rate_limit; // of clients
mod secret; // 256 random bits that are not printed
mod shared_keys; // keys that all nodes have, and their rotation
mod tls; // the rustls configurations
mod tls_listener; // connections that begin with a handshake
mod token; // cluster tokens as text
mod token_catch_up; // waits for a token that this node may not have yet
mod token_reset; // a request for a new admin token
mod vault; // encrypts functions' secrets
mod verify; // servers known by their authority's fingerprint

pub use self::{
    auth_error::AuthError,
    authenticator::{Authenticator, Principal, extract_token},
    authority::AuthorityScope,
    client_network::build_client_network,
    code_seal::CodeSeal,
    function_secrets::{open_function_secrets, open_secret},
    gateway_certificate::GatewayCertificate,
    host_certificates::HostCertificates,
    join::{IssuedIdentity, JoinCredentials, bind_request_id, is_bound_to},
    network::{BootstrapTokens, CertificateRenewal, KeyStorage, PrivateNetwork},
    oidc::{ClaimRule, OidcConfig, OidcIssuer},
    optional_tls::{OptionalTlsConnection, OptionalTlsListener},
    secret::Secret,
    shared_keys::SharedKeys,
    tls_listener::{TlsConnection, TlsListener},
    token::{Fingerprint, Token, TokenError, TokenKind},
    token_catch_up::TokenCatchUp,
    token_reset::TokenReset,
    vault::{Vault, VaultError},
};

/// A failure to create, read or store keys, certificates or tokens.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {why}")]
pub struct TrustError {
    /// The object or setting that it is about.
    pub what: &'static str,
    /// What is wrong with it.
    pub why: String,
}

impl TrustError {
    /// Converts an error of a library, for `map_err`.
    fn at<E: std::fmt::Display>(what: &'static str) -> impl FnOnce(E) -> Self {
        move |error| Self { what, why: error.to_string() }
    }
}
