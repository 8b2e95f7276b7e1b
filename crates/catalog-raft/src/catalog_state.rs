//! The catalog as the state machine of a Raft group, and as rows on disk: one for each node, function, removed name,
//! route, host, stream, workflow, database, application, token, secret and remembered request, and one for all single
//! values and the few Raft groups. A batch of commands writes only the rows that it has changed.

use std::{mem, ops::Range, sync::Arc};

use bytes::Bytes;
use imbl::{OrdMap, ordmap::DiffItem};
use onrush_catalog::{AppName, Catalog, Committed, Proposal};
use onrush_proto::{
    catalog::{
        database_row, decode_catalog, decode_stored, encode_catalog, encode_stored, fill_catalog, head_row, host_row,
        request_row, retired_row, stream_row, workflow_row,
    },
    internal,
};
use onrush_raft::{FormatError, ReadError, RowBatch, RowFormat, StateMachine, StateRows, storage::StorageFault};
use onrush_types::{ClusterVersion, DatabaseName, FunctionName, Label, NodeId, RouteName, SecretName, WorkflowName};
use prost::Message;

const HEAD: u8 = b'h';
const NODE: u8 = b'n';
const FUNCTION: u8 = b'f';
const RETIRED: u8 = b'r';
const REQUEST: u8 = b'q';
const ROUTE: u8 = b't';
const TOKEN: u8 = b'k';
const SECRET: u8 = b's';
const APP: u8 = b'a';
const WORKFLOW: u8 = b'w';
const HOST: u8 = b'o';
const DATABASE: u8 = b'd';
const STREAM: u8 = b'm';

/// The replicated catalog. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CatalogState {
    catalog: Arc<Catalog>,
    /// The numbers of the remembered requests' rows, in the order of [`Catalog::request_order`].
    requests: Range<u64>,
}

impl CatalogState {
    /// A catalog whose rows are written anew.
    pub(crate) fn new(catalog: Catalog) -> Self {
        let requests = 0..to_u64(catalog.request_order.len());
        Self { catalog: Arc::new(catalog), requests }
    }

    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Requests are appended at the end and dropped at the front, so the row numbers show which ones are new.
    fn write_requests(&self, previous: &Self, rows: &mut RowBatch) {
        let version = self.catalog.level();
        for number in previous.requests.start..self.requests.start.min(previous.requests.end) {
            rows.delete(request_key(number));
        }
        // Access by index: iterating from the start would cost a step for each remembered request, with every batch.
        for number in previous.requests.end.max(self.requests.start)..self.requests.end {
            let index = usize::try_from(number - self.requests.start).ok();
            let id = index.and_then(|index| self.catalog.request_order.get(index));
            let Some((id, committed)) = id.and_then(|id| Some((id, self.catalog.requests.get(id)?))) else { continue };
            rows.put(request_key(number), encode_stored(version, &request_row(*id, committed)));
        }
    }

    fn load(rows: &StateRows<'_>) -> Result<Self, StorageFault> {
        let mut snapshot = internal::CatalogSnapshot::default();
        let mut requests: Option<Range<u64>> = None;
        rows.scan(|key, row| {
            match key.first().copied() {
                Some(HEAD) => {
                    let head: internal::CatalogSnapshot = decode_row("CatalogSnapshot", row)?;
                    snapshot.revision = head.revision;
                    snapshot.last_node = head.last_node;
                    snapshot.cluster = head.cluster;
                    snapshot.keys = head.keys;
                    snapshot.groups = head.groups;
                    snapshot.era = head.era;
                    snapshot.era_ends_ms = head.era_ends_ms;
                    snapshot.dismissed = head.dismissed;
                }
                Some(NODE) => snapshot.nodes.push(decode_row("NodeRow", row)?),
                Some(FUNCTION) => snapshot.functions.push(decode_row("FunctionRow", row)?),
                Some(RETIRED) => snapshot.retired.push(decode_row("RetiredRow", row)?),
                Some(ROUTE) => snapshot.routes.push(decode_row("RouteRow", row)?),
                Some(TOKEN) => snapshot.tokens.push(decode_row("TokenRow", row)?),
                Some(SECRET) => snapshot.secrets.push(decode_row("SecretRow", row)?),
                Some(APP) => snapshot.apps.push(decode_row("AppRow", row)?),
                Some(WORKFLOW) => snapshot.workflows.push(decode_row("WorkflowRow", row)?),
                Some(DATABASE) => snapshot.databases.push(decode_row("DatabaseRow", row)?),
                Some(HOST) => snapshot.hosts.push(decode_row("HostRow", row)?),
                Some(STREAM) => snapshot.streams.push(decode_row("StreamRow", row)?),
                Some(REQUEST) => {
                    let number = read_request_number(key)?;
                    let first = match &requests {
                        Some(range) if range.end != number => return Err(missing_request(range.end, number)),
                        Some(range) => range.start,
                        None => number,
                    };
                    requests = Some(first..number + 1);
                    snapshot.requests.push(decode_row("RequestRow", row)?);
                }
                Some(_) | None => return Err(unknown_key(key)),
            }
            Ok(())
        })?;
        let mut catalog: Catalog = take_head(&mut snapshot).try_into()?;
        fill_catalog(&mut catalog, snapshot)?;
        Ok(Self { catalog: Arc::new(catalog), requests: requests.unwrap_or_default() })
    }

    fn write_changes(&self, previous: &Self, rows: &mut RowBatch) {
        let old = &previous.catalog;
        let new = &self.catalog;
        // Not the build's version, so that the previous release can read the rows until the version is raised.
        let version = new.level();
        if head_row(old) != head_row(new) {
            rows.put(vec![HEAD], encode_stored(version, &head_row(new)));
        }
        write_map(rows, &old.nodes, &new.nodes, node_key, |_, node| {
            encode_stored(version, &internal::NodeRow::from(&**node))
        });
        write_map(rows, &old.functions, &new.functions, function_key, |_, function| {
            encode_stored(version, &internal::FunctionRow::from(&**function))
        });
        write_map(rows, &old.retired, &new.retired, retired_key, |name, retired| {
            encode_stored(version, &retired_row(name, *retired))
        });
        write_map(rows, &old.routes, &new.routes, route_key, |_, route| {
            encode_stored(version, &internal::RouteRow::from(&**route))
        });
        write_map(rows, &old.tokens, &new.tokens, token_key, |_, token| {
            encode_stored(version, &internal::TokenRow::from(&**token))
        });
        write_map(rows, &old.secrets, &new.secrets, secret_key, |_, secret| {
            encode_stored(version, &internal::SecretRow::from(&**secret))
        });
        write_map(rows, &old.apps, &new.apps, app_key, |_, app| {
            encode_stored(version, &internal::AppRow::from(&**app))
        });
        write_map(rows, &old.workflows, &new.workflows, workflow_key, |name, spec| {
            encode_stored(version, &workflow_row(name, Some(spec)))
        });
        let database_key = |name: &DatabaseName| namespaced_key(DATABASE, &name.namespace, &name.name);
        write_map(rows, &old.databases, &new.databases, database_key, |name, spec| {
            encode_stored(version, &database_row(name, spec))
        });
        let host_key = |host: &String| [&[HOST], host.as_bytes()].concat();
        write_map(rows, &old.hosts, &new.hosts, host_key, |host, namespace| {
            encode_stored(version, &host_row(host, Some(namespace)))
        });
        let stream_key = |stream: &String| [&[STREAM], stream.as_bytes()].concat();
        write_map(rows, &old.streams, &new.streams, stream_key, |stream, namespaces| {
            encode_stored(version, &stream_row(stream, namespaces))
        });
        self.write_requests(previous, rows);
    }
}

impl StateMachine for CatalogState {
    type Command = Proposal;
    type Outcome = Committed;
    type View = Catalog;

    const NAME: &'static str = "catalog";
    const NEWEST_VERSION: ClusterVersion = ClusterVersion::NEWEST;
    const ROWS: Option<RowFormat<Self>> = Some(RowFormat { load: Self::load, write_changes: Self::write_changes });

    fn apply(&mut self, proposal: &Proposal) -> Result<Committed, ReadError> {
        let catalog = Arc::make_mut(&mut self.catalog);
        let remembered = catalog.request_order.len();
        let added = usize::from(!catalog.requests.contains_key(&proposal.request));
        let committed = catalog.apply(proposal);
        let dropped = (remembered + added).saturating_sub(catalog.request_order.len());
        self.requests.end += to_u64(added);
        self.requests.start += to_u64(dropped);
        Ok(committed)
    }

    fn view(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    fn version(catalog: &Catalog) -> ClusterVersion {
        catalog.level()
    }

    fn encode_snapshot(&self) -> Vec<u8> {
        encode_catalog(&self.catalog)
    }

    fn decode_snapshot(bytes: &[u8]) -> Result<Self, FormatError> {
        decode_catalog(bytes).map(Self::new)
    }

    fn required_version(proposal: &Proposal) -> ClusterVersion {
        proposal.command.required_version()
    }

    fn encode_command(proposal: &Proposal) -> Vec<u8> {
        internal::Proposal::from(proposal).encode_to_vec()
    }

    fn decode_command(bytes: Bytes) -> Result<Proposal, FormatError> {
        decode::<internal::Proposal>("Proposal", bytes)?.try_into()
    }

    fn encoded_len(proposal: &Proposal) -> usize {
        internal::Proposal::from(proposal).encoded_len()
    }

    fn encode_outcome(committed: &Committed) -> Vec<u8> {
        internal::Committed::from(committed).encode_to_vec()
    }

    fn decode_outcome(bytes: Bytes) -> Result<Committed, FormatError> {
        decode::<internal::Committed>("Committed", bytes)?.try_into()
    }
}

/// Writes the entries of a map that differ from the previous ones.
fn write_map<K: Ord, V: PartialEq>(
    rows: &mut RowBatch,
    old: &OrdMap<K, V>,
    new: &OrdMap<K, V>,
    key: impl Fn(&K) -> Vec<u8>,
    encode: impl Fn(&K, &V) -> Vec<u8>,
) {
    for difference in old.diff(new) {
        match difference {
            DiffItem::Add(name, value) | DiffItem::Update { new: (name, value), .. } => {
                rows.put(key(name), encode(name, value));
            }
            DiffItem::Remove(name, _) => rows.delete(key(name)),
        }
    }
}

/// What [`head_row`] contains of a snapshot.
fn take_head(snapshot: &mut internal::CatalogSnapshot) -> internal::CatalogSnapshot {
    internal::CatalogSnapshot {
        revision: snapshot.revision,
        last_node: snapshot.last_node,
        cluster: snapshot.cluster.take(),
        keys: snapshot.keys.take(),
        groups: mem::take(&mut snapshot.groups),
        era: snapshot.era,
        era_ends_ms: mem::take(&mut snapshot.era_ends_ms),
        dismissed: mem::take(&mut snapshot.dismissed),
        ..Default::default()
    }
}

fn decode<M: Message + Default>(what: &'static str, bytes: Bytes) -> Result<M, FormatError> {
    M::decode(bytes).map_err(|error| FormatError::Malformed { what, why: error.to_string() })
}

fn decode_row<M: Message + Default>(what: &'static str, row: &[u8]) -> Result<M, StorageFault> {
    Ok(decode_stored(what, row)?)
}

fn unknown_key(key: &[u8]) -> StorageFault {
    StorageFault::damaged(format!("the catalog has a row with the key {key:02x?}"))
}

fn missing_request(expected: u64, found: u64) -> StorageFault {
    StorageFault::damaged(format!("the catalog's remembered requests continue with {found}, not with {expected}"))
}

fn to_u64(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

fn node_key(id: &NodeId) -> Vec<u8> {
    [&[NODE], &id.0.to_be_bytes()[..]].concat()
}

fn request_key(number: u64) -> Vec<u8> {
    [&[REQUEST], &number.to_be_bytes()[..]].concat()
}

fn read_request_number(key: &[u8]) -> Result<u64, StorageFault> {
    let number = key.get(1..).and_then(|rest| Some(u64::from_be_bytes(rest.try_into().ok()?)));
    number.ok_or_else(|| unknown_key(key))
}

fn token_key(name: &Label) -> Vec<u8> {
    [&[TOKEN], name.as_str().as_bytes()].concat()
}

fn function_key(name: &FunctionName) -> Vec<u8> {
    namespaced_key(FUNCTION, &name.namespace, &name.name)
}

fn retired_key(name: &FunctionName) -> Vec<u8> {
    namespaced_key(RETIRED, &name.namespace, &name.name)
}

fn route_key(name: &RouteName) -> Vec<u8> {
    namespaced_key(ROUTE, &name.namespace, &name.name)
}

fn secret_key(name: &SecretName) -> Vec<u8> {
    namespaced_key(SECRET, &name.namespace, &name.name)
}

fn app_key(name: &AppName) -> Vec<u8> {
    namespaced_key(APP, &name.namespace, &name.name)
}

fn workflow_key(name: &WorkflowName) -> Vec<u8> {
    namespaced_key(WORKFLOW, &name.namespace, &name.name)
}

/// Labels do not contain NUL, so each name has a key of its own.
fn namespaced_key(kind: u8, namespace: &Label, name: &Label) -> Vec<u8> {
    [&[kind], namespace.as_str().as_bytes(), &[0], name.as_str().as_bytes()].concat()
}

#[cfg(test)]
mod tests;
