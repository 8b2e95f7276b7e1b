//! Proves the password to the server. With SCRAM, the server must prove that it knows the password too.

use std::io;

use fallible_iterator::FallibleIterator as _;
use postgres_protocol::{
    authentication::{
        md5_hash,
        sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256},
    },
    message::{backend::Message, frontend},
};
use ring::digest::{SHA256, SHA384, SHA512, digest};
use rustls::pki_types::CertificateDer;
use tokio::task::spawn_blocking;
use x509_parser::oid_registry::{
    OID_PKCS1_SHA384WITHRSA, OID_PKCS1_SHA512WITHRSA, OID_SIG_ECDSA_WITH_SHA384, OID_SIG_ECDSA_WITH_SHA512,
};

use super::MessageStream;
use crate::{
    SqlError,
    server_url::{BindingMode, ServerUrl},
};

pub(super) async fn authenticate(
    stream: &mut MessageStream,
    server: &ServerUrl,
    certificate: Option<&CertificateDer<'_>>,
) -> Result<(), SqlError> {
    let password = server.password.as_bytes();
    let requires_binding = server.channel_binding == BindingMode::Required;
    let certificate = certificate.filter(|_| server.channel_binding != BindingMode::Disabled);
    match (receive(stream).await?, certificate) {
        (Message::AuthenticationSasl(body), Some(certificate)) => {
            let is_offered = body.mechanisms().any(|name| Ok(name == SCRAM_SHA_256_PLUS))?;
            let (mechanism, binding) = if is_offered || requires_binding {
                (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash_certificate(certificate)?))
            } else {
                // Lets the server detect that its offer was removed on the way.
                (SCRAM_SHA_256, ChannelBinding::unrequested())
            };
            run_scram(stream, mechanism, ScramSha256::new(password, binding)).await?;
        }
        (Message::AuthenticationSasl(_), None) if !requires_binding => {
            run_scram(stream, SCRAM_SHA_256, ScramSha256::new(password, ChannelBinding::unsupported())).await?;
        }
        _ if requires_binding => {
            return Err(SqlError::unavailable("channel_binding=require needs TLS, and a server that asks for SCRAM"));
        }
        (Message::AuthenticationOk, _) => return Ok(()),
        (Message::AuthenticationCleartextPassword, _) => frontend::password_message(password, &mut stream.outgoing)?,
        (Message::AuthenticationMd5Password(body), _) => {
            let hash = md5_hash(server.user.as_bytes(), password, body.salt());
            frontend::password_message(hash.as_bytes(), &mut stream.outgoing)?;
        }
        _ => return Err(unsupported_method()),
    }
    let Message::AuthenticationOk = receive(stream).await? else { return Err(unsupported_method()) };
    Ok(())
}

async fn run_scram(stream: &mut MessageStream, mechanism: &str, mut scram: ScramSha256) -> Result<(), SqlError> {
    frontend::sasl_initial_response(mechanism, scram.message(), &mut stream.outgoing)?;
    let Message::AuthenticationSaslContinue(challenge) = receive(stream).await? else {
        return Err(unsupported_method());
    };

    // Thousands of rounds of hashing.
    let hashed = spawn_blocking(move || scram.update(challenge.data()).map(|()| scram));
    let mut scram = hashed.await.map_err(io::Error::other)??;
    frontend::sasl_response(scram.message(), &mut stream.outgoing)?;

    let Message::AuthenticationSaslFinal(proof) = receive(stream).await? else { return Err(unsupported_method()) };
    Ok(scram.finish(proof.data())?)
}

async fn receive(stream: &mut MessageStream) -> Result<Message, SqlError> {
    loop {
        match stream.receive().await {
            Ok(Message::ErrorResponse(body)) => return Err(SqlError::from_server(&body)),
            Ok(Message::NoticeResponse(_)) => {}
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                return Err(SqlError::unavailable("the server does not speak PostgreSQL's protocol: check the port"));
            }
            outcome => return Ok(outcome?),
        }
    }
}

fn unsupported_method() -> SqlError {
    SqlError::unavailable("the server asks for an unsupported kind of authentication: use scram-sha-256")
}

/// With the hash function of its signature, but at least SHA-256 (RFC 5929).
fn hash_certificate(certificate: &[u8]) -> io::Result<Vec<u8>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(io::Error::other)?;
    let signature = &parsed.signature_algorithm.algorithm;
    let algorithm = if [OID_PKCS1_SHA384WITHRSA, OID_SIG_ECDSA_WITH_SHA384].contains(signature) {
        &SHA384
    } else if [OID_PKCS1_SHA512WITHRSA, OID_SIG_ECDSA_WITH_SHA512].contains(signature) {
        &SHA512
    } else {
        &SHA256
    };
    Ok(digest(algorithm, certificate).as_ref().to_vec())
}
