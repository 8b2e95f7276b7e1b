//! Reads a certificate chain and its key from PEM files, and says what is wrong with them.

use onrush_egress::crypto_provider;
use std::{
    fmt::Display,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use rustls::{
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{self, PemObject as _},
    },
    sign::CertifiedKey,
};

use crate::{TrustError, pem_text::remove_byte_order_marks};

const CHAIN_FLAG: &str = "--tls-cert";
const KEY_FLAG: &str = "--tls-key";

/// A chain has a few kilobytes.
const MAX_FILE_BYTES: u64 = 1 << 20;

const DAMAGED_PEM: &str = "invalid PEM: a section is incomplete or damaged";

#[derive(Debug)]
pub(super) struct PemFiles {
    pub(super) chain: PathBuf,
    pub(super) key: PathBuf,
}

impl PemFiles {
    pub(super) fn load(&self) -> Result<CertifiedKey, TrustError> {
        let chain = read_file(&self.chain).map_err(|why| self.chain_error(why))?;
        let chain = parse_chain(&chain).map_err(|why| self.chain_error(why))?;
        let key = read_file(&self.key).map_err(|why| self.key_error(why))?;
        let key = parse_key(&key).map_err(|why| self.key_error(why))?;
        let key = crypto_provider().key_provider.load_private_key(key).map_err(|_| {
            self.key_error("unsupported key: expected RSA with 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519")
        })?;
        let certified = CertifiedKey::new(chain, key);
        match certified.keys_match() {
            Ok(()) => Ok(certified),
            Err(rustls::Error::InconsistentKeys(_)) => {
                Err(self.key_error(format!("the key does not match the first certificate in {}", self.chain.display())))
            }
            Err(error) => Err(self.chain_error(format!("the first certificate is not valid X.509 v3 ({error})"))),
        }
    }

    fn chain_error(&self, why: impl Display) -> TrustError {
        TrustError { what: CHAIN_FLAG, why: format!("{}: {why}", self.chain.display()) }
    }

    fn key_error(&self, why: impl Display) -> TrustError {
        TrustError { what: KEY_FLAG, why: format!("{}: {why}", self.key.display()) }
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    let length = read.map_err(|error| format!("cannot be read: {error}"))?;
    if length as u64 > MAX_FILE_BYTES {
        return Err("is larger than 1 MiB: expected a PEM file".to_owned());
    }
    Ok(remove_byte_order_marks(&bytes))
}

fn parse_chain(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let chain: Result<Vec<CertificateDer<'static>>, pem::Error> = CertificateDer::pem_slice_iter(text).collect();
    match chain {
        Ok(chain) if !chain.is_empty() => Ok(chain),
        Ok(_) if PrivateKeyDer::from_pem_slice(text).is_ok() => {
            Err("contains a private key but no certificate: are --tls-cert and --tls-key swapped?")
        }
        Ok(_) => Err("contains no certificate in PEM: expected -----BEGIN CERTIFICATE-----, as in fullchain.pem"),
        Err(_) => Err(DAMAGED_PEM),
    }
}

fn parse_key(text: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    match PrivateKeyDer::from_pem_slice(text) {
        Ok(key) => Ok(key),
        // In the label of PKCS #8, or in a header of OpenSSL's older format.
        Err(_) if String::from_utf8_lossy(text).contains("ENCRYPTED") => {
            Err("the key has a passphrase: remove it with `openssl pkey`")
        }
        Err(pem::Error::NoItemsFound) if CertificateDer::from_pem_slice(text).is_ok() => {
            Err("contains a certificate but no private key: expected a file such as privkey.pem")
        }
        Err(pem::Error::NoItemsFound) => {
            Err("contains no private key in PEM: expected -----BEGIN PRIVATE KEY-----, as in privkey.pem")
        }
        Err(_) => Err(DAMAGED_PEM),
    }
}
