//! Types that all planes share: ids, function specs, node metadata, limits, error codes.
//!
//! Knows: how these are written, parsed and bounded. Does not know: tokio, the network, the disk, protobuf.
mod access;
mod alias_target;
mod annotations;
mod aws_partition;
mod backoff;
mod call_outcome;
mod cluster_version;
mod code;
mod coded_error;
mod database;
mod digest;
mod egress;
mod function;
mod id;
mod isolation;
mod label;
mod log;
mod member_report;
mod membership_target; // the members and voters that a Raft group should have
mod millis;
mod name;
mod node;
mod rate;
mod replica_position;
mod roles;
mod route;
mod secret;
mod secret_words; // how names tell that something is secret
mod size;
mod stable_hash;
mod store;
mod text_file;
mod trigger;
mod workflow;

pub use self::{
    access::{AccessRule, Permission, RuleError},
    alias_target::{AliasTarget, WeightedVersion},
    annotations::{Annotations, LAMBDA_FUNCTION_NAME, LAMBDA_PREFIX, OPENFAAS_IMAGE, annotation_problem},
    aws_partition::aws_partition,
    backoff::Backoff,
    call_outcome::CallOutcome,
    cluster_version::{ClusterVersion, ClusterVersionRange, Feature},
    code::{Code, CodeProperties, Origin},
    coded_error::CodedError,
    database::{DatabaseName, DatabaseSpec},
    digest::{Digest, ParseDigestError},
    egress::EgressRule,
    function::*,
    id::{ClusterId, InvocationId, NodeId, ReleaseNumber, RequestId, Revision, VersionNumber},
    isolation::IsolationLayer,
    label::{Label, LabelError},
    log::{LogLine, LogStream},
    member_report::{AvoidedWorker, MemberReport, ReplicaReport, STALL_WARNING, Stall},
    membership_target::MembershipTarget,
    millis::to_millis,
    name::{ACME_NAMESPACE, DEFAULT_NAMESPACE, FunctionName, FunctionRef, Qualifier, RefError, USAGE_STORE},
    node::{ClusterView, NodeAddresses, NodeInfo},
    rate::{Rate, RateError},
    replica_position::{ReplicaPosition, ReplicaPositions},
    roles::{Roles, StorageRole},
    route::{
        PathSegment, RESERVED_PATHS, ROUTE_METHODS, RouteConflict, RouteFilter, RouteName, RouteProblem, RouteSpec,
        route_host_problem, segments,
    },
    secret::{
        EncryptedValue, KeyId, SECRET_BYTES, SECRETS_PER_FUNCTION, SecretName, SecretValue, variable as secret_variable,
    },
    secret_words::SecretWords,
    size::{deserialize_optional_size, deserialize_size},
    stable_hash::{mix_bits, stable_hash},
    store::{STORES_PER_FUNCTION, StoreName},
    text_file::{decode_text, has_byte_order_mark, trim_token},
    trigger::*,
    workflow::*,
};
