//! Verification of JSON web tokens (RFC 7519): signature, issuer, audience and time. The token does not choose the
//! algorithm.
//!
//! Knows: keys as PEM and as JWK sets (RFC 7517), and the requirements on a token's claims. Does not know: where keys
//! come from, what a claim allows.
mod keys; // verification keys
mod signatures; // the cryptography
#[cfg(feature = "test-util")]
pub mod testing; // signs tokens
mod verifier; // signature and claims

pub use self::{
    keys::{AcceptedAlgorithms, KeysError, SigningAlgorithm, VerificationKeys},
    verifier::{ClaimRequirements, TokenError, TokenVerifier},
};
