//! `ip-allow`: admits clients by address.

use std::net::IpAddr;

use onrush_invoke::InvokeError;
use onrush_types::Code;
use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::{
    GatewayCount, UnknownProxy,
    parameter_types::{IpNetwork, OneOrMany},
};

/// The lists are searched for each request; longer ones belong into a firewall.
const MAX_NETWORKS: usize = 1_024;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct IpAllowSettings {
    #[serde(default)]
    allow: OneOrMany<IpNetwork>,
    #[serde(default)]
    deny: OneOrMany<IpNetwork>,
}

#[derive(Debug)]
pub(crate) struct IpAllow {
    allow: Vec<IpNetwork>,
    deny: Vec<IpNetwork>,
}

impl Filter for IpAllow {
    const NAME: &'static str = "ip-allow";
    const SUMMARY: &'static str = "Admits only clients with certain addresses; others get 403. So do requests \
        that a proxy has forwarded, unless it is one of `trusted-proxies`.";
    const EXAMPLE: &'static str = r#"{ use = "ip-allow", allow = ["10.0.0.0/8", "fd00::/8"], deny = ["10.9.0.0/16"] }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "allow",
            form: r#"["10.0.0.0/8", "2001:db8::1"]"#,
            default: Some("(all addresses)"),
            meaning: "admitted networks and addresses; at most 1024",
        },
        FilterParameter {
            name: "deny",
            form: r#"["10.9.0.0/16"]"#,
            default: Some("[]"),
            meaning: "refused networks and addresses, even if `allow` contains them; at most 1024",
        },
    ];
    type Settings = IpAllowSettings;

    fn build(settings: IpAllowSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let IpAllowSettings { allow: OneOrMany(allow), deny: OneOrMany(deny) } = settings;
        if allow.is_empty() && deny.is_empty() {
            let reason = "set `allow`, `deny` or both: without them the filter admits all clients";
            return Err(vec![FieldError::new("allow", reason)]);
        }
        let errors: Vec<_> = [("allow", allow.len()), ("deny", deny.len())]
            .into_iter()
            .filter(|(_, length)| *length > MAX_NETWORKS)
            .map(|(name, length)| FieldError::new(name, format!("at most {MAX_NETWORKS} networks, not {length}")))
            .collect();
        if errors.is_empty() { Ok(Self { allow, deny }) } else { Err(errors) }
    }
}

impl IpAllow {
    pub(crate) fn check(&self, client: IpAddr, proxy: Option<UnknownProxy>) -> Result<(), InvokeError> {
        let is_in = |networks: &[IpNetwork]| networks.iter().any(|network| network.contains(client));
        let untrusted = || {
            format!(
                "{client} has forwarded this request, and the client's address is unknown (filter ip-allow): if it is \
                 your proxy, add it to trusted-proxies in [tune.gateway]"
            )
        };
        let reason = match proxy {
            Some(UnknownProxy::Peer) => untrusted(),
            // A site that only denies cannot list the proxies of all its clients.
            Some(UnknownProxy::Remote) if !self.allow.is_empty() => untrusted(),
            Some(UnknownProxy::Silent) => {
                format!("the proxy {client} reports no client address (filter ip-allow): let it set X-Forwarded-For")
            }
            _ if !is_in(&self.deny) && (self.allow.is_empty() || is_in(&self.allow)) => return Ok(()),
            _ => format!("{client} may not call this route (filter ip-allow)"),
        };
        Err(InvokeError::refused(Code::Forbidden, reason))
    }
}
