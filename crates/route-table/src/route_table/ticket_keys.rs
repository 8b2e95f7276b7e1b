//! The keys that sign the tickets of waiting rooms. They are derived from the cluster's shared key. A rotation of that
//! key first stores them as a secret, so that no client loses its pass or its place.

use std::{collections::BTreeMap, sync::Arc};

use onrush_catalog::Catalog;
use onrush_seams::{SystemClock, WallClock};
use onrush_trust::{Secret, Vault};
use onrush_types::{ACME_NAMESPACE, RouteName, SecretName};
use parking_lot::RwLock;

const KEY_PURPOSE: &str = "waiting room";

/// What tickets depend on. It must be the same on all gateways.
#[derive(Clone)]
pub struct TicketContext {
    /// The source of the keys that sign tickets.
    vault: Vault,
    /// Part of each key. Under `--insecure` it is the only part that the gateway's clients do not know.
    cluster: String,
    /// The time by which tickets are admitted and expire.
    pub clock: Arc<dyn WallClock>,
    /// The keys from before a rotation, by route.
    kept_keys: Arc<RwLock<BTreeMap<String, Secret>>>,
}

impl Default for TicketContext {
    fn default() -> Self {
        Self::new(Vault::insecure(), String::new(), Arc::new(SystemClock))
    }
}

/// In the namespace that no client can use.
fn secret_name() -> SecretName {
    let label = |text: &str| text.parse().expect("a DNS label");
    SecretName::new(label(ACME_NAMESPACE), label("ticket-keys"))
}

impl TicketContext {
    /// `cluster` is the cluster's id.
    pub fn new(vault: Vault, cluster: String, clock: Arc<dyn WallClock>) -> Self {
        Self { vault, cluster, clock, kept_keys: Arc::default() }
    }

    /// Reads the keys that a rotation has stored. The known ones stay while the secret cannot be decrypted.
    pub fn load_kept_keys(&self, catalog: &Catalog) {
        let name = secret_name();
        let sealed = catalog.secrets.get(&name).and_then(|secret| secret.value.as_ref());
        let Some(Ok(lines)) = sealed.map(|sealed| self.vault.open(&name, sealed)) else { return };
        let parse = |line: &str| {
            let (route, key) = line.rsplit_once(' ')?;
            Some((route.to_owned(), Secret::try_from(key.to_owned()).ok()?))
        };
        *self.kept_keys.write() = lines.expose().lines().filter_map(parse).collect();
    }

    /// The name and the value of the secret to store before a rotation. `None` without waiting rooms.
    pub fn keys_to_keep(&self, catalog: &Catalog) -> Option<(SecretName, String)> {
        self.load_kept_keys(catalog);
        let routes = catalog.routes.values();
        let rooms = routes.filter(|route| route.spec.filters.iter().any(|used| used.filter == "waiting-room"));
        let line = |name: &RouteName| Some(format!("{name} {}", self.keys_of(name).first()?.to_text()));
        let lines: Vec<_> = rooms.filter_map(|route| line(&route.name)).collect();
        (!lines.is_empty()).then(|| (secret_name(), lines.join("\n")))
    }

    /// The keys whose tickets are valid on a route. The first one signs.
    pub(super) fn keys_of(&self, route: &RouteName) -> Vec<Secret> {
        let kept = self.kept_keys.read().get(&route.to_string()).cloned();
        kept.into_iter().chain(self.vault.derive_keys(KEY_PURPOSE, &format!("{}/{route}", self.cluster))).collect()
    }
}

#[cfg(test)]
mod tests {
    use onrush_catalog::{Command, Proposal, Route};
    use onrush_trust::SharedKeys;
    use onrush_types::{ClusterId, RequestId, Roles, SecretValue};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_key_of_a_route_outlasts_rotations() {
        let route = RouteName::new("default".parse().unwrap(), "sale".parse().unwrap());
        let spec =
            json!({ "path": "/", "function": "web", "filters": [{ "use": "waiting-room", "new-users": "1/h" }] });
        let mut catalog = Catalog::default();
        let command = Command::FormCluster {
            cluster: ClusterId::new(),
            voters: 1,
            name: "one".parse().unwrap(),
            peer: "127.0.0.1:7071".to_owned(),
            roles: Roles::default(),
        };
        catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command }).accepted().unwrap();
        catalog.routes.insert(
            route.clone(),
            Arc::new(Route {
                name: route.clone(),
                changed: Default::default(),
                spec: serde_json::from_value(spec).unwrap(),
                needs_idempotence: false,
            }),
        );
        let with_new_key =
            || TicketContext::new(Vault::new(SharedKeys::random().unwrap()), String::new(), Arc::new(SystemClock));

        let mut context = with_new_key();
        let first = context.keys_of(&route).remove(0);
        let without_key = catalog.clone();
        for _ in 0..2 {
            let (name, value) = context.keys_to_keep(&catalog).unwrap();
            // A gateway that starts after the rotation.
            context = with_new_key();
            catalog = without_key.clone();
            let value = context.vault.seal(&name, &SecretValue::new(&value).unwrap(), None).unwrap();
            let command = Command::SetSecret { name, value };
            catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command }).accepted().unwrap();
            context.load_kept_keys(&catalog);
            assert_eq!(context.keys_of(&route)[0], first);
        }
    }
}
