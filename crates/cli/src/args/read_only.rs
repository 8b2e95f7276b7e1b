//! Which commands change a cluster.

use super::{
    AliasCommand, AppCommand, Cli, CliCommand, ClusterCommand, DbCommand, DlqCommand, HostCommand, KvCommand,
    NodeCommand, ObjectCommand, QueueCommand, RouteCommand, ScheduleCommand, SecretCommand, StreamCommand,
    TokenCommand, WorkflowCommand,
};

impl Cli {
    /// Whether the command changes its cluster. A new command does, unless it is listed here.
    pub(crate) fn changes_cluster(&self) -> bool {
        let is_read_only = matches!(
            self.command,
            CliCommand::Alias(AliasCommand::List(_))
                | CliCommand::App(AppCommand::List(_) | AppCommand::Describe(_))
                | CliCommand::Audit(_)
                | CliCommand::Backup(_)
                | CliCommand::Cluster(ClusterCommand::Status(_))
                | CliCommand::Dashboard(_)
                | CliCommand::Db(DbCommand::Status(_))
                | CliCommand::Describe(_)
                | CliCommand::Dlq(DlqCommand::List(_) | DlqCommand::Show(_))
                | CliCommand::Doctor(_)
                | CliCommand::Filter(_)
                | CliCommand::Host(HostCommand::List(_))
                | CliCommand::Invoke(_)
                | CliCommand::Kv(KvCommand::Get(_) | KvCommand::List(_) | KvCommand::Stores(_))
                | CliCommand::List(_)
                | CliCommand::Logs(_)
                | CliCommand::Node(NodeCommand::List(_))
                | CliCommand::Object(ObjectCommand::Get(_) | ObjectCommand::List(_) | ObjectCommand::Sign(_))
                | CliCommand::Queue(
                    QueueCommand::List(_) | QueueCommand::Keys(_) | QueueCommand::Status(_) | QueueCommand::Backlog(_)
                )
                | CliCommand::Result(_)
                | CliCommand::Route(RouteCommand::List(_))
                | CliCommand::Schedule(ScheduleCommand::List(_))
                | CliCommand::Secret(SecretCommand::List(_))
                | CliCommand::Stream(StreamCommand::List(_))
                | CliCommand::Token(TokenCommand::List(_))
                | CliCommand::Top(_)
                | CliCommand::Trigger(_)
                | CliCommand::Usage(_)
                | CliCommand::Workflow(
                    WorkflowCommand::List(_)
                        | WorkflowCommand::Status(_)
                        | WorkflowCommand::Input(_)
                        | WorkflowCommand::Output(_)
                )
        );
        self.is_client() && !is_read_only
    }
}
