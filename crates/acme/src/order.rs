//! One order, from any state to its certificate. The authority keeps the state, so any node can continue an order.

use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Identifier, NewOrder, Order,
    OrderStatus,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use tokio::time::sleep;

use crate::{
    authority::OrderError,
    records::{IssuedCertificate, PendingOrder},
};

/// The polling interval of an order starts here, and doubles.
const FIRST_POLL: Duration = Duration::from_millis(250);
const MAX_POLL: Duration = Duration::from_secs(4);

/// Creates an order and the key of its certificate. `previous` is named to the authority, which exempts such a renewal
/// from its rate limits.
pub(crate) async fn create_order(
    account: &Account,
    host: &str,
    previous: Option<&IssuedCertificate>,
) -> Result<PendingOrder, OrderError> {
    let key = KeyPair::generate().map_err(key_error)?.serialize_pem();
    let identifiers = [Identifier::Dns(host.to_owned())];
    if let Some(previous) = previous.and_then(identify) {
        match account.new_order(&NewOrder::new(&identifiers).replaces(previous)).await {
            // It has no renewal information, or the certificate was replaced already.
            Err(instant_acme::Error::Unsupported(_)) => {}
            Err(instant_acme::Error::Api(problem)) if problem.status != Some(429) => {}
            order => return Ok(PendingOrder { url: order?.url().to_owned(), key }),
        }
    }
    Ok(PendingOrder { url: account.new_order(&NewOrder::new(&identifiers)).await?.url().to_owned(), key })
}

/// Drives an order until the authority has issued or refused the certificate. The caller limits the time.
pub(crate) async fn complete_order(
    account: &Account,
    host: &str,
    pending: &PendingOrder,
    directory: &str,
) -> Result<IssuedCertificate, OrderError> {
    let mut interval = FIRST_POLL;
    loop {
        // Fetched anew each time, because an order caches its authorizations.
        let mut order = account.order(pending.url.clone()).await?;
        match order.state().status {
            OrderStatus::Pending => request_validation(&mut order).await?,
            OrderStatus::Ready => order.finalize_csr(&signing_request(host, &pending.key)?).await?,
            OrderStatus::Processing => {}
            OrderStatus::Valid => {
                if let Some(chain) = order.certificate().await? {
                    return read_chain(chain, pending, directory);
                }
            }
            OrderStatus::Invalid => return Err(explain_invalid(&mut order, host).await),
        }
        sleep(interval).await;
        interval = (interval * 2).min(MAX_POLL);
    }
}

/// Gateways answer every challenge of the account, so there is nothing to prepare.
async fn request_validation(order: &mut Order) -> Result<(), OrderError> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let missing = || OrderError::Refused("the authority offers no HTTP-01 challenge".to_owned());
        let mut challenge = authorization.challenge(ChallengeType::Http01).ok_or_else(missing)?;
        if challenge.status != ChallengeStatus::Pending {
            continue;
        }
        match challenge.set_ready().await {
            // The validation has started or ended meanwhile. The order will say how.
            Err(instant_acme::Error::Api(problem)) if problem.status == Some(400) => {}
            outcome => outcome?,
        }
    }
    Ok(())
}

async fn explain_invalid(order: &mut Order, host: &str) -> OrderError {
    let mut problem = order.state().error.clone();
    let mut authorizations = order.authorizations();
    while let Some(Ok(authorization)) = authorizations.next().await {
        problem = authorization.challenges.iter().find_map(|challenge| challenge.error.clone()).or(problem);
    }
    let detail = problem.and_then(|problem| problem.detail).unwrap_or_else(|| "no reason given".to_owned());
    OrderError::Refused(format!(
        "the authority could not validate {host}. Its DNS records must point to gateways, whose port 80 must be open \
         or redirect to their HTTPS port: {detail}"
    ))
}

fn signing_request(host: &str, key: &str) -> Result<Vec<u8>, OrderError> {
    let mut parameters = CertificateParams::new(vec![host.to_owned()]).map_err(key_error)?;
    parameters.distinguished_name = DistinguishedName::new();
    let request = parameters.serialize_request(&KeyPair::from_pem(key).map_err(key_error)?).map_err(key_error)?;
    Ok(request.der().to_vec())
}

fn key_error(error: rcgen::Error) -> OrderError {
    OrderError::Refused(format!("cannot create the key or the signing request: {error}"))
}

fn read_chain(chain: String, pending: &PendingOrder, directory: &str) -> Result<IssuedCertificate, OrderError> {
    let invalid = || OrderError::Refused("the authority has sent an invalid certificate".to_owned());
    let leaf = CertificateDer::from_pem_slice(chain.as_bytes()).map_err(|_| invalid())?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&leaf).map_err(|_| invalid())?;
    let validity = parsed.validity();
    Ok(IssuedCertificate {
        not_before_ms: seconds_to_millis(validity.not_before.timestamp()),
        not_after_ms: seconds_to_millis(validity.not_after.timestamp()),
        obtained_ms: None,
        directory: directory.to_owned(),
        key: pending.key.clone(),
        chain,
    })
}

fn seconds_to_millis(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or_default().saturating_mul(1_000)
}

fn identify(certificate: &IssuedCertificate) -> Option<CertificateIdentifier<'static>> {
    let leaf = CertificateDer::from_pem_slice(certificate.chain.as_bytes()).ok()?;
    CertificateIdentifier::try_from(&leaf).ok().map(CertificateIdentifier::into_owned)
}

/// What an authority says about the renewal of a certificate (RFC 9773).
#[derive(Debug, Clone, Copy)]
pub(crate) enum RenewalAdvice {
    /// The middle of its window, and when to ask again.
    At { renew_ms: u64, retry_after: Duration },
    /// It offers no such information.
    Unsupported,
    /// The request has failed.
    Unavailable,
}

pub(crate) async fn ask_for_renewal(account: &Account, certificate: &IssuedCertificate) -> RenewalAdvice {
    let Some(identifier) = identify(certificate) else { return RenewalAdvice::Unsupported };
    match account.renewal_info(&identifier).await {
        Ok((information, retry_after)) => {
            let window = information.suggested_window;
            let renew_ms = seconds_to_millis(window.start.unix_timestamp().midpoint(window.end.unix_timestamp()));
            RenewalAdvice::At { renew_ms, retry_after }
        }
        Err(instant_acme::Error::Unsupported(_)) => RenewalAdvice::Unsupported,
        Err(_) => RenewalAdvice::Unavailable,
    }
}
