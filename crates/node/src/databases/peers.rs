//! The pools of other nodes, and this node's pools for them, over gRPC.

use std::{error::Error, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use onrush_invoke::Deadline;
use onrush_proto::{
    FormatError,
    internal::{
        self as wire,
        sql_execute_reply::Outcome,
        sql_pools_client::SqlPoolsClient,
        sql_pools_server::{SqlPools, SqlPoolsServer},
    },
    peers::{PeerChannels, check_identity, never_connected},
};
use onrush_sql::{
    Attempt, Caller, Database, Databases, MAX_BYTES, NoReport, Parameter, PoolPeers, PoolStatus, SqlError, SqlRequest,
    Statement, Transaction,
};
use onrush_types::{ClusterId, Code, DatabaseName, DatabaseSpec, NodeId};
use tonic::{Request, Response, Status};

/// With room for the framing of many small parameters.
const MAX_MESSAGE_BYTES: usize = 2 * MAX_BYTES;

/// The other node's deadline is up to this much earlier, so that its answer arrives in time.
const RETURN_TIME: Duration = Duration::from_millis(250);

pub(crate) struct PoolsService {
    databases: Arc<Databases>,
    cluster: ClusterId,
    me: NodeId,
}

pub(crate) fn pools_service(databases: Arc<Databases>, cluster: ClusterId, me: NodeId) -> SqlPoolsServer<PoolsService> {
    SqlPoolsServer::new(PoolsService { databases, cluster, me }).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

#[async_trait]
impl SqlPools for PoolsService {
    async fn execute(
        &self,
        request: Request<wire::SqlExecuteRequest>,
    ) -> Result<Response<wire::SqlExecuteReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let message = request.into_inner();
        let database = decode_database(message.database.as_ref())?;
        let caller = match message.function.as_str() {
            "" => Caller::Operator,
            name => Caller::Function(name.parse().map_err(|_| invalid("function"))?),
        };
        let deadline = Deadline::after(Duration::from_micros(message.timeout_us));

        let outcome = match self.databases.execute_here(&database, &caller, decode_request(message), deadline).await {
            Attempt::Finished(Ok(results)) => Some(Outcome::Results(results)),
            Attempt::Finished(Err(SqlError { code, message, may_have_committed, fields })) => {
                Some(Outcome::Failure(wire::SqlFailure { code: code.to_string(), message, may_have_committed, fields }))
            }
            Attempt::Declined => None,
        };
        Ok(Response::new(wire::SqlExecuteReply { outcome }))
    }

    async fn report(&self, request: Request<wire::SqlDatabase>) -> Result<Response<wire::SqlPoolStatus>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let PoolStatus { claim, limit, open, busy, waiting, requests, errors, busy_us, last_error } =
            self.databases.report(&decode_database(Some(request.get_ref()))?);
        let status = wire::SqlPoolStatus { claim, limit, open, busy, waiting, requests, errors, busy_us, last_error };
        Ok(Response::new(status))
    }
}

pub(super) struct RemotePools(pub(super) PeerChannels);

#[async_trait]
impl PoolPeers for RemotePools {
    async fn execute(
        &self,
        node: NodeId,
        database: &Database,
        caller: &Caller,
        request: &SqlRequest,
        deadline: Deadline,
    ) -> Attempt {
        let Ok(channel) = self.0.channel(node) else { return Attempt::Declined };
        let mut client = SqlPoolsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let remaining = deadline.remaining();
        let message = encode_request(database, caller, request, remaining - RETURN_TIME.min(remaining / 16));

        match deadline.bound(client.execute(message)).await {
            Ok(Ok(reply)) => decode_reply(reply.into_inner()),
            Ok(Err(status)) if has_no_pools(&status) || never_connected(&status) => Attempt::Declined,
            _ => {
                let node = self.0.name_of(node);
                let message =
                    format!("node {node}, which had the connection, was lost; the request may have been committed");
                Attempt::Finished(Err(SqlError::new(Code::OutcomeUnknown, message)))
            }
        }
    }

    async fn report(&self, node: NodeId, database: &Database) -> Result<PoolStatus, NoReport> {
        let channel = self.0.channel(node).map_err(|_| NoReport::Unreachable)?;
        let wire::SqlPoolStatus { claim, limit, open, busy, waiting, requests, errors, busy_us, last_error } =
            match SqlPoolsClient::new(channel).report(encode_database(database)).await {
                Ok(status) => status.into_inner(),
                Err(status) if status.code() == tonic::Code::Unimplemented => wire::SqlPoolStatus::default(),
                Err(status) if is_connection_refused(&status) => return Err(NoReport::Exited),
                Err(_) => return Err(NoReport::Unreachable),
            };
        Ok(PoolStatus { claim, limit, open, busy, waiting, requests, errors, busy_us, last_error })
    }
}

/// A node that is starting has no such service yet, and another node at the voter's address refuses the request.
fn has_no_pools(status: &Status) -> bool {
    matches!(status.code(), tonic::Code::Unimplemented | tonic::Code::FailedPrecondition)
}

fn is_connection_refused(status: &Status) -> bool {
    let mut causes = std::iter::successors(status.source(), |&error| error.source());
    causes.any(|error| error.downcast_ref().is_some_and(|io: &io::Error| io.kind() == io::ErrorKind::ConnectionRefused))
}

const fn invalid(field: &'static str) -> FormatError {
    FormatError::Field { what: "request", field }
}

pub(crate) fn encode_database(Database { name, spec }: &Database) -> wire::SqlDatabase {
    wire::SqlDatabase {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        secret: spec.secret.to_string(),
        connections: spec.connections,
    }
}

pub(crate) fn decode_database(message: Option<&wire::SqlDatabase>) -> Result<Database, FormatError> {
    let database = message.and_then(|message| {
        let name = DatabaseName::new(message.namespace.parse().ok()?, message.name.parse().ok()?);
        let spec = DatabaseSpec { secret: message.secret.parse().ok()?, connections: message.connections };
        Some(Database { name, spec })
    });
    database.ok_or(invalid("database"))
}

fn encode_request(
    database: &Database,
    caller: &Caller,
    request: &SqlRequest,
    timeout: Duration,
) -> wire::SqlExecuteRequest {
    let SqlRequest { statements, transaction, raw_text } = request.clone();
    let statements = statements.into_iter().map(|Statement { text, parameters, array_mode }| {
        let parameters = parameters.into_iter().map(encode_parameter).collect();
        wire::SqlStatement { text, parameters, array_mode }
    });
    wire::SqlExecuteRequest {
        database: Some(encode_database(database)),
        function: match caller {
            Caller::Operator => String::new(),
            Caller::Function(name) => name.to_string(),
        },
        timeout_us: u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX),
        statements: statements.collect(),
        transaction: transaction.map(|Transaction { begin, script }| wire::SqlTransaction { begin, script }),
        raw_text,
    }
}

fn decode_request(message: wire::SqlExecuteRequest) -> SqlRequest {
    let statements = message.statements.into_iter().map(|wire::SqlStatement { text, parameters, array_mode }| {
        Statement { text, parameters: parameters.into_iter().map(decode_parameter).collect(), array_mode }
    });
    SqlRequest {
        statements: statements.collect(),
        transaction: message.transaction.map(|wire::SqlTransaction { begin, script }| Transaction { begin, script }),
        raw_text: message.raw_text,
    }
}

fn encode_parameter(parameter: Parameter) -> wire::sql_statement::Parameter {
    let (text, is_list) = match parameter {
        Parameter::Null => (None, false),
        Parameter::Text(text) => (Some(text), false),
        Parameter::List(json) => (Some(json), true),
    };
    wire::sql_statement::Parameter { text, is_list }
}

fn decode_parameter(message: wire::sql_statement::Parameter) -> Parameter {
    match message.text {
        None => Parameter::Null,
        Some(json) if message.is_list => Parameter::List(json),
        Some(text) => Parameter::Text(text),
    }
}

fn decode_reply(reply: wire::SqlExecuteReply) -> Attempt {
    match reply.outcome {
        Some(Outcome::Results(results)) => Attempt::Finished(Ok(results)),
        Some(Outcome::Failure(wire::SqlFailure { code, message, may_have_committed, fields })) => {
            let code = Code::from_name(&code).unwrap_or(Code::Internal);
            Attempt::Finished(Err(SqlError { code, message, may_have_committed, fields }))
        }
        None => Attempt::Declined,
    }
}
