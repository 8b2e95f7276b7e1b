//! One-off commands and trial starts on other nodes, and on this node for them, over gRPC.

mod messages; // jobs, events and outcomes as messages

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, stream::BoxStream};
use onrush_api::{
    Api,
    operations::{CommandJob, CommandPeers, TrialDeclined, TrialJob, TrialReport},
};
use onrush_proto::{
    internal::{
        CommandControl, CommandReport, TrialReply, TrialRequest,
        command_control::Action,
        command_report::Event,
        commands_client::CommandsClient,
        commands_server::{Commands, CommandsServer},
    },
    peers::{PeerChannels, check_identity, never_connected},
};
use onrush_runtime::{CommandError, CommandEvent, CommandHandle, CommandIo, CommandResult};
use onrush_types::{ClusterId, Code, CodedError, NodeId};
use tokio::{
    sync::{Notify, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use self::messages::{
    decode_failure, decode_job, decode_report, decode_trial, encode_event, encode_job, encode_outcome, encode_report,
    encode_trial,
};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// A worker stops a command whose caller is silent for this long, so that it ends before the caller's lease does.
const MAX_SILENCE: Duration = Duration::from_secs(12);

/// Messages that wait for the connection.
const MESSAGE_BUFFER: usize = 4;

pub(crate) struct CommandsService {
    api: Arc<Api>,
    cluster: ClusterId,
    me: NodeId,
}

pub(crate) fn commands_service(api: Arc<Api>, cluster: ClusterId, me: NodeId) -> CommandsServer<CommandsService> {
    CommandsServer::new(CommandsService { api, cluster, me })
}

#[async_trait]
impl Commands for CommandsService {
    type RunStream = BoxStream<'static, Result<CommandReport, Status>>;

    async fn run(&self, request: Request<Streaming<CommandControl>>) -> Result<Response<Self::RunStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let mut controls = request.into_inner();
        let Ok(Ok(Some(CommandControl { action: Some(Action::Start(start)) }))) =
            timeout(MAX_SILENCE, controls.message()).await
        else {
            return Err(Status::invalid_argument("expected the start of a command"));
        };
        let job = decode_job(start).ok_or_else(|| Status::invalid_argument("the command is invalid"))?;

        let (reports, sent) = mpsc::channel(MESSAGE_BUFFER);
        tokio::spawn(serve_command(Arc::clone(&self.api), job, controls, reports));
        Ok(Response::new(ReceiverStream::new(sent).map(|event| CommandReport { event: Some(event) }).map(Ok).boxed()))
    }

    async fn try_start(&self, request: Request<TrialRequest>) -> Result<Response<TrialReply>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let job =
            decode_trial(request.into_inner()).ok_or_else(|| Status::invalid_argument("the version is invalid"))?;
        Ok(Response::new(encode_report(self.api.try_start_here(&job).await?)))
    }
}

async fn serve_command(
    api: Arc<Api>,
    job: CommandJob,
    controls: Streaming<CommandControl>,
    reports: mpsc::Sender<Event>,
) {
    let (mut io, CommandHandle { input, mut events, stop }) = CommandIo::channel();
    let run = async move { Box::pin(api.run_command_here(&job, &mut io)).await };
    let send_events = async {
        while let Some(event) = events.recv().await {
            if reports.send(encode_event(event)).await.is_err() {
                stop.cancel();
            }
        }
    };

    let (received, mut waiting) = mpsc::channel(1);
    let pass_input = async {
        while let Some(chunk) = waiting.recv().await {
            if input.send(chunk).await.is_ok() {
                drop(reports.send(Event::InputTaken(true)).await);
            }
        }
        drop(input);
    };
    let outcome = tokio::select! {
        (outcome, ()) = async { tokio::join!(run, send_events) } => outcome,
        ((), ()) = async { tokio::join!(follow_controls(controls, received, &stop), pass_input) } => return,
    };
    drop(reports.send(encode_outcome(outcome)).await);
}

/// Never returns: after a stop the input stays open, or the command would take a part of it for the whole.
async fn follow_controls(
    mut controls: Streaming<CommandControl>,
    input: mpsc::Sender<Bytes>,
    stop: &CancellationToken,
) {
    let mut input = Some(input);
    while let Ok(Ok(Some(control))) = timeout(MAX_SILENCE, controls.message()).await {
        match control.action {
            None => {}
            Some(Action::Input(chunk)) => {
                let Some(Ok(())) = input.as_ref().map(|input| input.try_send(chunk)) else { break };
            }
            Some(Action::EndInput(_)) => input = None,
            Some(Action::Stop(_) | Action::Start(_)) => break,
        }
    }
    stop.cancel();
    std::future::pending::<()>().await;
}

pub(crate) struct RemoteCommands(pub(crate) PeerChannels);

#[async_trait]
impl CommandPeers for RemoteCommands {
    async fn run(&self, node: NodeId, job: &CommandJob, io: &mut CommandIo) -> CommandResult {
        let decline = |status: Status| CommandError::Declined(CodedError::new(Code::Unavailable, status.message()));
        let mut client = CommandsClient::new(self.0.channel(node).map_err(decline)?);
        let (actions, sent) = mpsc::channel(MESSAGE_BUFFER);
        drop(actions.send(Some(Action::Start(encode_job(job)))).await);
        let reports = match client.run(ReceiverStream::new(sent).map(|action| CommandControl { action })).await {
            Ok(response) => response.into_inner(),
            Err(status) if is_refusal(&status) => return Err(decline(status)),
            Err(_) => return Err(lost()),
        };

        let CommandIo { input, events, stop } = io;
        let may_send = Notify::new();
        let send_all = async { tokio::join!(send_input(input, &actions, &may_send), send_heartbeats(&actions, stop)) };
        tokio::select! {
            outcome = read_reports(reports, events, stop, &may_send) => outcome,
            ((), ()) = send_all => Err(lost()),
        }
    }

    async fn try_start(&self, node: NodeId, job: &TrialJob) -> Result<TrialReport, TrialDeclined> {
        let decline = |status: Status| match status.code() {
            tonic::Code::Unimplemented => TrialDeclined::Unsupported,
            _ => TrialDeclined::Unavailable(status.message().to_owned()),
        };
        let mut client = CommandsClient::new(self.0.channel(node).map_err(decline)?);
        Ok(decode_report(client.try_start(encode_trial(job)).await.map_err(decline)?.into_inner()))
    }
}

/// Whether it is proven that the node has started nothing.
fn is_refusal(status: &Status) -> bool {
    never_connected(status) || matches!(status.code(), tonic::Code::Unimplemented | tonic::Code::FailedPrecondition)
}

fn lost() -> CommandError {
    let why = "the connection to the node that ran the command broke. The command is stopped, and may have done a \
               part of its work";
    CommandError::Lost(why.to_owned())
}

async fn read_reports(
    mut reports: Streaming<CommandReport>,
    events: &mpsc::Sender<CommandEvent>,
    stop: &CancellationToken,
    may_send: &Notify,
) -> CommandResult {
    while let Ok(Some(CommandReport { event: Some(event) })) = reports.message().await {
        if matches!(event, Event::Started(_) | Event::InputTaken(_)) {
            may_send.notify_one();
        }
        let event = match event {
            Event::Started(_) => CommandEvent::Started,
            Event::Stdout(bytes) => CommandEvent::Stdout(bytes),
            Event::Stderr(bytes) => CommandEvent::Stderr(bytes),
            Event::Notice(text) => CommandEvent::Notice(text),
            Event::InputTaken(_) => continue,
            Event::ExitCode(code) => return Ok(u8::try_from(code).unwrap_or(u8::MAX)),
            Event::Failure(failure) => return Err(decode_failure(failure)),
        };
        drop(stop.run_until_cancelled(events.send(event)).await);
    }
    Err(lost())
}

/// Sends one chunk at a time, and none before the start, so that a node that declines takes no input with it.
async fn send_input(input: &mut mpsc::Receiver<Bytes>, actions: &mpsc::Sender<Option<Action>>, may_send: &Notify) {
    loop {
        may_send.notified().await;
        let Some(chunk) = input.recv().await else { break };
        drop(actions.send(Some(Action::Input(chunk))).await);
    }
    drop(actions.send(Some(Action::EndInput(true))).await);
}

/// Never returns: the worker may have closed the requests because its outcome is on the way.
async fn send_heartbeats(actions: &mpsc::Sender<Option<Action>>, stop: &CancellationToken) {
    while timeout(HEARTBEAT_INTERVAL, stop.cancelled()).await.is_err() {
        drop(actions.send(None).await);
    }
    drop(actions.send(Some(Action::Stop(true))).await);
    std::future::pending::<()>().await;
}
