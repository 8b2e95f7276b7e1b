//! Types of filter parameters in manifests: durations, networks, header names, lists and scopes.

use std::{fmt, marker::PhantomData, net::IpAddr, time::Duration};

use http::HeaderName;
use ipnet::{IpNet, Ipv4Net};
use onrush_invoke::SharingScope;
use serde::{
    Deserialize, Deserializer,
    de::{Error, IntoDeserializer, SeqAccess, Visitor, value::SeqAccessDeserializer},
};

/// A duration above zero: `500ms`, `2s`, `1m 30s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PositiveDuration(pub(crate) Duration);

impl<'de> Deserialize<'de> for PositiveDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(PositiveDurationVisitor)
    }
}

/// Written by hand, so that the error for a bare number shows a duration instead of asking for a string.
struct PositiveDurationVisitor;

impl Visitor<'_> for PositiveDurationVisitor {
    type Value = PositiveDuration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration with a unit, such as \"500ms\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<PositiveDuration, E> {
        let parsed = humantime::parse_duration(text);
        let is_in_range = |time: &Duration| !time.is_zero() && *time <= Duration::from_secs(366 * 86_400);
        parsed.ok().filter(is_in_range).map(PositiveDuration).ok_or_else(|| {
            E::custom(format!(
                "invalid duration {text:?}: expected more than 0 and at most a year, such as \"500ms\" or \"2s\""
            ))
        })
    }
}

/// An IP network in CIDR notation, or a single address: `10.0.0.0/8`, `fd00::/8`, `192.0.2.1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IpNetwork(IpNet);

impl IpNetwork {
    /// Expects an address in canonical form: IPv4, not IPv4-mapped IPv6.
    pub(crate) fn contains(&self, ip: IpAddr) -> bool {
        self.0.contains(&ip)
    }

    /// Turns an IPv4-mapped network into an IPv4 one: `::ffff:10.0.0.0/104` becomes `10.0.0.0/8`.
    fn canonical(network: IpNet) -> Self {
        let IpNet::V6(v6) = network else { return Self(network) };
        let mapped = v6.addr().to_ipv4_mapped().zip(v6.prefix_len().checked_sub(96));
        let v4 = mapped.and_then(|(address, length)| Ipv4Net::new(address, length).ok());
        Self(v4.map_or(network, IpNet::V4))
    }
}

impl<'de> Deserialize<'de> for IpNetwork {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let network = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        network.map(Self::canonical).map_err(|_| {
            D::Error::custom(format!(
                "invalid network {text:?}: expected CIDR notation or an address, such as \"10.0.0.0/8\" or \"fd00::1\""
            ))
        })
    }
}

/// The name of a header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HeaderParameter(pub(crate) HeaderName);

impl HeaderParameter {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let parsed = HeaderName::from_bytes(text.as_bytes()).ok().filter(|_| text.len() <= 128);
        parsed.map(Self).ok_or_else(|| format!("invalid header name {text:?}"))
    }
}

impl<'de> Deserialize<'de> for HeaderParameter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// `"a"` or `["a", "b"]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OneOrMany<T>(pub(crate) Vec<T>);

impl<T> Default for OneOrMany<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OneOrMany<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(OneOrManyVisitor(PhantomData))
    }
}

struct OneOrManyVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for OneOrManyVisitor<T> {
    type Value = OneOrMany<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a list of strings")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(OneOrMany(vec![T::deserialize(text.into_deserializer())?]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, sequence: A) -> Result<Self::Value, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(sequence)).map(OneOrMany)
    }
}

/// Strings that are checked later, by the filter. In the manifest one string or a list, as with [`OneOrMany`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(untagged)]
pub(crate) enum StringList {
    #[default]
    None,
    One(String),
    Many(Vec<String>),
}

impl StringList {
    pub(crate) fn into_vec(self) -> Vec<String> {
        match self {
            Self::None => Vec::new(),
            Self::One(text) => vec![text],
            Self::Many(texts) => texts,
        }
    }
}

/// Whether a filter works on each gateway separately or for the cluster as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FilterScope {
    #[default]
    Gateway,
    Cluster,
}

impl From<FilterScope> for SharingScope {
    fn from(scope: FilterScope) -> Self {
        match scope {
            FilterScope::Gateway => Self::Gateway,
            FilterScope::Cluster => Self::Cluster,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(203, 0, 113, 9));

    #[test]
    fn an_ipv4_mapped_network_contains_ipv4_addresses() {
        let contains = |text: &str| serde_json::from_value::<IpNetwork>(text.into()).unwrap().contains(ADDRESS);
        for text in ["203.0.113.9", "::ffff:203.0.113.9", "::ffff:203.0.0.0/104", "::ffff:0:0/96"] {
            assert!(contains(text), "{text}");
        }
        for text in ["::ffff:203.0.113.8", "::ffff:10.0.0.0/104", "::/0"] {
            assert!(!contains(text), "{text}");
        }
    }
}
