//! Certificates for the hosts of routes, from an ACME authority (RFC 8555) with HTTP-01 challenges.
//!
//! Knows: which hosts need a certificate, when to order one, and how an order continues on another node.
//! Does not know: Raft, the gateway, how a listener presents a certificate.
//!
//! The account, the orders and the certificates are secrets of the catalog, in a reserved namespace. They are therefore
//! replicated, encrypted, rotated and backed up like all secrets. The catalog's leader runs the [`Issuer`], and every
//! node follows the records with a [`CertificateFollower`].
mod authority; // the account, and requests to the authority
mod config;
mod follower; // brings the records into effect on a node
mod issuer; // orders what is due
mod metrics;
mod order; // one order, from any state to its certificate
mod plain_http; // port 80: challenges and redirects
mod records; // what the catalog has for the account and each host
mod schedule; // when to order (pure)
mod status; // which hosts get a certificate, and why others do not (pure)

pub use self::{
    config::Config,
    follower::CertificateFollower,
    issuer::{Issuer, IssuerDependencies},
    status::{CertificateStatus, read_certificates},
};
