//! What limits are counted by, and the keys made from it.

use std::{
    hash::{BuildHasher, RandomState},
    net::IpAddr,
};

use http::{HeaderMap, HeaderName};
use serde::{Deserialize, Deserializer, de::Error};

use crate::parameter_types::HeaderParameter;

/// Calls with the same value share a limit.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum CountBy {
    /// The client's address; IPv6 by its /64, which is what one subscriber usually gets.
    #[default]
    Ip,
    /// All callers together.
    Route,
    /// The value of a header; callers without it by their address.
    Header(HeaderName),
    /// The caller as authenticated by `auth`.
    Key,
}

impl<'de> Deserialize<'de> for CountBy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        match (text.as_str(), text.strip_prefix("header:")) {
            ("ip", _) => Ok(Self::Ip),
            ("route", _) => Ok(Self::Route),
            ("key", _) => Ok(Self::Key),
            (_, Some(name)) => HeaderParameter::parse(name).map(|name| Self::Header(name.0)).map_err(D::Error::custom),
            _ => Err(D::Error::custom(format!(
                "invalid value {text:?}: expected \"ip\", \"route\", \"key\" or \"header:NAME\""
            ))),
        }
    }
}

/// An authenticated caller. It does not depend on the filter, so callers keep their usage when keys change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum CallerId {
    /// The SHA-256 of an API key.
    Key([u8; 32]),
    /// The BLAKE3 hash of a token's subject.
    Subject([u8; 32]),
}

/// Hashes with a random secret, so that clients cannot choose keys that collide with another caller's.
#[derive(Debug, Default)]
pub(crate) struct KeyHasher(RandomState);

impl KeyHasher {
    /// Two callers have the same key with a probability of 2^-64.
    pub(crate) fn caller_key(
        &self,
        by: &CountBy,
        client: IpAddr,
        headers: &HeaderMap,
        caller: Option<CallerId>,
    ) -> u64 {
        match (by, caller) {
            (CountBy::Route, _) => 0,
            (CountBy::Key, Some(caller)) => self.0.hash_one(("key", caller)),
            (CountBy::Ip, _) | (CountBy::Key, None) => self.0.hash_one(client_network(client)),
            (CountBy::Header(name), _) => match headers.get(name) {
                Some(value) => self.0.hash_one(("header", value.as_bytes())),
                None => self.0.hash_one(client_network(client)),
            },
        }
    }
}

/// Whether the address is IPv6, and the IPv4 address or the first 64 bits of the IPv6 address.
pub(crate) fn client_network(ip: IpAddr) -> (bool, u64) {
    match ip.to_canonical() {
        IpAddr::V4(ip) => (false, u64::from(ip.to_bits())),
        IpAddr::V6(ip) => (true, u64::try_from(ip.to_bits() >> 64).unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(hasher: &KeyHasher, by: &CountBy, ip: &str, header: Option<&'static str>) -> u64 {
        let headers = header.map(|value| (HeaderName::from_static("x-tenant"), value.parse().unwrap()));
        hasher.caller_key(by, ip.parse().unwrap(), &headers.into_iter().collect(), None)
    }

    #[test]
    fn ipv6_clients_are_counted_by_their_64_bit_prefix() {
        let hasher = KeyHasher::default();
        let ip = |text| key(&hasher, &CountBy::Ip, text, None);
        assert_eq!(ip("2001:db8:1:2::1"), ip("2001:db8:1:2:ffff::9"));
        assert_ne!(ip("2001:db8:1:2::1"), ip("2001:db8:1:3::1"));
        assert_eq!(ip("::ffff:192.0.2.1"), ip("192.0.2.1"));
        assert_ne!(ip("192.0.2.1"), ip("192.0.2.2"));
        assert_ne!(ip("0.0.0.1"), ip("::1:0:0:0:1"), "IPv4 and IPv6 keys are distinct");
    }

    #[test]
    fn calls_without_the_header_are_counted_by_address() {
        let hasher = KeyHasher::default();
        let by = CountBy::Header(HeaderName::from_static("x-tenant"));
        assert_eq!(key(&hasher, &by, "192.0.2.1", Some("a")), key(&hasher, &by, "192.0.2.2", Some("a")));
        assert_ne!(key(&hasher, &by, "192.0.2.1", Some("a")), key(&hasher, &by, "192.0.2.1", Some("b")));
        assert_eq!(key(&hasher, &by, "192.0.2.1", None), key(&hasher, &CountBy::Ip, "192.0.2.1", None));
    }
}
