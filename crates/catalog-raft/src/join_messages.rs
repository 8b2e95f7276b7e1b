//! Fields of the messages for joining a cluster, and what a seed's failure means.

use bytes::Bytes;
use onrush_proto::{FormatError, internal};
use onrush_raft::describe_status;
use onrush_trust::{IssuedIdentity, Secret, SharedKeys};
use onrush_types::{ClusterId, RequestId};
use tonic::Status;
use uuid::Uuid;

/// Why a seed does not answer. Common mistakes are recognized by the libraries' error messages.
pub(crate) fn explain_seed_failure(status: &Status) -> String {
    let why = describe_status(status);
    let wrong_port = "that port is not for other nodes; the peer port is 7071 unless configured otherwise";
    let mistakes = [
        ("InvalidContentType", "it was started with --insecure, and this node was not"),
        ("frame with invalid size", "it is in a private cluster, and this node was started with --insecure"),
        ("invalid compression flag", wrong_port),
    ];
    if status.code() == tonic::Code::Unimplemented {
        return wrong_port.to_owned();
    }
    mistakes.iter().find(|(error, _)| why.contains(error)).map_or(why, |(_, explanation)| (*explanation).to_owned())
}

pub(crate) fn write_cluster(cluster: ClusterId) -> Bytes {
    Bytes::copy_from_slice(cluster.0.as_bytes())
}

/// Reads a cluster id; `None` if the field is empty.
pub(crate) fn read_cluster(what: &'static str, bytes: &[u8]) -> Result<Option<ClusterId>, FormatError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let id = Uuid::from_slice(bytes).map_err(|_| FormatError::Field { what, field: "cluster" })?;
    Ok(Some(ClusterId(id)))
}

pub(crate) fn write_request(request: RequestId) -> Bytes {
    Bytes::copy_from_slice(request.0.as_bytes())
}

pub(crate) fn read_request(what: &'static str, bytes: &[u8]) -> Result<RequestId, FormatError> {
    Uuid::from_slice(bytes).map(RequestId).map_err(|_| FormatError::Field { what, field: "request" })
}

/// Reads what a private cluster issues to a new member; `None` if a key has the wrong length.
pub(crate) fn read_issued_identity(message: internal::IssuedIdentity) -> Option<IssuedIdentity> {
    let key = |bytes: &Bytes| <[u8; 32]>::try_from(bytes.as_ref()).ok().map(Secret::from);
    let mut shared = SharedKeys::from(key(&message.shared_key)?);
    for other in &message.other_shared_keys {
        shared = shared.with(key(other)?);
    }
    Some(IssuedIdentity {
        authority: message.authority.to_vec(),
        authority_key: (!message.authority_key.is_empty()).then_some(message.authority_key),
        certificate: message.certificate.to_vec(),
        shared,
    })
}

pub(crate) fn write_issued_identity(issued: IssuedIdentity) -> internal::IssuedIdentity {
    let mut keys = issued.shared.all().map(|key| Bytes::copy_from_slice(key.expose()));
    internal::IssuedIdentity {
        authority: issued.authority.into(),
        certificate: issued.certificate.into(),
        authority_key: issued.authority_key.unwrap_or_default(),
        shared_key: keys.next().unwrap_or_default(),
        other_shared_keys: keys.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_mistakes_are_explained() {
        let tls_error = "transport error: received corrupt message of type InvalidContentType";
        assert!(explain_seed_failure(&Status::unknown(tls_error)).contains("--insecure"));
        let http_error = "protocol error: invalid compression flag: 123";
        assert!(explain_seed_failure(&Status::internal(http_error)).contains("7071"));
        assert!(explain_seed_failure(&Status::unimplemented("")).contains("7071"));
        assert_eq!(explain_seed_failure(&Status::unavailable("tcp connect error")), "tcp connect error");
    }
}
