//! Which addresses functions may reach: by default those of the public internet. Pure.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::IpNetwork;

/// How an operator has changed the default. Part of `[tune.wasm.egress]`, but for the functions of all runtimes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AddressRules {
    /// Networks that functions may reach although they are not public.
    pub allow_networks: Vec<IpNetwork>,
    /// Networks that functions may not reach, even if `allow_networks` contains them.
    pub deny_networks: Vec<IpNetwork>,
}

impl AddressRules {
    /// Whether functions may reach this address.
    pub fn allows(&self, ip: IpAddr) -> bool {
        self.forbidden_reason(ip).is_none()
    }

    /// Why a function may not reach this address, as the end of a sentence that begins with "ADDRESS is". `None` if it
    /// may.
    pub(crate) fn forbidden_reason(&self, ip: IpAddr) -> Option<&'static str> {
        let ip = unwrap_ipv4(ip);
        let is_in = |networks: &[IpNetwork]| networks.iter().any(|network| network.contains(ip));
        if is_in(&self.deny_networks) {
            return Some("forbidden by this node's operator ([tune.wasm.egress] deny-networks)");
        }
        if is_in(&self.allow_networks) {
            return None;
        }
        match ip {
            IpAddr::V4(ip) => special_purpose_v4(ip),
            IpAddr::V6(ip) => special_purpose_v6(ip),
        }
    }
}

/// The IPv4 address inside of an IPv6 one that is mapped (`::ffff:0:0/96`) or translated (NAT64, `64:ff9b::/96`),
/// because that is where its packets arrive.
fn unwrap_ipv4(ip: IpAddr) -> IpAddr {
    let IpAddr::V6(v6) = ip else { return ip };
    match v6.segments() {
        [0, 0, 0, 0, 0, 0xffff, high, low] | [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
            IpAddr::V4(Ipv4Addr::from((u32::from(high) << 16) | u32::from(low)))
        }
        _ => ip,
    }
}

/// IANA's special-purpose registry, and the metadata service that Azure has at a public address.
fn special_purpose_v4(ip: Ipv4Addr) -> Option<&'static str> {
    Some(match ip.octets() {
        [0, ..] => "not the address of a host",
        [127, ..] => "this machine itself",
        [10, ..] | [172, 16..=31, ..] | [192, 168, ..] | [100, 64..=127, ..] => "in a private network",
        [169, 254, ..] => "link-local, where clouds have their metadata service",
        [168, 63, 129, 16] => "the metadata service of Azure",
        [192, 0, 0 | 2, _] | [192, 88, 99, _] | [198, 18 | 19, ..] | [198, 51, 100, _] | [203, 0, 113, _] => "reserved",
        [224..=239, ..] => "a multicast group",
        [240..=255, ..] => "reserved",
        _ => return None,
    })
}

/// Only `2000::/3` is in use on the public internet, except for its special parts: Teredo and other tunnels, 6to4,
/// documentation.
fn special_purpose_v6(ip: Ipv6Addr) -> Option<&'static str> {
    Some(match ip.segments() {
        [0, 0, 0, 0, 0, 0, 0, 0] => "not the address of a host",
        [0, 0, 0, 0, 0, 0, 0, 1] => "this machine itself",
        [0xfc00..=0xfdff, ..] => "in a private network",
        [0xfe80..=0xfebf, ..] => "link-local",
        [0xff00..=0xffff, ..] => "a multicast group",
        [0x2001, 0..=0x1ff | 0xdb8, ..] | [0x2002, ..] | [0x3fff, 0..=0xfff, ..] => "reserved",
        [0x2000..=0x3fff, ..] => return None,
        _ => "reserved",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(ip: &str, rules: &AddressRules) -> bool {
        rules.forbidden_reason(ip.parse().unwrap()).is_none()
    }

    /// Includes the spellings that are known from attacks on other programs.
    #[test]
    fn internal_addresses_are_forbidden() {
        let internal = [
            // This machine, in every notation.
            "127.0.0.1",
            "127.1.2.3",
            "0.0.0.0",
            "0.1.2.3",
            "::",
            "::1",
            "::ffff:127.0.0.1",
            "::ffff:0.0.0.0",
            "::ffff:7f00:1",
            "::127.0.0.1",
            "::ffff:0:127.0.0.1",
            "64:ff9b::127.0.0.1",
            "64:ff9b::7f00:1",
            "64:ff9b:1::1",
            "2002:7f00:1::",
            "2001:0:7f00:1::",
            // Metadata services of clouds.
            "169.254.169.254",
            "169.254.170.2",
            "::ffff:169.254.169.254",
            "64:ff9b::a9fe:a9fe",
            "fd00:ec2::254",
            "fd20:ce::254",
            "100.100.100.200",
            "168.63.129.16",
            "192.0.0.192",
            // Private and shared networks, with their first and last addresses.
            "10.0.0.0",
            "10.255.255.255",
            "172.16.0.1",
            "172.31.255.255",
            "192.168.0.1",
            "100.64.0.1",
            "100.127.255.255",
            "::ffff:10.0.0.1",
            "64:ff9b::192.168.0.1",
            "fc00::1",
            "fdff:ffff::1",
            "fe80::1",
            "febf::1",
            "fec0::1",
            // Reserved, multicast and documentation.
            "192.0.2.1",
            "192.88.99.1",
            "198.18.0.1",
            "198.19.255.255",
            "198.51.100.1",
            "203.0.113.1",
            "224.0.0.1",
            "239.255.255.255",
            "240.0.0.1",
            "255.255.255.255",
            "ff02::1",
            "100::1",
            "2001:db8::1",
            "3fff::1",
            "5f00::1",
            "4000::1",
        ];
        let allowed: Vec<_> = internal.into_iter().filter(|ip| is_allowed(ip, &AddressRules::default())).collect();
        assert!(allowed.is_empty(), "{allowed:?}");
    }

    #[test]
    fn the_public_internet_is_allowed() {
        for ip in [
            "1.1.1.1",
            "9.255.255.255",
            "11.0.0.0",
            "100.63.255.255",
            "100.128.0.0",
            "126.255.255.255",
            "128.0.0.0",
            "168.63.129.17",
            "169.253.255.255",
            "172.15.255.255",
            "172.32.0.0",
            "192.0.1.1",
            "192.167.255.255",
            "198.17.255.255",
            "223.255.255.255",
            "2606:4700::1111",
            "2001:200::1",
            "2a00:1450::1",
            "::ffff:1.1.1.1",
            "64:ff9b::1.1.1.1",
        ] {
            assert!(is_allowed(ip, &AddressRules::default()), "{ip}");
        }
    }

    #[test]
    fn an_operator_allows_and_denies_networks_and_denying_wins() {
        let networks = |list: &[&str]| list.iter().map(|text| text.parse().unwrap()).collect();
        let rules = AddressRules {
            allow_networks: networks(&["10.1.0.0/16", "::1"]),
            deny_networks: networks(&["10.1.9.0/24", "1.1.1.1"]),
        };
        let allowed: Vec<_> =
            ["10.1.0.1", "::ffff:10.1.0.1", "::1", "10.2.0.1", "10.1.9.1", "1.1.1.1", "::ffff:1.1.1.1", "8.8.8.8"]
                .into_iter()
                .filter(|ip| is_allowed(ip, &rules))
                .collect();
        assert_eq!(allowed, ["10.1.0.1", "::ffff:10.1.0.1", "::1", "8.8.8.8"]);
    }
}
