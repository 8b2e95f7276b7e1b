//! The row of each endpoint in the table of permissions.

use super::Endpoint;
use crate::access::{Operation, Requirement};

impl Endpoint {
    pub(crate) const fn operation(self) -> Operation {
        match self {
            Self::Filters | Self::OpenApi | Self::Healthz | Self::Readyz => Operation::CheckHealth,
            Self::Cluster | Self::Stats | Self::Metrics => Operation::ReadCluster,
            Self::ListAll | Self::List | Self::Describe | Self::ListAliases => Operation::ReadFunctions,
            Self::ListAllRoutes | Self::ListRoutes | Self::DescribeRoute => Operation::ReadRoutes,
            Self::ListAllSecrets | Self::ListSecrets => Operation::ListSecrets,
            Self::ListStores | Self::ListKeys | Self::GetKey | Self::ListObjects | Self::GetObject => {
                Operation::ReadStores
            }
            Self::ListCalls | Self::ListDeadLetters | Self::GetBacklog | Self::GetPaused => Operation::ListCalls,
            Self::ListTriggers => Operation::ListTriggers,
            Self::ListWorkflows | Self::ListRuns => Operation::ListWorkflows,
            Self::Invoke | Self::StartCall => Operation::CallFunction,
            Self::DescribeCall | Self::CancelCall | Self::CallResult => Operation::AccessCall,
            Self::RunSchedule => Operation::RunSchedule,
            Self::StartRun | Self::DescribeRun | Self::CancelRun | Self::ResumeRun | Self::SignalRun => {
                Operation::AccessRun
            }
            Self::Logs => Operation::ReadLogs,
            Self::Deploy
            | Self::Remove
            | Self::Publish
            | Self::Unpublish
            | Self::SetAlias
            | Self::RemoveAlias
            | Self::Rollback => Operation::ChangeFunction,
            Self::Upload | Self::Download => Operation::TransferCode,
            Self::RemoveRoute => Operation::RemoveRoute,
            Self::SetSecret | Self::RemoveSecret => Operation::ChangeSecret,
            Self::SetKey
            | Self::AddToKey
            | Self::DeleteKey
            | Self::PutObject
            | Self::DeleteObject
            | Self::SignObject => Operation::ChangeStore,
            Self::RedriveDeadLetters | Self::PurgeDeadLetters | Self::PauseCalls | Self::ResumeCalls => {
                Operation::ChangeQueue
            }
            Self::CallbackKeys => Operation::ReadCallbackKeys,
            Self::SetTriggers | Self::PauseSchedule | Self::ResumeSchedule => Operation::ChangeTriggers,
            Self::SetWorkflow | Self::RemoveWorkflow => Operation::ChangeWorkflow,
            Self::DescribeHeld => Operation::CountHeld,
            Self::SetRoute => Operation::SetRoute,
            Self::ReleaseHeld => Operation::ReleaseHeld,
            Self::Drain | Self::Undrain | Self::Cordon | Self::Uncordon | Self::CheckNode | Self::RemoveNode => {
                Operation::ManageNodes
            }
            Self::SetVoters | Self::Upgrade | Self::RotateKeys => Operation::ChangeCluster,
            Self::Audit => Operation::ReadAuditLog,
        }
    }

    /// Whether the endpoint needs no token.
    pub(crate) const fn is_public(self) -> bool {
        matches!(self.operation().requirement(), Requirement::Public)
    }

    /// The error statuses for requests without a token that allows them.
    pub(crate) const fn access_errors(self) -> &'static [u16] {
        match self.operation().requirement() {
            Requirement::Public => &[],
            Requirement::AnyToken => &[401],
            Requirement::InNamespace(_) | Requirement::InCluster(_) => &[401, 403],
        }
    }
}
