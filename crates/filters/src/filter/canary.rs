//! `canary`: sends a share of the calls to another version.

use http::HeaderName;
use onrush_types::{Qualifier, stable_hash};
use serde::{Deserialize, Deserializer, de::Error};

use super::{FieldError, Filter, FilterParameter};
use crate::{FilterRequest, GatewayCount, caller_key::client_network, parameter_types::HeaderParameter};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CanarySettings {
    to: CanaryTarget,
    #[serde(default)]
    weight: CanaryWeight,
    #[serde(default)]
    by: GroupBy,
    header: Option<HeaderParameter>,
}

/// Hundredths of a percent; a percentage in the manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct CanaryWeight(u64);

impl<'de> Deserialize<'de> for CanaryWeight {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let percent = f64::deserialize(deserializer)?;
        if !(0.0..=100.0).contains(&percent) {
            return Err(D::Error::custom(format!("invalid weight {percent}: expected a percentage from 0 to 100")));
        }
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "between 0 and 10000")]
        Ok(Self((percent * 100.0).round() as u64))
    }
}

/// An alias, or a version as a number or a string.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
enum CanaryTarget {
    Version(u64),
    Alias(String),
}

impl CanaryTarget {
    fn into_text(self) -> String {
        match self {
            Self::Version(number) => number.to_string(),
            Self::Alias(text) => text,
        }
    }
}

/// Calls of the same group all go to the same version.
#[derive(Debug, PartialEq, Eq, Default)]
enum GroupBy {
    #[default]
    Ip,
    Header(HeaderName),
    /// No groups: each call is decided at random.
    Chance,
}

impl<'de> Deserialize<'de> for GroupBy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        match (text.as_str(), text.strip_prefix("header:")) {
            ("ip", _) => Ok(Self::Ip),
            ("chance", _) => Ok(Self::Chance),
            (_, Some(name)) => HeaderParameter::parse(name).map(|name| Self::Header(name.0)).map_err(D::Error::custom),
            _ => {
                Err(D::Error::custom(format!("invalid value {text:?}: expected \"ip\", \"chance\" or \"header:NAME\"")))
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct CanaryFilter {
    to: Qualifier,
    /// Out of 10,000.
    weight: u64,
    by: GroupBy,
    header: Option<HeaderName>,
}

impl Filter for CanaryFilter {
    const NAME: &'static str = "canary";
    const SUMMARY: &'static str = "Sends a share of the calls to another version or alias of the function. All \
        gateways send a caller to the same version. If the other version does not exist, the route's own is \
        called.";
    const EXAMPLE: &'static str = r#"{ use = "canary", to = "next", weight = 5, header = "x-canary" }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "to",
            form: r#""next" or "7""#,
            default: None,
            meaning: "an alias or a version of the function",
        },
        FilterParameter {
            name: "weight",
            form: "5",
            default: Some("0"),
            meaning: "percentage of the callers, 0 to 100, such as 0.5",
        },
        FilterParameter {
            name: "by",
            form: r#""ip", "header:NAME" or "chance""#,
            default: Some("ip"),
            meaning: "which calls go to the same version: those with the same address, those with the same value of \
                a header (without it, the same address), or none: each call is decided at random",
        },
        FilterParameter {
            name: "header",
            form: r#""x-canary""#,
            default: Some("(none)"),
            meaning: "a request header that overrides the weight: `always` or `never`",
        },
    ];
    type Settings = CanarySettings;

    fn build(settings: CanarySettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let to = settings.to.into_text().parse().map_err(|error| vec![FieldError::new("to", format!("{error}"))])?;
        if settings.weight.0 == 0 && settings.header.is_none() {
            let reason = "set `weight`, `header` or both: without them no call goes to the other version";
            return Err(vec![FieldError::new("weight", reason)]);
        }
        let header = settings.header.map(|name| name.0);
        Ok(Self { to, weight: settings.weight.0, by: settings.by, header })
    }
}

impl CanaryFilter {
    /// The other version, if this call goes there.
    pub(crate) fn choose(&self, passing: &FilterRequest<'_>) -> Option<&Qualifier> {
        let headers = &passing.parts.headers;
        let override_value = self.header.as_ref().and_then(|name| headers.get(name)).map(http::HeaderValue::as_bytes);
        let is_chosen = match override_value {
            Some(b"always") => true,
            Some(b"never") => false,
            _ => self.group_hash(passing) % 10_000 < self.weight,
        };
        is_chosen.then_some(&self.to)
    }

    /// The same for all calls of a group, on every gateway and in every release: callers keep their version while the
    /// nodes are upgraded.
    fn group_hash(&self, passing: &FilterRequest<'_>) -> u64 {
        let header = match &self.by {
            GroupBy::Chance => return passing.chance,
            GroupBy::Header(name) => passing.parts.headers.get(name),
            GroupBy::Ip => None,
        };
        if let Some(value) = header {
            return stable_hash(b"header".iter().chain(value.as_bytes()).copied());
        }
        let (is_ipv6, network) = client_network(passing.client);
        stable_hash([u8::from(is_ipv6)].into_iter().chain(network.to_le_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use http::{Request, request::Parts};
    use serde_json::{Value, json};

    use super::*;

    /// The last bytes of the addresses, and the users, that get the other version.
    const IPS: &[u8] = &[4, 6, 9, 10, 11, 12, 16, 17, 18];
    const USERS: &[u16] = &[0, 1, 4, 6, 8, 16, 17, 18];

    fn canary(settings: Value) -> CanaryFilter {
        CanaryFilter::build(serde_json::from_value(settings).unwrap(), &GatewayCount::default()).unwrap()
    }

    fn parts(user: Option<u16>) -> Parts {
        let request = user.into_iter().fold(Request::builder(), |request, user| request.header("x-user", user));
        request.body(()).unwrap().into_parts().0
    }

    fn is_chosen(canary: &CanaryFilter, parts: &Parts, client: impl Into<IpAddr>, chance: u64) -> bool {
        canary.choose(&FilterRequest { parts, client: client.into(), proxy: None, chance }).is_some()
    }

    #[test]
    fn callers_keep_their_version_in_every_release() {
        let by_ip = canary(json!({ "to": "next", "weight": 50 }));
        let ips = (0..20_u8).filter(|last| is_chosen(&by_ip, &parts(None), [192, 0, 2, *last], 0));
        assert_eq!(ips.collect::<Vec<_>>(), IPS);
        let by_user = canary(json!({ "to": "next", "weight": 50, "by": "header:x-user" }));
        let users = (0..20_u16).filter(|user| is_chosen(&by_user, &parts(Some(*user)), [192, 0, 2, 1], 0));
        assert_eq!(users.collect::<Vec<_>>(), USERS);
        let without_header = (0..20_u8).filter(|last| is_chosen(&by_user, &parts(None), [192, 0, 2, *last], 0));
        assert_eq!(without_header.collect::<Vec<_>>(), IPS);
    }

    #[test]
    fn the_share_of_the_callers_is_the_weight() {
        let canary = canary(json!({ "to": "next", "weight": 5 }));
        let clients = (0..20_000_u32).map(|host| IpAddr::from((0x0a00_0000 + host).to_be_bytes()));
        let chosen = clients.filter(|client| is_chosen(&canary, &parts(None), *client, 0)).count();
        assert!((850..1_150).contains(&chosen), "{chosen}");
    }

    #[test]
    fn by_chance_each_call_is_decided_alone() {
        let canary = canary(json!({ "to": "next", "weight": 50, "by": "chance" }));
        assert!(is_chosen(&canary, &parts(None), [192, 0, 2, 1], 4_999));
        assert!(!is_chosen(&canary, &parts(None), [192, 0, 2, 1], 5_000));
    }
}
