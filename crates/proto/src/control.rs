//! Operations on a single node, for its peers: drain, wait for a revision or version, read logs, share keys, renew a
//! certificate.

use std::{pin::Pin, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use onrush_catalog::{AuditQuery, AuditStream, LogLineStream, LogQuery, Readiness, VersionName};
use onrush_stats::{FunctionSamples, NodeReport, RouteQuery, RouteReport, UsageBatch, UsageHistory};
use onrush_types::{
    ClusterId, CodedError, FunctionName, InvocationId, LogLine, LogStream, MemberReport, NodeId, Revision,
    VersionNumber, to_millis,
};
use tonic::{Request, Response, Status};

use crate::{
    FormatError, code_status,
    internal::{self as wire, node_control_client::NodeControlClient, node_control_server},
    node_report::{decode_member_report, decode_report, encode_member_report, encode_report},
    peers::{AuthenticatedPeer, PeerChannels, check_identity},
    status_code,
};

/// How much longer than the remote node the caller waits, for the response to arrive.
const RESPONSE_GRACE: Duration = Duration::from_secs(1);

/// A day of 10,000 busy functions, on a node that cannot store it.
const MAX_USAGE_BYTES: usize = 128 << 20;

/// A new certificate for a member whose old one expires, or that may vote from now on.
#[derive(Clone)]
pub struct IssuedCertificate {
    /// The certificate in DER.
    pub certificate: Vec<u8>,
    /// The private key of the certificate authority in PEM, for members that may vote.
    pub authority_key: Option<String>,
}

/// The node that serves these operations.
#[async_trait]
pub trait LocalNode: Send + Sync {
    /// Starts to drain, or accepts calls again.
    async fn set_draining(&self, draining: bool);

    /// Waits until the catalog has this revision, at most for `timeout`. Returns the catalog's revision.
    async fn await_revision(&self, revision: Revision, timeout: Duration) -> Revision;

    /// Waits until this node can run the version, at most for `timeout`.
    ///
    /// # Errors
    /// The reason why it cannot.
    async fn await_ready(&self, version: &VersionName, readiness: Readiness, timeout: Duration) -> Result<(), String>;

    /// A function's log on this node.
    fn logs(&self, query: &LogQuery) -> LogLineStream;

    /// This node's audit log.
    fn audit(&self, query: AuditQuery) -> AuditStream;

    /// Adds a record of an ephemeral node to this node's audit log.
    ///
    /// # Errors
    /// The record is not on this node's disk.
    async fn append_audit(&self, record: String) -> Result<(), CodedError>;

    /// This node's recent calls.
    fn report(&self) -> NodeReport;

    /// This node's usage that may not be stored yet.
    fn report_usage(&self) -> Vec<UsageBatch> {
        Vec::new()
    }

    /// The requests on this node's routes.
    fn report_routes(&self, _query: &RouteQuery) -> RouteReport {
        RouteReport::default()
    }

    /// The slowest and the failed calls of a function on this node.
    fn report_samples(&self, _function: &FunctionName) -> FunctionSamples {
        FunctionSamples::default()
    }

    /// This node's replicas, running calls and clock.
    fn inspect(&self) -> MemberReport;

    /// The keys that all nodes share; empty with `--insecure`.
    fn keys(&self) -> Vec<[u8; 32]>;

    /// Issues a certificate for a member with this public key.
    ///
    /// # Errors
    /// This node has no authority key, or the catalog has no such member.
    fn certify(&self, member: NodeId, public_key: &[u8]) -> Result<IssuedCertificate, CodedError>;
}

/// Serves [`LocalNode`] to peers.
pub struct ControlService {
    node: Arc<dyn LocalNode>,
    cluster: ClusterId,
    me: NodeId,
}

impl ControlService {
    /// The gRPC service.
    pub fn server(
        node: Arc<dyn LocalNode>,
        cluster: ClusterId,
        me: NodeId,
    ) -> node_control_server::NodeControlServer<Self> {
        node_control_server::NodeControlServer::new(Self { node, cluster, me })
    }
}

#[async_trait]
impl node_control_server::NodeControl for ControlService {
    type LogsStream = Pin<Box<dyn Stream<Item = Result<wire::LogLine, Status>> + Send>>;

    async fn set_draining(
        &self,
        request: Request<wire::SetDrainingRequest>,
    ) -> Result<Response<wire::Nothing>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        self.node.set_draining(request.into_inner().draining).await;
        Ok(Response::new(wire::Nothing {}))
    }

    async fn await_revision(
        &self,
        request: Request<wire::AwaitRevisionRequest>,
    ) -> Result<Response<wire::AwaitRevisionReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let wire::AwaitRevisionRequest { revision, timeout_ms } = request.into_inner();
        let revision = self.node.await_revision(Revision(revision), Duration::from_millis(timeout_ms)).await;
        Ok(Response::new(wire::AwaitRevisionReply { revision: revision.0 }))
    }

    async fn await_ready(
        &self,
        request: Request<wire::AwaitReadyRequest>,
    ) -> Result<Response<wire::AwaitReadyReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let wire::AwaitReadyRequest { function, version, revision, timeout_ms, keeps_process } = request.into_inner();
        let function = decode_name(function)?;
        let version = VersionName { function, number: VersionNumber(version), revision: Revision(revision) };
        let readiness = if keeps_process { Readiness::Started } else { Readiness::Startable };
        let ready = self.node.await_ready(&version, readiness, Duration::from_millis(timeout_ms)).await;
        Ok(Response::new(wire::AwaitReadyReply { not_ready: ready.err() }))
    }

    async fn logs(&self, request: Request<wire::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let wire::LogsRequest { function, tail, follow, invocation, since_ms, until_ms, grep } = request.into_inner();
        let query = LogQuery {
            function: decode_name(function)?,
            tail,
            follow,
            invocation: uuid::Uuid::from_slice(&invocation).ok().map(InvocationId),
            since_ms,
            until_ms,
            grep,
        };
        let lines = self.node.logs(&query).map(|line| match line {
            Ok(line) => Ok(encode_line(line)),
            Err(error) => Err(code_status(error.code, error.why)),
        });
        Ok(Response::new(Box::pin(lines)))
    }

    type AuditStream = Pin<Box<dyn Stream<Item = Result<wire::AuditLine, Status>> + Send>>;

    async fn audit(&self, request: Request<wire::AuditRequest>) -> Result<Response<Self::AuditStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let wire::AuditRequest { tail, since_ms, follow } = request.into_inner();
        let lines = self.node.audit(AuditQuery { tail, since_ms, follow }).map(|line| match line {
            Ok(text) => Ok(wire::AuditLine { text }),
            Err(error) => Err(code_status(error.code, error.why)),
        });
        Ok(Response::new(Box::pin(lines)))
    }

    async fn append_audit(&self, request: Request<wire::AuditLine>) -> Result<Response<wire::Nothing>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let appended = self.node.append_audit(request.into_inner().text).await;
        appended.map_err(|error| code_status(error.code, error.why))?;
        Ok(Response::new(wire::Nothing {}))
    }

    async fn report(&self, request: Request<wire::ReportRequest>) -> Result<Response<wire::NodeReport>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        Ok(Response::new(encode_report(self.node.report())))
    }

    async fn report_day(&self, request: Request<wire::ReportRequest>) -> Result<Response<wire::DayReport>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let batches = self.node.report_usage();
        let mut day = UsageHistory::default();
        batches.iter().for_each(|batch| day.add(&batch.history));
        Ok(Response::new(wire::DayReport {
            json: day.encode_day().into(),
            batches: UsageBatch::encode_all(&batches).into(),
        }))
    }

    async fn report_routes(&self, request: Request<wire::RouteQuery>) -> Result<Response<wire::RouteReport>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let query = RouteQuery::decode(&request.into_inner().json);
        let query = query.ok_or_else(|| Status::invalid_argument("invalid query of routes"))?;
        Ok(Response::new(wire::RouteReport { json: self.node.report_routes(&query).encode().into() }))
    }

    async fn report_samples(
        &self,
        request: Request<wire::FunctionName>,
    ) -> Result<Response<wire::SampleReport>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let function = decode_name(Some(request.into_inner()))?;
        Ok(Response::new(wire::SampleReport { json: self.node.report_samples(&function).encode().into() }))
    }

    async fn inspect(&self, request: Request<wire::ReportRequest>) -> Result<Response<wire::MemberReport>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        Ok(Response::new(encode_member_report(self.node.inspect())))
    }

    async fn keys(&self, request: Request<wire::KeysRequest>) -> Result<Response<wire::KeysReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let keys = self.node.keys().iter().map(|key| Bytes::copy_from_slice(key)).collect();
        Ok(Response::new(wire::KeysReply { keys }))
    }

    async fn certify(&self, request: Request<wire::CertifyRequest>) -> Result<Response<wire::CertifyReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let sender = request.extensions().get::<AuthenticatedPeer>().copied();
        let AuthenticatedPeer(member) =
            sender.ok_or_else(|| Status::unauthenticated("only members with a certificate can renew it"))?;
        let issued = self.node.certify(member, &request.into_inner().public_key);
        let IssuedCertificate { certificate, authority_key } =
            issued.map_err(|error| code_status(error.code, error.why))?;
        let authority_key = authority_key.unwrap_or_default();
        Ok(Response::new(wire::CertifyReply { certificate: certificate.into(), authority_key }))
    }
}

/// Calls [`ControlService`] on other nodes.
#[derive(Clone)]
pub struct ControlClient {
    peers: PeerChannels,
}

impl ControlClient {
    /// A client that uses these channels.
    pub const fn new(peers: PeerChannels) -> Self {
        Self { peers }
    }

    /// See [`PeerChannels::name_of`].
    pub fn name_of(&self, node: NodeId) -> String {
        self.peers.name_of(node)
    }

    fn convert_error(&self, node: NodeId, status: &Status) -> CodedError {
        control_error(&self.name_of(node), status)
    }

    fn client(&self, node: NodeId) -> Result<NodeControlClient<crate::peers::PeerChannel>, CodedError> {
        self.peers.channel(node).map(NodeControlClient::new).map_err(|status| self.convert_error(node, &status))
    }

    /// See [`LocalNode::set_draining`].
    ///
    /// # Errors
    /// The node cannot be reached.
    pub async fn set_draining(&self, node: NodeId, draining: bool) -> Result<(), CodedError> {
        let mut request = Request::new(wire::SetDrainingRequest { draining });
        request.set_timeout(Duration::from_secs(5));
        let answer = self.client(node)?.set_draining(request).await;
        answer.map(drop).map_err(|status| self.convert_error(node, &status))
    }

    /// See [`LocalNode::await_revision`].
    ///
    /// # Errors
    /// The node cannot be reached.
    pub async fn await_revision(
        &self,
        node: NodeId,
        revision: Revision,
        timeout: Duration,
    ) -> Result<Revision, CodedError> {
        let timeout_ms = to_millis(timeout);
        let mut request = Request::new(wire::AwaitRevisionRequest { revision: revision.0, timeout_ms });
        request.set_timeout(timeout + RESPONSE_GRACE);
        let answer = self.client(node)?.await_revision(request).await;
        answer.map(|reply| Revision(reply.into_inner().revision)).map_err(|status| self.convert_error(node, &status))
    }

    /// See [`LocalNode::await_ready`].
    ///
    /// # Errors
    /// The reason why the node cannot run the version, or that it cannot be reached.
    pub async fn await_ready(
        &self,
        node: NodeId,
        version: &VersionName,
        readiness: Readiness,
        timeout: Duration,
    ) -> Result<(), String> {
        let mut request = Request::new(wire::AwaitReadyRequest {
            function: Some(encode_name(&version.function)),
            version: version.number.0,
            revision: version.revision.0,
            timeout_ms: to_millis(timeout),
            keeps_process: readiness == Readiness::Started,
        });
        request.set_timeout(timeout + RESPONSE_GRACE);
        match self.client(node).map_err(|error| error.why)?.await_ready(request).await {
            Ok(reply) => reply.into_inner().not_ready.map_or(Ok(()), Err),
            Err(status) => Err(status.message().to_owned()),
        }
    }

    /// See [`LocalNode::append_audit`].
    ///
    /// # Errors
    /// The node cannot write the record, or cannot be reached.
    pub async fn append_audit(&self, node: NodeId, text: String, timeout: Duration) -> Result<(), CodedError> {
        let mut request = Request::new(wire::AuditLine { text });
        request.set_timeout(timeout);
        self.client(node)?.append_audit(request).await.map(drop).map_err(|status| self.convert_error(node, &status))
    }

    /// See [`LocalNode::report`].
    ///
    /// # Errors
    /// The node does not answer in time.
    pub async fn report(&self, node: NodeId, timeout: Duration) -> Result<NodeReport, CodedError> {
        let mut request = Request::new(wire::ReportRequest {});
        request.set_timeout(timeout);
        let answer = self.client(node)?.report(request).await;
        answer.map(|reply| decode_report(reply.into_inner())).map_err(|status| self.convert_error(node, &status))
    }

    /// See [`LocalNode::report_usage`]. None if the node does not answer.
    pub async fn report_usage(&self, node: NodeId) -> Option<Vec<UsageBatch>> {
        let mut client = self.client(node).ok()?.max_decoding_message_size(MAX_USAGE_BYTES);
        let wire::DayReport { json, batches } = client.report_day(wire::ReportRequest {}).await.ok()?.into_inner();
        let of_day = || Some(vec![UsageBatch { history: UsageHistory::decode_day(&json)?, ..UsageBatch::default() }]);
        UsageBatch::decode_all(&batches).or_else(of_day)
    }

    /// See [`LocalNode::report_routes`]. None if the node does not answer.
    pub async fn report_routes(&self, node: NodeId, query: &RouteQuery) -> Option<RouteReport> {
        let request = wire::RouteQuery { json: query.encode().into() };
        RouteReport::decode(&self.client(node).ok()?.report_routes(request).await.ok()?.into_inner().json)
    }

    /// See [`LocalNode::report_samples`]. None if the node does not answer.
    pub async fn report_samples(&self, node: NodeId, function: &FunctionName) -> Option<FunctionSamples> {
        let reply = self.client(node).ok()?.report_samples(encode_name(function)).await.ok()?;
        FunctionSamples::decode(&reply.into_inner().json)
    }

    /// See [`LocalNode::inspect`].
    ///
    /// # Errors
    /// The node does not answer in time, or is still starting.
    pub async fn inspect(&self, node: NodeId, timeout: Duration) -> Result<MemberReport, CodedError> {
        let mut request = Request::new(wire::ReportRequest {});
        request.set_timeout(timeout);
        let reply = self.client(node)?.inspect(request).await.map_err(|status| self.convert_error(node, &status))?;
        Ok(decode_member_report(reply.into_inner()))
    }

    /// See [`LocalNode::keys`].
    ///
    /// # Errors
    /// The node cannot be reached.
    pub async fn keys(&self, node: NodeId) -> Result<Vec<[u8; 32]>, CodedError> {
        let mut request = Request::new(wire::KeysRequest {});
        request.set_timeout(Duration::from_secs(3));
        let answer = self.client(node)?.keys(request).await.map_err(|status| self.convert_error(node, &status))?;
        Ok(answer.into_inner().keys.iter().filter_map(|key| key.as_ref().try_into().ok()).collect())
    }

    /// See [`LocalNode::certify`]. The certificate is for the node that calls.
    ///
    /// # Errors
    /// The node cannot be reached, or has no authority key.
    pub async fn certify(&self, node: NodeId, public_key: Vec<u8>) -> Result<IssuedCertificate, CodedError> {
        let mut request = Request::new(wire::CertifyRequest { public_key: public_key.into() });
        request.set_timeout(Duration::from_secs(3));
        let answer = self.client(node)?.certify(request).await.map_err(|status| self.convert_error(node, &status))?;
        let wire::CertifyReply { certificate, authority_key } = answer.into_inner();
        let authority_key = Some(authority_key).filter(|key| !key.is_empty());
        Ok(IssuedCertificate { certificate: certificate.into(), authority_key })
    }

    /// See [`LocalNode::logs`].
    ///
    /// # Errors
    /// The node cannot be reached.
    pub async fn logs(&self, node: NodeId, query: &LogQuery) -> Result<LogLineStream, CodedError> {
        let request = wire::LogsRequest {
            function: Some(encode_name(&query.function)),
            tail: query.tail,
            follow: query.follow,
            since_ms: query.since_ms,
            until_ms: query.until_ms,
            grep: query.grep.clone(),
            invocation: query.invocation.map(|id| Bytes::copy_from_slice(id.0.as_bytes())).unwrap_or_default(),
        };
        let answer = self.client(node)?.logs(request).await.map_err(|status| self.convert_error(node, &status))?;
        let name = self.name_of(node);
        let lines = answer.into_inner().map(move |line| {
            let line = line.map_err(|status| control_error(&name, &status))?;
            decode_line(line).map_err(|error| CodedError { code: onrush_types::Code::Internal, why: error.to_string() })
        });
        Ok(Box::pin(lines))
    }

    /// See [`LocalNode::audit`].
    ///
    /// # Errors
    /// The node cannot be reached, or its build has no audit log yet.
    pub async fn audit(&self, node: NodeId, query: AuditQuery) -> Result<AuditStream, CodedError> {
        let AuditQuery { tail, since_ms, follow } = query;
        let request = wire::AuditRequest { tail, since_ms, follow };
        let answer = self.client(node)?.audit(request).await.map_err(|status| self.convert_error(node, &status))?;
        let name = self.name_of(node);
        let text = move |line: Result<wire::AuditLine, Status>| match line {
            Ok(line) => Ok(line.text),
            Err(status) => Err(control_error(&name, &status)),
        };
        Ok(Box::pin(answer.into_inner().map(text)))
    }
}

fn control_error(node: &str, status: &Status) -> CodedError {
    CodedError { code: status_code(status), why: format!("node {node}: {}", status.message()) }
}

fn invalid(field: &'static str) -> FormatError {
    FormatError::Field { what: "LogLine", field }
}

pub(crate) fn decode_name(name: Option<wire::FunctionName>) -> Result<FunctionName, FormatError> {
    let name = name.ok_or_else(|| invalid("function"))?;
    let label = |text: String| text.parse().map_err(|_| invalid("function"));
    Ok(FunctionName::new(label(name.namespace)?, label(name.name)?))
}

pub(crate) fn encode_name(name: &FunctionName) -> wire::FunctionName {
    wire::FunctionName { namespace: name.namespace.to_string(), name: name.name.to_string() }
}

fn encode_line(line: LogLine) -> wire::LogLine {
    let stream = match line.stream {
        LogStream::Stdout => "stdout",
        LogStream::Stderr => "stderr",
        LogStream::Platform => "platform",
    };
    wire::LogLine {
        at_ms: line.at_ms,
        node: line.node,
        function: Some(encode_name(&line.function)),
        version: line.version.0,
        invocation: line.invocation.map(|id| id.0.as_bytes().to_vec().into()).unwrap_or_default(),
        stream: stream.to_owned(),
        text: line.text,
    }
}

fn decode_line(line: wire::LogLine) -> Result<LogLine, FormatError> {
    let stream = match line.stream.as_str() {
        "stdout" => LogStream::Stdout,
        "stderr" => LogStream::Stderr,
        "platform" => LogStream::Platform,
        _ => return Err(invalid("stream")),
    };
    let invocation = if line.invocation.is_empty() {
        None
    } else {
        let id = uuid::Uuid::from_slice(&line.invocation).map_err(|_| invalid("invocation"))?;
        Some(InvocationId(id))
    };
    Ok(LogLine {
        at_ms: line.at_ms,
        node: line.node,
        function: decode_name(line.function)?,
        version: VersionNumber(line.version),
        invocation,
        stream,
        text: line.text,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_lines_read_back() {
        for stream in [LogStream::Stdout, LogStream::Stderr, LogStream::Platform] {
            for invocation in [None, Some(InvocationId::new())] {
                let line = LogLine {
                    at_ms: 7,
                    node: "a".into(),
                    function: FunctionName::new("default".parse().unwrap(), "f".parse().unwrap()),
                    version: VersionNumber(3),
                    invocation,
                    stream,
                    text: "hello".into(),
                };
                assert_eq!(decode_line(encode_line(line.clone())), Ok(line));
            }
        }
    }

    #[test]
    fn a_log_line_without_a_function_is_invalid() {
        assert_eq!(
            decode_line(wire::LogLine { stream: "stdout".into(), ..Default::default() }),
            Err(invalid("function"))
        );
        assert_eq!(decode_line(wire::LogLine::default()), Err(invalid("stream")));
    }
}
