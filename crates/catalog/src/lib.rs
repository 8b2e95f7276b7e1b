//! The catalog: the state that the cluster replicates by Raft (nodes, functions with their versions, routes, tokens,
//! encrypted secrets), and the pure rules that change it.
//!
//! Knows: every command, its effect on the catalog and when it is refused.
//! Does not know: consensus, encodings, the clock.
mod app;
mod apply;
mod artifact;
mod command;
mod control;
mod current;
mod eras;
#[cfg(feature = "test-util")]
pub mod fake;
mod function;
mod health;
mod placement;
mod request;
mod secret;
mod state;
mod store;
mod token;
mod upgrade;

pub use self::{
    app::{
        APP_RELEASES_KEPT, APPS_PER_NAMESPACE, App, AppName, AppRelease, ReleaseBindings, ReleaseContent,
        ReleaseOrigin, ReleasePlan, ReleaseRoute, Resource, ResourceKind, WORKFLOWS_PER_NAMESPACE,
    },
    artifact::{
        ArtifactError, ArtifactPeers, ArtifactStore, ByteStream, Inventory, InventoryRequest, MAX_RANGE_BYTES,
        open_further_artifacts,
    },
    command::{Command, Committed, ExpectedAnnotations, Outcome, Proposal},
    control::{
        AuditQuery, AuditStream, ClusterStatus, KeyRotation, LogLineStream, LogQuery, NodeControl, NodeNotReady,
        NodeStatus, Readiness, VersionName,
    },
    current::CurrentCatalog,
    eras::{ERAS_KEPT, Eras},
    function::{Alias, Function, FunctionVersion, Release, Trigger},
    health::{ClusterHealth, GroupHealth, HealthAge, NodeHealth},
    placement::{
        MIN_REPLICAS, cap_holders, catalog_membership, owner_of, replica_nodes, serves, serving, share_of_cap,
        storage_nodes,
    },
    request::{ClientRequest, Receipt, SeenFunction},
    secret::{ActiveKeys, SECRETS_IN_ALL, SECRETS_PER_NAMESPACE, SecretRecord, in_namespace},
    state::{
        ALIASES_PER_FUNCTION, Catalog, ClusterIdentity, DATABASES_PER_NAMESPACE, GroupRecord, HIGHEST_GROUP,
        HOSTS_IN_ALL, NodeRecord, RELEASES_KEPT, REQUESTS_REMEMBERED, ROUTES_IN_ALL, ROUTES_PER_NAMESPACE,
        RetiredNumbers, Route, STREAM_GRANTS_IN_ALL, TRIGGERS_PER_NAMESPACE, VERSIONS_KEPT,
    },
    store::{CatalogStore, CommitError},
    token::{Grant, TOKENS_KEPT, TokenRecord},
};
