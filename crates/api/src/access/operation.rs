//! The table of permissions. Operations check their row, `/openapi.json` shows it, and tests compare it with each REST
//! endpoint, each gRPC method and `docs/operate/security.md`.

use std::fmt;

use onrush_catalog::Command;
use onrush_types::{
    Label,
    Permission::{self, Admin, Deploy, Invoke, Logs, Read},
};

use self::Requirement::{AnyToken, InCluster, InNamespace, Public};

/// What the caller of an operation needs in a private cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requirement {
    Public,
    AnyToken,
    /// The permission in the namespace of the operation's object.
    InNamespace(Permission),
    /// The permission for `*`.
    InCluster(Permission),
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Public => f.write_str("no token"),
            AnyToken => f.write_str("any token"),
            InNamespace(permission) => write!(f, "`{}`", permission.name()),
            InCluster(permission) => write!(f, "`*:{}`", permission.name()),
        }
    }
}

/// Defines [`Operation`], so that a variant cannot lack its requirement or its row in the manual.
macro_rules! operations {
    ($(#[doc = $description:literal] $name:ident => $requirement:expr,)*) => {
        /// Requests that need the same permission for the same reason, whatever their protocol is.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Operation {
            $(#[doc = $description] $name,)*
        }

        impl Operation {
            /// All operations, with their descriptions.
            #[cfg(test)]
            pub(crate) const ALL: &[(Self, &str)] = &[$((Self::$name, $description),)*];

            pub(crate) const fn requirement(self) -> Requirement {
                match self {
                    $(Self::$name => $requirement,)*
                }
            }
        }
    };
}

operations! {
    /// Check health; read the OpenAPI document, gRPC reflection and the REST list of filters.
    CheckHealth => Public,
    /// Read the cluster's status, its metrics and live numbers, and the gRPC list of filters.
    ReadCluster => AnyToken,
    /// List and describe functions, with their aliases and numbers; list applications.
    ReadFunctions => InNamespace(Read),
    /// List and describe routes; list granted hosts.
    ReadRoutes => InNamespace(Read),
    /// List the names of secrets.
    ListSecrets => InNamespace(Read),
    /// List stores; list and read keys and objects.
    ReadStores => InNamespace(Read),
    /// List databases and read their state.
    ReadDatabases => InNamespace(Read),
    /// List asynchronous calls and dead letters; see whether a queue is paused.
    ListCalls => InNamespace(Read),
    /// List schedules, triggers and granted streams.
    ListTriggers => InNamespace(Read),
    /// List workflows and their runs.
    ListWorkflows => InNamespace(Read),
    /// Call a function, also asynchronously.
    CallFunction => InNamespace(Invoke),
    /// Describe or cancel an asynchronous call or a dead letter by its id; read its request and result.
    AccessCall => InNamespace(Invoke),
    /// Run a schedule now.
    RunSchedule => InNamespace(Invoke),
    /// Start a run of a workflow; describe, cancel, resume or signal it by its id; read the data of its steps.
    AccessRun => InNamespace(Invoke),
    /// Read what functions write.
    ReadLogs => InNamespace(Logs),
    /// Deploy, publish, roll back and remove functions; change their aliases; make and roll back releases.
    ChangeFunction => InNamespace(Deploy),
    /// Run a command in the sandbox of a function, with its secrets.
    RunCommand => InNamespace(Deploy),
    /// Upload code; download the code of functions.
    TransferCode => InNamespace(Deploy),
    /// Remove a route.
    RemoveRoute => InNamespace(Deploy),
    /// Set and remove secrets.
    ChangeSecret => InNamespace(Deploy),
    /// Write and delete keys and objects; sign URLs, also for downloads.
    ChangeStore => InNamespace(Deploy),
    /// Run SQL and apply migrations.
    QueryDatabase => InNamespace(Deploy),
    /// Publish to a channel.
    PublishEvent => InNamespace(Deploy),
    /// Purge cached responses.
    PurgeCache => InNamespace(Deploy),
    /// Pause and resume a queue; redrive and purge dead letters.
    ChangeQueue => InNamespace(Deploy),
    /// Read the keys that sign callbacks.
    ReadCallbackKeys => InNamespace(Deploy),
    /// Set schedules and triggers; pause and resume schedules.
    ChangeTriggers => InNamespace(Deploy),
    /// Set and remove workflows.
    ChangeWorkflow => InNamespace(Deploy),
    /// Count the calls and runs that a restored cluster holds.
    CountHeld => InCluster(Read),
    /// Set a route on any host. On a host that is granted to the namespace, `deploy` there is enough.
    SetRoute => InCluster(Deploy),
    /// Grant a host or a NATS stream to a namespace, and revoke it.
    GrantHost => InCluster(Admin),
    /// Release the calls and runs that a restored cluster holds.
    ReleaseHeld => InCluster(Admin),
    /// Check, drain, cordon and remove nodes.
    ManageNodes => InCluster(Admin),
    /// Set the number of voters; hold and finalize upgrades; rotate keys.
    ChangeCluster => InCluster(Admin),
    /// Create, list and revoke tokens.
    ManageTokens => InCluster(Admin),
    /// Read the audit log.
    ReadAuditLog => InCluster(Admin),
    /// Write a backup.
    BackUp => InCluster(Admin),
}

impl Operation {
    /// The operation that a command of the catalog belongs to, and its namespace.
    pub(super) fn of_command(command: &Command) -> (Self, Option<&Label>) {
        match command {
            Command::Requested(request) => Self::of_command(&request.command),
            Command::PutFunction { name, .. }
            | Command::RemoveFunction { name, .. }
            | Command::Publish { name, .. }
            | Command::RemoveRelease { name, .. }
            | Command::SetAlias { name, .. }
            | Command::RemoveAlias { name, .. }
            | Command::SetCap { name, .. }
            | Command::Annotate { name, .. } => (Self::ChangeFunction, Some(&name.namespace)),
            Command::SetTriggers { name, .. } => (Self::ChangeTriggers, Some(&name.namespace)),
            Command::SetSecret { name, .. } | Command::RemoveSecret { name } => {
                (Self::ChangeSecret, Some(&name.namespace))
            }
            Command::RemoveRoute { name } => (Self::RemoveRoute, Some(&name.namespace)),
            Command::SetRoute { .. } => (Self::SetRoute, None),
            Command::ApplyRelease(plan) if plan.may_use_any_host => (Self::SetRoute, None),
            Command::ApplyRelease(plan) => (Self::ChangeFunction, Some(&plan.namespace)),
            Command::ForgetApp { name } | Command::ClaimNamespace { name, .. } => {
                (Self::ChangeFunction, Some(&name.namespace))
            }
            Command::SetWorkflow { name, .. } => (Self::ChangeWorkflow, Some(&name.namespace)),
            Command::GrantHost { .. } | Command::GrantStream { .. } => (Self::GrantHost, None),
            Command::AllocateNode { .. }
            | Command::UpdateNode { .. }
            | Command::SetCordoned { .. }
            | Command::SetZone { .. }
            | Command::ExpireNode { .. }
            | Command::RemoveNode { .. } => (Self::ManageNodes, None),
            Command::AddToken { .. } | Command::RemoveToken { .. } => (Self::ManageTokens, None),
            Command::FormCluster { .. }
            | Command::SetVoters { .. }
            | Command::SetLevel { .. }
            | Command::FormGroup { .. }
            | Command::ConfirmGroup { .. }
            | Command::EndEra { .. }
            | Command::AnnounceKey { .. }
            | Command::ActivateKey { .. }
            | Command::ReencryptSecret { .. }
            | Command::RetireKey { .. } => (Self::ChangeCluster, None),
        }
    }
}

#[cfg(test)]
mod tests;
