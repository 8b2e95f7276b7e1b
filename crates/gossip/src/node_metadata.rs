//! A node's metadata as key-value pairs in gossip. Peers may send anything, so parsing validates every value and
//! never panics.

use std::{collections::BTreeMap, net::SocketAddr, str::FromStr};

use onrush_types::{ClusterVersionRange, IsolationLayer, Label, NodeAddresses, NodeId, NodeInfo, Revision, Roles};

/// What this node tells the others about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeMetadata {
    /// Its id in the catalog.
    pub id: NodeId,
    /// Its name.
    pub name: Label,
    /// The addresses under which others reach it; `peer` is also that of gossip.
    pub addresses: NodeAddresses,
    /// Its roles.
    pub roles: Roles,
    /// Maximum number of calls that compute at once.
    pub slots: u32,
    /// Relative speed of one slot in percent.
    pub speed: u32,
    /// Its availability zone: 1 to 64 printable ASCII characters.
    pub zone: Option<String>,
    /// The version of its program: 1 to 64 printable ASCII characters.
    pub version: String,
    /// The cluster versions that it supports.
    pub levels: ClusterVersionRange,
    /// Must increase with every start of the process, and be on disk before the start.
    pub generation: u64,
    /// Isolation layers that its host lacks: the node refuses functions that are programs.
    pub lacks: Vec<IsolationLayer>,
}

const NAME: &str = "name";
const GATEWAY: &str = "gateway";
const API: &str = "api";
const PEER: &str = "peer";
/// The roles that every build can parse.
const ROLES: &str = "roles";
/// Missing if [`ROLES`] has them all.
const ALL_ROLES: &str = "all-roles";
const SLOTS: &str = "slots";
const SPEED: &str = "speed";
const ZONE: &str = "zone";
const VERSION: &str = "version";
const LEVELS: &str = "levels";
/// Names separated by commas; missing if there are none.
const LACKS: &str = "lacks";
/// [`DISK_FULL`], [`DISK_LOW`] or `ok`.
const DISK: &str = "disk";
const DISK_FULL: &str = "full";
const DISK_LOW: &str = "low";
/// The size of the disk in bytes. Missing while it is unknown.
const DISK_SIZE: &str = "disk-size";
/// The revision of the catalog while the node is behind. Otherwise empty or missing.
const BEHIND_AT: &str = "behind-at";
/// Three digits, each `0` or `1`: ready, draining, left.
pub(crate) const STATE: &str = "state";

/// A node's metadata by key.
pub(crate) trait MetadataSource {
    fn value(&self, key: &str) -> Option<&str>;
}

impl MetadataSource for BTreeMap<String, String> {
    fn value(&self, key: &str) -> Option<&str> {
        self.get(key).map(String::as_str)
    }
}

impl MetadataSource for chitchat::NodeState {
    fn value(&self, key: &str) -> Option<&str> {
        self.get(key)
    }
}

impl NodeMetadata {
    /// The first problem that would make other nodes reject the metadata.
    pub(crate) fn problem(&self) -> Option<String> {
        let NodeAddresses { gateway, api, peer } = self.addresses;
        for (listener, address) in [("gateway", gateway), ("api", api), ("peer", peer)] {
            if !is_reachable(address) {
                return Some(format!(
                    "invalid {listener} address {address}: other nodes cannot reach it; advertise an address of this \
                     machine and a port other than 0"
                ));
            }
        }
        let texts = [("version", Some(&self.version)), ("zone", self.zone.as_ref())];
        let invalid = texts.into_iter().find(|(_, text)| text.is_some_and(|text| !is_printable(text)));
        let (key, text) = invalid?;
        Some(format!("invalid {key} {:?}: expected 1 to 64 printable ASCII characters", text?))
    }

    /// The node's state right after its start.
    pub(crate) fn to_node_info(&self) -> NodeInfo {
        NodeInfo {
            id: self.id,
            name: self.name.clone(),
            addresses: self.addresses,
            roles: self.roles,
            slots: self.slots,
            speed: self.speed,
            zone: self.zone.clone(),
            generation: self.generation,
            draining: false,
            ready: false,
            alive: true,
            disk_full: false,
            disk_low: false,
            disk_bytes: 0,
            behind_at: None,
            version: self.version.clone(),
            levels: self.levels,
            lacks: self.lacks.clone(),
        }
    }
}

/// The name of a node in gossip. It is short because every digest contains it.
pub(crate) fn gossip_name(id: NodeId) -> String {
    format!("n{id}")
}

pub(crate) fn parse_gossip_name(name: &str) -> Option<NodeId> {
    let id = NodeId::from_str(name.strip_prefix('n')?).ok()?;
    // Only the canonical spelling, so that two names never mean the same node; 0 is not a valid id.
    (id.0 > 0 && gossip_name(id) == name).then_some(id)
}

/// All key-value pairs of a node. The state, the disk and the addresses may change later.
pub(crate) fn encode_metadata(info: &NodeInfo, left: bool) -> Vec<(String, String)> {
    let mut pairs = vec![
        (NAME, info.name.to_string()),
        (GATEWAY, info.addresses.gateway.to_string()),
        (API, info.addresses.api.to_string()),
        (PEER, info.addresses.peer.to_string()),
        (ROLES, info.roles.basic().to_string()),
        (SLOTS, info.slots.to_string()),
        (SPEED, info.speed.to_string()),
        (VERSION, info.version.clone()),
        (LEVELS, info.levels.to_string()),
        (
            DISK,
            if info.disk_full {
                DISK_FULL
            } else if info.disk_low {
                DISK_LOW
            } else {
                "ok"
            }
            .to_owned(),
        ),
    ];
    if info.roles != info.roles.basic() {
        pairs.push((ALL_ROLES, info.roles.to_string()));
    }
    pairs.extend((info.disk_bytes > 0).then(|| (DISK_SIZE, info.disk_bytes.to_string())));
    pairs.push((BEHIND_AT, info.behind_at.map(|revision| revision.0.to_string()).unwrap_or_default()));
    pairs.extend(info.zone.clone().map(|zone| (ZONE, zone)));
    let lacks: Vec<_> = info.lacks.iter().map(|layer| layer.name()).collect();
    pairs.extend((!lacks.is_empty()).then(|| (LACKS, lacks.join(","))));
    pairs.push((STATE, encode_state(info, left)));
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// The value of [`STATE`].
fn encode_state(info: &NodeInfo, left: bool) -> String {
    let digit = |flag| if flag { '1' } else { '0' };
    [info.ready, info.draining, left].map(digit).iter().collect()
}

/// Parses a node's metadata. `alive` is the verdict of the failure detector; a node that has left is not alive.
pub(crate) fn parse_metadata(
    gossip_name: &str,
    generation: u64,
    alive: bool,
    metadata: &impl MetadataSource,
) -> Result<NodeInfo, String> {
    let id = parse_gossip_name(gossip_name)
        .ok_or_else(|| format!("invalid node name {:?}: expected n and the node's id", truncate(gossip_name)))?;
    let text = |key: &'static str| metadata.value(key).ok_or_else(|| format!("{key} is missing"));
    let invalid = |key: &'static str, value: &str| format!("invalid {key} {:?}", truncate(value));
    let address = |key| {
        let value = text(key)?;
        let address = value.parse::<SocketAddr>().ok().filter(|address| is_reachable(*address));
        address.ok_or_else(|| invalid(key, value))
    };
    let number = |key| text(key).and_then(|value| value.parse::<u32>().map_err(|_| invalid(key, value)));
    let (ready, draining, left) = match text(STATE)?.as_bytes() {
        [ready @ (b'0' | b'1'), draining @ (b'0' | b'1'), left @ (b'0' | b'1')] => {
            (*ready == b'1', *draining == b'1', *left == b'1')
        }
        _ => return Err(invalid(STATE, text(STATE)?)),
    };
    let roles = text(ALL_ROLES).or_else(|_| text(ROLES))?;
    let zone = metadata.value(ZONE);
    let texts = [(VERSION, Some(text(VERSION)?)), (ZONE, zone)];
    if let Some((key, Some(value))) = texts.into_iter().find(|(_, text)| text.is_some_and(|text| !is_printable(text))) {
        return Err(invalid(key, value));
    }
    Ok(NodeInfo {
        id,
        name: text(NAME).and_then(|name| name.parse().map_err(|_| invalid(NAME, name)))?,
        addresses: NodeAddresses { gateway: address(GATEWAY)?, api: address(API)?, peer: address(PEER)? },
        roles: roles.parse().map_err(|_| invalid(ROLES, roles))?,
        slots: number(SLOTS)?,
        speed: number(SPEED)?,
        zone: zone.map(str::to_owned),
        generation,
        draining: draining || left,
        ready: ready && !left,
        alive: alive && !left,
        disk_full: metadata.value(DISK) == Some(DISK_FULL),
        disk_low: matches!(metadata.value(DISK), Some(DISK_FULL | DISK_LOW)),
        disk_bytes: metadata.value(DISK_SIZE).and_then(|bytes| bytes.parse().ok()).unwrap_or_default(),
        behind_at: metadata.value(BEHIND_AT).and_then(|revision| revision.parse().ok()).map(Revision),
        version: text(VERSION)?.to_owned(),
        levels: text(LEVELS).and_then(|levels| levels.parse().map_err(|_| invalid(LEVELS, levels)))?,
        // Unknown layers are skipped: a newer node may know more of them than this one.
        lacks: metadata
            .value(LACKS)
            .into_iter()
            .flat_map(|names| names.split(','))
            .filter_map(|name| name.parse().ok())
            .collect(),
    })
}

/// Checks that other nodes would accept a node's zone.
///
/// # Errors
/// What is expected.
pub fn check_zone(zone: &str) -> Result<(), String> {
    if is_printable(zone) {
        return Ok(());
    }
    Err(format!("invalid value {zone:?}: expected 1 to 64 printable ASCII characters"))
}

fn is_reachable(address: SocketAddr) -> bool {
    address.port() != 0 && !address.ip().is_unspecified()
}

fn is_printable(text: &str) -> bool {
    (1..=64).contains(&text.len()) && text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
}

/// Bounds text of other nodes in log lines.
fn truncate(text: &str) -> String {
    text.chars().take(40).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn node_info(id: u64) -> NodeInfo {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        NodeMetadata {
            id: NodeId(id),
            name: format!("node-{id}").parse().unwrap(),
            addresses: NodeAddresses { gateway: address(1), api: address(2), peer: address(3) },
            roles: Roles::default(),
            slots: 4,
            speed: 100,
            zone: Some("rack 1".into()),
            version: "0.1.0".into(),
            levels: ClusterVersionRange::SUPPORTED,
            generation: 1,
            lacks: vec![IsolationLayer::Landlock, IsolationLayer::Cgroups],
        }
        .to_node_info()
    }

    pub(crate) fn metadata(info: &NodeInfo) -> BTreeMap<String, String> {
        encode_metadata(info, false).into_iter().collect()
    }

    #[test]
    fn metadata_reads_back_and_other_builds_are_compatible() {
        for (ready, draining) in [(false, false), (true, false), (true, true)] {
            let info = NodeInfo { ready, draining, ..node_info(7) };
            assert_eq!(parse_metadata("n7", 1, true, &metadata(&info)), Ok(info));
        }
        let info =
            NodeInfo { zone: None, lacks: Vec::new(), disk_full: true, disk_low: true, disk_bytes: 9, ..node_info(7) };
        assert_eq!(parse_metadata("n7", 1, true, &metadata(&info)), Ok(info));
        let info = NodeInfo { behind_at: Some(Revision(4)), ..node_info(7) };
        assert_eq!(parse_metadata("n7", 1, true, &metadata(&info)), Ok(info));
        let info = NodeInfo { roles: Roles::EPHEMERAL, ..node_info(7) };
        assert_eq!(metadata(&info)[ROLES], "gateway,worker");
        assert_eq!(parse_metadata("n7", 1, true, &metadata(&info)), Ok(info));
        let mut newer = metadata(&node_info(7));
        newer.insert(LACKS.into(), "landlock,unknown layer".into());
        assert_eq!(parse_metadata("n7", 1, true, &newer).unwrap().lacks, [IsolationLayer::Landlock]);
    }

    #[test]
    fn a_node_that_has_left_is_dead_even_if_its_heartbeat_is_still_fresh() {
        let mut pairs = metadata(&node_info(7));
        pairs.insert(STATE.into(), encode_state(&node_info(7), true));
        let info = parse_metadata("n7", 1, true, &pairs).unwrap();
        assert_eq!((info.alive, info.ready, info.draining), (false, false, true));
    }

    #[test]
    fn every_value_is_validated() {
        for (key, values) in [
            (NAME, &["", "Node", "a b"][..]),
            (GATEWAY, &["", "host:1", "127.0.0.1:0", "0.0.0.0:1", "127.0.0.1"]),
            (API, &["x"]),
            (PEER, &["[::]:7"]),
            (ROLES, &["", "king"]),
            (SLOTS, &["-1", "4294967296", "x"]),
            (SPEED, &["1.5"]),
            (ZONE, &["", "a\nb", "ü"]),
            (VERSION, &["", "\u{1b}[2J"]),
            (LEVELS, &["", "6", "6-5"]),
            (STATE, &["", "1", "0000", "002"]),
        ] {
            for value in values {
                let mut pairs = metadata(&node_info(7));
                pairs.insert(key.into(), (*value).into());
                let error = parse_metadata("n7", 1, true, &pairs).unwrap_err();
                assert!(error.contains(key), "{key} {value}: {error}");
            }
        }
        for key in [NAME, GATEWAY, API, PEER, ROLES, SLOTS, SPEED, VERSION, STATE] {
            let mut pairs = metadata(&node_info(7));
            pairs.remove(key);
            assert!(parse_metadata("n7", 1, true, &pairs).unwrap_err().contains(key));
        }
        for name in ["", "n", "n0", "n07", "n+7", "7", "m7", "n18446744073709551616"] {
            assert!(parse_metadata(name, 1, true, &metadata(&node_info(7))).is_err(), "{name}");
        }
    }

    proptest! {
        #[test]
        fn no_metadata_causes_a_panic(name: String, any: BTreeMap<String, String>, key in 0_usize..10, value: String) {
            prop_assert!(parse_metadata(&name, 1, true, &any).is_err());
            let mut pairs = metadata(&node_info(7));
            let key = pairs.keys().nth(key).unwrap().clone();
            pairs.insert(key, value);
            let first = parse_metadata("n7", 1, true, &pairs);
            prop_assert_eq!(parse_metadata("n7", 1, true, &pairs), first);
        }
    }
}
