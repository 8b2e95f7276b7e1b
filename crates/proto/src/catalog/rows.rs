//! The catalog as rows with one message each, and as a snapshot with all rows.

use std::sync::Arc;

use onrush_catalog::{
    Catalog, ClusterIdentity, Committed, Eras, Function, GroupRecord, NodeRecord, RetiredNumbers, Route, SecretRecord,
    TokenRecord,
};
use onrush_types::{FunctionName, NodeId, ReleaseNumber, RequestId, Revision, VersionNumber};

use super::{
    app, database, decode_stored, encode_stored,
    fields::{cluster_id, label, level, request_id, roles, voters},
    invalid, owner, secret,
};
use crate::{FormatError, internal};

const SNAPSHOT: &str = "CatalogSnapshot";

/// Encodes a catalog for the disk and for peers.
pub fn encode_catalog(catalog: &Catalog) -> Vec<u8> {
    let mut wire = head_row(catalog);
    wire.nodes = catalog.nodes.values().map(|node| (&**node).into()).collect();
    wire.functions = catalog.functions.values().map(|function| (&**function).into()).collect();
    wire.retired = catalog.retired.iter().map(|(name, retired)| retired_row(name, *retired)).collect();
    let requests = catalog.request_order.iter().filter_map(|id| Some((id, catalog.requests.get(id)?)));
    wire.routes = catalog.routes.values().map(|route| (&**route).into()).collect();
    wire.tokens = catalog.tokens.values().map(|token| (&**token).into()).collect();
    wire.secrets = catalog.secrets.values().map(|secret| (&**secret).into()).collect();
    wire.apps = catalog.apps.values().map(|app| (&**app).into()).collect();
    wire.workflows = catalog.workflows.iter().map(|(name, spec)| app::workflow_row(name, Some(spec))).collect();
    wire.databases = catalog.databases.iter().map(|(name, spec)| database::database_row(name, spec)).collect();
    wire.hosts = catalog.hosts.iter().map(|(host, namespace)| app::host_row(host, Some(namespace))).collect();
    wire.streams = catalog.streams.iter().map(|(stream, namespaces)| owner::stream_row(stream, namespaces)).collect();
    wire.requests = requests.map(|(id, committed)| request_row(*id, committed)).collect();
    encode_stored(catalog.level(), &wire)
}

/// Decodes a catalog from [`encode_catalog`].
///
/// # Errors
/// The bytes are invalid, or have a newer format.
pub fn decode_catalog(bytes: &[u8]) -> Result<Catalog, FormatError> {
    decode_stored::<internal::CatalogSnapshot>(SNAPSHOT, bytes)?.try_into()
}

/// The fields of a catalog that have no rows of their own: single values, and the few Raft groups.
pub fn head_row(catalog: &Catalog) -> internal::CatalogSnapshot {
    let cluster = catalog.cluster.as_ref().map(|cluster| internal::ClusterRow {
        cluster: cluster.id.0.as_bytes().to_vec().into(),
        voters: u32::from(cluster.voters),
        level: cluster.level.map(|level| u32::from(level.0)),
        held: cluster.held,
    });
    internal::CatalogSnapshot {
        revision: catalog.revision.0,
        last_node: catalog.last_node.0,
        cluster,
        nodes: Vec::new(),
        functions: Vec::new(),
        retired: Vec::new(),
        requests: Vec::new(),
        routes: Vec::new(),
        tokens: Vec::new(),
        secrets: Vec::new(),
        apps: Vec::new(),
        workflows: Vec::new(),
        databases: Vec::new(),
        hosts: Vec::new(),
        streams: Vec::new(),
        keys: secret::keys_row(&catalog.keys),
        groups: catalog.groups.iter().map(|(group, record)| group_row(*group, record)).collect(),
        era: catalog.eras.current,
        era_ends_ms: catalog.eras.ends_ms.clone(),
        dismissed: catalog.dismissed.iter().map(|node| node.0).collect(),
    }
}

fn group_row(group: u64, record: &GroupRecord) -> internal::GroupRow {
    internal::GroupRow { group, founder: record.founder.0, formed: record.is_formed }
}

/// The row with the highest version and release numbers of a removed function.
pub fn retired_row(name: &FunctionName, retired: RetiredNumbers) -> internal::RetiredRow {
    internal::RetiredRow { name: Some(name.into()), version: retired.version.0, release: retired.release.0 }
}

/// The row of a request, which is kept to recognize retries.
pub fn request_row(request: RequestId, committed: &Committed) -> internal::RequestRow {
    let request = request.0.as_bytes().to_vec().into();
    internal::RequestRow { request, committed: Some(committed.into()) }
}

impl From<&NodeRecord> for internal::NodeRow {
    fn from(node: &NodeRecord) -> Self {
        Self {
            id: node.id.0,
            name: node.name.to_string(),
            peer: node.peer.clone(),
            roles: node.roles.to_string(),
            cordoned: node.cordoned,
            zone: node.zone.clone(),
        }
    }
}

impl TryFrom<internal::NodeRow> for NodeRecord {
    type Error = FormatError;

    fn try_from(row: internal::NodeRow) -> Result<Self, FormatError> {
        let name = label("NodeRow", &row.name)?;
        let roles = roles("NodeRow", &row.roles)?;
        Ok(Self { id: NodeId(row.id), name, peer: row.peer, roles, cordoned: row.cordoned, zone: row.zone })
    }
}

impl From<&Route> for internal::RouteRow {
    fn from(route: &Route) -> Self {
        Self {
            name: Some((&route.name).into()),
            changed: route.changed.0,
            spec: Some((&route.spec).into()),
            needs_idempotence: route.needs_idempotence,
        }
    }
}

impl TryFrom<internal::RouteRow> for Route {
    type Error = FormatError;

    fn try_from(row: internal::RouteRow) -> Result<Self, FormatError> {
        const WHAT: &str = "RouteRow";
        Ok(Self {
            name: row.name.ok_or_else(|| invalid(WHAT, "name"))?.try_into()?,
            changed: Revision(row.changed),
            spec: row.spec.ok_or_else(|| invalid(WHAT, "spec"))?.try_into()?,
            needs_idempotence: row.needs_idempotence,
        })
    }
}

impl TryFrom<internal::CatalogSnapshot> for Catalog {
    type Error = FormatError;

    fn try_from(mut wire: internal::CatalogSnapshot) -> Result<Self, FormatError> {
        let mut catalog = Self {
            cluster: wire.cluster.take().map(TryInto::try_into).transpose()?,
            revision: Revision(wire.revision),
            last_node: NodeId(wire.last_node),
            dismissed: wire.dismissed.iter().copied().map(NodeId).collect(),
            keys: secret::keys(wire.keys.take()),
            eras: Eras { current: wire.era, ends_ms: std::mem::take(&mut wire.era_ends_ms) },
            ..Self::default()
        };
        fill_catalog(&mut catalog, wire)?;
        Ok(catalog)
    }
}

/// Adds the rows of a snapshot to a catalog. Its requests count as newer than those of the catalog.
///
/// # Errors
/// A row is invalid, or occurs twice.
pub fn fill_catalog(catalog: &mut Catalog, mut rows: internal::CatalogSnapshot) -> Result<(), FormatError> {
    app::fill_catalog(catalog, &mut rows)?;
    let check_unique = |is_new: bool, field| if is_new { Ok(()) } else { Err(invalid(SNAPSHOT, field)) };
    for row in rows.nodes {
        let node: NodeRecord = row.try_into()?;
        check_unique(catalog.nodes.insert(node.id, Arc::new(node)).is_none(), "nodes")?;
    }
    for row in rows.groups {
        let record = GroupRecord { founder: NodeId(row.founder), is_formed: row.formed };
        check_unique(catalog.groups.insert(row.group, record).is_none(), "groups")?;
    }
    for row in rows.functions {
        let function: Function = row.try_into()?;
        check_unique(catalog.functions.insert(function.name.clone(), Arc::new(function)).is_none(), "functions")?;
    }
    for row in rows.retired {
        let name = row.name.ok_or_else(|| invalid("RetiredRow", "name"))?.try_into()?;
        let retired = RetiredNumbers { version: VersionNumber(row.version), release: ReleaseNumber(row.release) };
        check_unique(catalog.retired.insert(name, retired).is_none(), "retired")?;
    }
    for row in rows.routes {
        let route: Route = row.try_into()?;
        check_unique(catalog.routes.insert(route.name.clone(), Arc::new(route)).is_none(), "routes")?;
    }
    for row in rows.tokens {
        let token: TokenRecord = row.try_into()?;
        check_unique(catalog.tokens.insert(token.name.clone(), Arc::new(token)).is_none(), "tokens")?;
    }
    for row in rows.secrets {
        let secret: SecretRecord = row.try_into()?;
        check_unique(catalog.secrets.insert(secret.name.clone(), Arc::new(secret)).is_none(), "secrets")?;
    }
    for row in rows.databases {
        let (name, spec) = database::read_row(row)?;
        check_unique(catalog.databases.insert(name, Arc::new(spec)).is_none(), "databases")?;
    }
    for row in rows.streams {
        let namespaces = row.namespaces.iter().map(|name| label("StreamRow", name)).collect::<Result<_, _>>()?;
        check_unique(catalog.streams.insert(row.stream, namespaces).is_none(), "streams")?;
    }
    for row in rows.requests {
        let request = request_id(&row.request).ok_or_else(|| invalid("RequestRow", "request"))?;
        let committed = row.committed.ok_or_else(|| invalid("RequestRow", "committed"))?.try_into()?;
        check_unique(catalog.requests.insert(request, committed).is_none(), "requests")?;
        catalog.request_order.push_back(request);
    }
    Ok(())
}

impl TryFrom<internal::ClusterRow> for ClusterIdentity {
    type Error = FormatError;

    fn try_from(row: internal::ClusterRow) -> Result<Self, FormatError> {
        let id = cluster_id(&row.cluster).ok_or_else(|| invalid("ClusterRow", "cluster"))?;
        let level = row.level.map(|number| level("ClusterRow", number)).transpose()?;
        Ok(Self { id, voters: voters("ClusterRow", row.voters)?, level, held: row.held })
    }
}
