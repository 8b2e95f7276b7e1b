//! One-off commands and trial starts, their events and their outcomes as messages between nodes.

use std::{sync::Arc, time::Duration};

use onrush_api::operations::{CommandJob, TrialJob, TrialReport};
use onrush_proto::internal::{
    CommandFailure, CommandStart, CommandTerminal, Refusal, TrialReply, TrialRequest, command_report::Event,
};
use onrush_runtime::{CommandError, CommandEvent, CommandLine, CommandResult, CommandSpec, Terminal};
use onrush_types::{Code, CodedError, FunctionName, VersionNumber, to_millis};

use crate::databases::{decode_database, encode_database};

pub(super) fn encode_job(job: &CommandJob) -> CommandStart {
    let CommandSpec { line, terminal, timeout } = job.command.clone();
    let (before_release, arguments) = match line {
        CommandLine::BeforeRelease(text) => (text, Vec::new()),
        CommandLine::Run(words) => (String::new(), words),
    };
    CommandStart {
        namespace: job.function.namespace.to_string(),
        function: job.function.name.to_string(),
        version: job.version.0,
        spec: Some((&job.spec).into()),
        databases: job.databases.iter().map(|database| encode_database(database)).collect(),
        before_release,
        arguments,
        terminal: terminal.map(|it| CommandTerminal {
            term: it.term,
            rows: it.rows.into(),
            columns: it.columns.into(),
        }),
        timeout_ms: to_millis(timeout),
    }
}

pub(super) fn decode_job(start: CommandStart) -> Option<CommandJob> {
    let line = if start.before_release.is_empty() {
        CommandLine::Run(start.arguments)
    } else {
        CommandLine::BeforeRelease(start.before_release)
    };
    let size = |characters: u32| u16::try_from(characters).unwrap_or(u16::MAX);
    let terminal = start.terminal.map(|it| Terminal { term: it.term, rows: size(it.rows), columns: size(it.columns) });
    let databases = start.databases.iter().map(|database| decode_database(Some(database)).ok().map(Arc::new));
    Some(CommandJob {
        function: FunctionName::new(start.namespace.parse().ok()?, start.function.parse().ok()?),
        version: VersionNumber(start.version),
        spec: start.spec?.try_into().ok()?,
        databases: databases.collect::<Option<_>>()?,
        command: CommandSpec { line, terminal, timeout: Duration::from_millis(start.timeout_ms) },
    })
}

pub(super) fn encode_event(event: CommandEvent) -> Event {
    match event {
        CommandEvent::Started => Event::Started(true),
        CommandEvent::Stdout(bytes) => Event::Stdout(bytes),
        CommandEvent::Stderr(bytes) => Event::Stderr(bytes),
        CommandEvent::Notice(text) => Event::Notice(text),
    }
}

pub(super) fn encode_outcome(outcome: CommandResult) -> Event {
    match outcome {
        Ok(code) => Event::ExitCode(code.into()),
        Err(error) => Event::Failure(CommandFailure {
            code: error.code().to_string(),
            message: error.to_string(),
            is_declined: matches!(error, CommandError::Declined(_)),
        }),
    }
}

pub(super) fn decode_failure(failure: CommandFailure) -> CommandError {
    let error = CodedError::new(Code::from_name(&failure.code).unwrap_or(Code::Internal), failure.message);
    if failure.is_declined { CommandError::Declined(error) } else { CommandError::Failed(error) }
}

pub(super) fn encode_trial(job: &TrialJob) -> TrialRequest {
    TrialRequest {
        function: Some((&job.function).into()),
        spec: Some((&job.spec).into()),
        databases: job.databases.iter().map(|database| encode_database(database)).collect(),
        kept_as: job.kept_as.map(|number| number.0),
    }
}

pub(super) fn decode_trial(request: TrialRequest) -> Option<TrialJob> {
    let databases = request.databases.iter().map(|database| decode_database(Some(database)).ok().map(Arc::new));
    Some(TrialJob {
        function: request.function?.try_into().ok()?,
        spec: request.spec?.try_into().ok()?,
        databases: databases.collect::<Option<_>>()?,
        kept_as: request.kept_as.map(VersionNumber),
    })
}

pub(super) fn encode_report(report: TrialReport) -> TrialReply {
    TrialReply { failure: report.failure.as_ref().map(Into::into), output: report.output, warnings: report.warnings }
}

pub(super) fn decode_report(reply: TrialReply) -> TrialReport {
    let decode =
        |failure: Refusal| CodedError::new(Code::from_name(&failure.code).unwrap_or(Code::Internal), failure.why);
    TrialReport { failure: reply.failure.map(decode), output: reply.output, warnings: reply.warnings }
}
