//! Asynchronous calls: `invoke --async`, `result`, `queue` and `dlq`.

mod letter_requests; // the requests that `dlq show` prints

use std::time::Duration;

use onrush_api::views::{AsyncCallView, BacklogView, DeadLettersView, HeldWorkView};
use onrush_proto::v1::{
    AsyncCall, DeadLetterFilter, DescribeCallRequest, DescribeHeldRequest, GetBacklogRequest, GetPausedRequest,
    GetResultReply, HeldWork, InvokeRequest, ListCallsRequest, ListDeadLettersRequest, ReleaseRequest,
    SetPausedRequest,
};
use onrush_types::{Code, DEFAULT_NAMESPACE, InvocationId};
use reqwest::{Body, Method, Response};
use serde::Deserialize;
use serde_json::json;

use super::{
    CommandContext,
    invoke::{copy_body, write_to_file},
};
use crate::{
    args::{DlqCommand, LetterArgs, OutputFormat, QueueCommand, ResultArgs},
    client::parse_function_name,
    error::CliError,
    output::{self, format_age, format_time, replace_control_characters},
};

/// Maximum number of calls in a list.
const MAX_LISTED: usize = 1_000;

/// A page has 100 calls of all namespaces before it is filtered.
const MAX_PAGES: usize = 10_000;

/// Has a call accepted, and prints its id.
pub(super) async fn start(context: &CommandContext, request: InvokeRequest) -> Result<(), CliError> {
    let id = context.connect().await?.invoke_async(request).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "id": id })),
        OutputFormat::Table => output::print_line(id),
    }
}

pub(super) async fn result(context: &CommandContext, args: &ResultArgs) -> Result<(), CliError> {
    let GetResultReply { call, reply } = context.connect().await?.result(&args.id.to_string(), args.wait).await?;
    let call = call.unwrap_or_default();
    let has_finished = call.state == "finished";
    if let Some(reply) = reply {
        let response = Response::from(http::Response::new(reply.body));
        match &args.output {
            Some(path) if has_finished => write_to_file(response, path).await?,
            Some(_) => copy_body(response, std::io::stderr()).await.map(drop)?,
            None => copy_body(response, std::io::stdout()).await.map(drop)?,
        }
    }
    if matches!(call.state.as_str(), "waiting" | "running") {
        print_held_hint(context).await;
    }
    if has_finished { Ok(()) } else { Err(explain_state(&call)) }
}

/// Why a call has no result.
fn explain_state(call: &AsyncCall) -> CliError {
    let AsyncCall { id, state, reason, why, attempts, .. } = call;
    let why = if why.is_empty() { String::new() } else { format!(": {}", replace_control_characters(why)) };
    match state.as_str() {
        "waiting" | "running" => {
            let message =
                format!("the call {id} is still {state} (attempts: {attempts}){why}. Wait for it with --wait");
            CliError::new(Code::Unavailable, message)
        }
        "cancelled" => CliError::new(Code::Conflict, format!("the call {id} was cancelled")),
        _ => CliError::new(Code::FunctionFailed, format!("the call {id} has failed ({reason}){why}")),
    }
}

pub(super) async fn queue(context: &CommandContext, command: &QueueCommand) -> Result<(), CliError> {
    match command {
        QueueCommand::List(_) => list(context).await,
        QueueCommand::Cancel(args) => cancel(context, args.id).await,
        QueueCommand::Pause(args) => set_paused(context, &args.name, true).await,
        QueueCommand::Resume(args) => set_paused(context, &args.name, false).await,
        QueueCommand::Status(args) => print_status(context, &args.name).await,
        QueueCommand::Backlog(args) => print_backlog(context, &args.name).await,
        QueueCommand::Release(_) if context.namespace.is_some() => Err(CliError::Usage(
            "`queue release` applies to all namespaces: omit --namespace, and unset ONRUSH_NAMESPACE".to_owned(),
        )),
        QueueCommand::Release(args) if args.dry_run => print_held(context).await,
        QueueCommand::Release(_) => release(context).await,
        QueueCommand::Keys(_) => print_keys(context).await,
    }
}

async fn list(context: &CommandContext) -> Result<(), CliError> {
    let client = context.connect().await?;
    let namespace = context.namespace.clone().unwrap_or_default();
    let mut request = ListCallsRequest { namespace, after: String::new(), limit: 0 };
    let mut calls = Vec::new();
    for _ in 0..MAX_PAGES {
        let page = client.calls().list(request.clone()).await?.into_inner();
        calls.extend(page.calls);
        request.after = page.next;
        if request.after.is_empty() || calls.len() >= MAX_LISTED {
            break;
        }
    }
    if !request.after.is_empty() && calls.len() < MAX_LISTED {
        output::print_note("only the oldest million calls were searched; `onrush queue backlog NAME` counts all");
    }
    print_calls(context, calls, !request.after.is_empty(), "no asynchronous calls wait or run")?;
    print_held_hint(context).await;
    Ok(())
}

/// Says that a restored cluster holds work, which would otherwise seem to wait without a reason.
pub(super) async fn print_held_hint(context: &CommandContext) {
    #[derive(Deserialize)]
    struct Held {
        calls: u64,
        runs: u64,
        triggers: u64,
        more: bool,
    }

    let read = async {
        let request = http::Request::get("/v1/held").body(Body::default()).ok()?;
        context.connect().await.ok()?.send(request).await.ok()?.json::<Held>().await.ok()
    };
    if context.format == OutputFormat::Table
        && let Some(Held { calls, runs, triggers, more }) = read.await
        && calls + runs + triggers > 0
    {
        let held = describe_held(&HeldWork { calls, runs, triggers, more });
        output::print_note(format_args!("{held} from a backup wait for `onrush queue release`"));
    }
}

async fn print_held(context: &CommandContext) -> Result<(), CliError> {
    let held = context.connect().await?.calls().describe_held(DescribeHeldRequest {}).await?.into_inner();
    match context.format {
        OutputFormat::Json => output::print_json(&HeldWorkView::from(held)),
        OutputFormat::Table => output::print_line(format_args!("would release {}", describe_held(&held))),
    }
}

async fn release(context: &CommandContext) -> Result<(), CliError> {
    let client = context.connect().await?;
    let mut total = HeldWork::default();
    loop {
        let released = client.calls().release(ReleaseRequest {}).await?.into_inner();
        total.calls += released.calls;
        total.runs += released.runs;
        total.triggers += released.triggers;
        if !released.more {
            break;
        }
    }
    match context.format {
        OutputFormat::Json => output::print_json(&HeldWorkView::from(total)),
        OutputFormat::Table => output::print_line(format_args!("released {}", describe_held(&total))),
    }
}

pub(super) fn describe_held(held: &HeldWork) -> String {
    let HeldWork { calls, runs, triggers, more } = held;
    let calls = output::format_count(calls, "call");
    let runs = output::format_count(runs, "run");
    let triggers = output::format_count(triggers, "trigger");
    format!("{}{calls}, {runs} and {triggers}", if *more { "at least " } else { "" })
}

fn print_calls(context: &CommandContext, calls: Vec<AsyncCall>, has_more: bool, none: &str) -> Result<(), CliError> {
    if context.format == OutputFormat::Json {
        return output::print_json(&calls.into_iter().map(AsyncCallView::from).collect::<Vec<_>>());
    }
    if calls.is_empty() && !has_more {
        output::print_note(none);
        return Ok(());
    }
    let row = |call: AsyncCall| {
        let state = if call.reason.is_empty() { call.state } else { call.reason };
        let why = replace_control_characters(&call.why).chars().take(60).collect();
        let function = format!("{}.{}", call.function, call.namespace);
        [call.id, function, state, call.attempts.to_string(), format_age(call.accepted_ms), why]
    };
    let head = ["ID", "FUNCTION", "STATE", "ATTEMPTS", "AGE", "LAST FAILURE"];
    output::print_line(output::format_table(head, calls.into_iter().map(row)))?;
    if has_more {
        output::print_note("there are more");
    }
    Ok(())
}

async fn cancel(context: &CommandContext, id: InvocationId) -> Result<(), CliError> {
    let cancelled = context.connect().await?.cancel(&id.to_string()).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&AsyncCallView::from(cancelled)),
        OutputFormat::Table => output::print_line(format_args!("cancelled {id}")),
    }
}

async fn set_paused(context: &CommandContext, name: &str, paused: bool) -> Result<(), CliError> {
    let name = parse_function_name(name, context.namespace.as_deref())?;
    let request = SetPausedRequest { namespace: name.namespace.to_string(), function: name.name.to_string(), paused };
    context.connect().await?.calls().set_paused(request).await?;
    if !paused {
        print_held_hint(context).await;
    }
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "paused": paused })),
        OutputFormat::Table if paused => output::print_line(format_args!("paused the asynchronous calls of {name}")),
        OutputFormat::Table => output::print_line(format_args!("resumed the asynchronous calls of {name}")),
    }
}

async fn print_status(context: &CommandContext, name: &str) -> Result<(), CliError> {
    let name = parse_function_name(name, context.namespace.as_deref())?;
    let request = GetPausedRequest { namespace: name.namespace.to_string(), function: name.name.to_string() };
    let mut calls = context.connect().await?.calls();
    let paused = calls.get_paused(request.clone()).await?.into_inner().paused;
    let backlog = calls.get_backlog(GetBacklogRequest { namespace: request.namespace, function: request.function });
    let backlog = backlog.await.map(|reply| BacklogView::from(reply.into_inner())).ok();

    if context.format == OutputFormat::Json {
        let mut status = json!({ "paused": paused });
        if let Some(BacklogView { drain_seconds: Some(seconds), exceeds_max_age, .. }) = backlog {
            status["drain_seconds"] = seconds.into();
            status["exceeds_max_age"] = exceeds_max_age.into();
        }
        return output::print_json(&status);
    }
    let state = if paused { "paused" } else { "not paused" };
    output::print_line(format_args!("the asynchronous calls of {name} are {state}"))?;
    backlog.as_ref().map_or(Ok(()), print_drain)?;
    print_held_hint(context).await;
    Ok(())
}

fn print_drain(backlog: &BacklogView) -> Result<(), CliError> {
    let Some(seconds) = backlog.drain_seconds else { return Ok(()) };
    // An estimate of an hour has no seconds.
    let unit = if seconds < 600 { 1 } else { 60 };
    let time = humantime::format_duration(Duration::from_secs(seconds.div_ceil(unit).saturating_mul(unit)));
    output::print_line(format_args!("at the current rate, the backlog drains in {time}"))?;
    if backlog.exceeds_max_age == Some(true) {
        output::print_note(
            "warning: calls may reach their max-age first, and become dead letters. Add workers, or raise the \
             function's rate or concurrency. A higher max-age applies only to new calls; `onrush dlq redrive` starts \
             dead letters again",
        );
    }
    Ok(())
}

async fn print_backlog(context: &CommandContext, name: &str) -> Result<(), CliError> {
    let name = parse_function_name(name, context.namespace.as_deref())?;
    let request = GetBacklogRequest { namespace: name.namespace.to_string(), function: name.name.to_string() };
    let backlog = BacklogView::from(context.connect().await?.calls().get_backlog(request).await?.into_inner());
    if context.format == OutputFormat::Json {
        return output::print_json(&backlog);
    }

    output::print_line(format_args!("calls of {name} that wait or run: {}", backlog.calls))?;
    print_drain(&backlog)?;
    let listed = backlog.keys.len();
    if listed > 0 {
        let rows = backlog.keys.into_iter().map(|one| [one.key, one.calls.to_string()]);
        output::print_line(output::format_table(["KEY", "CALLS"], rows))?;
    }
    if backlog.more {
        output::print_note(format_args!("further keys have calls; these are the {listed} with the most"));
    }
    print_held_hint(context).await;
    Ok(())
}

#[derive(Deserialize)]
struct CallbackKeys {
    keys: Vec<String>,
}

async fn print_keys(context: &CommandContext) -> Result<(), CliError> {
    let namespace = context.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE);
    let request = http::Request::get(format!("/v1/namespaces/{namespace}/callback-keys")).body(Body::default());
    let request = request.map_err(|error| CliError::Usage(format!("--namespace: {error}")))?;
    let response = context.connect().await?.send(request).await?;
    let invalid = |error: reqwest::Error| CliError::internal(format!("invalid response of the node: {error}"));
    let CallbackKeys { keys } = response.json().await.map_err(invalid)?;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "keys": keys })),
        OutputFormat::Table => output::print_line(keys.join("\n")),
    }
}

pub(super) async fn dlq(context: &CommandContext, command: &DlqCommand) -> Result<(), CliError> {
    match command {
        DlqCommand::List(args) => {
            let (letters, has_more) = find_letters(context, args).await?;
            print_calls(context, letters, has_more, "no dead letters")
        }
        DlqCommand::Show(args) => show(context, args).await,
        DlqCommand::Redrive(args) => redrive(context, &args.letters, args.rate).await,
        DlqCommand::Purge(args) => purge(context, args).await,
    }
}

/// Which dead letters a command is about. Without a name, those of `namespace`.
fn letter_filter(context: &CommandContext, args: &LetterArgs, namespace: &str) -> Result<DeadLetterFilter, CliError> {
    let reason = args.reason.clone().unwrap_or_default();
    let Some(name) = &args.name else {
        let namespace = context.namespace.as_deref().unwrap_or(namespace).to_owned();
        return Ok(DeadLetterFilter { namespace, reason, ..DeadLetterFilter::default() });
    };
    if name.parse::<InvocationId>().is_ok() {
        return Ok(DeadLetterFilter { id: name.clone(), reason, ..DeadLetterFilter::default() });
    }
    let name = parse_function_name(name, context.namespace.as_deref())?;
    let namespace = name.namespace.to_string();
    let function = name.name.to_string();
    Ok(DeadLetterFilter { namespace, function, reason, id: String::new() })
}

/// Some dead letters, and whether there are more.
async fn find_letters(context: &CommandContext, args: &LetterArgs) -> Result<(Vec<AsyncCall>, bool), CliError> {
    let filter = letter_filter(context, args, "")?;
    let client = context.connect().await?;
    if !filter.id.is_empty() {
        let call = client.calls().describe(DescribeCallRequest { id: filter.id }).await?.into_inner();
        if call.state != "dead" {
            return Err(CliError::new(
                Code::NotFound,
                format!("the call {} is not a dead letter: its state is {}", call.id, call.state),
            ));
        }
        return Ok((vec![call], false));
    }
    let mut request = ListDeadLettersRequest { filter: Some(filter), after: String::new() };
    let mut letters = Vec::new();
    loop {
        let page = client.calls().list_dead_letters(request.clone()).await?.into_inner();
        letters.extend(page.calls);
        request.after = page.next;
        if request.after.is_empty() || letters.len() >= MAX_LISTED {
            return Ok((letters, !request.after.is_empty()));
        }
    }
}

async fn show(context: &CommandContext, args: &LetterArgs) -> Result<(), CliError> {
    let (letters, has_more) = find_letters(context, args).await?;
    if letters.is_empty() {
        return print_calls(context, letters, has_more, "no dead letters");
    }
    let requests = letter_requests::read_all(&context.connect().await?, &letters).await;
    if context.format == OutputFormat::Json {
        return letter_requests::print_json(letters, requests);
    }
    let describe = |(letter, request): (&AsyncCall, &_)| {
        format!("{}\n{}", describe_letter(letter), letter_requests::describe(request))
    };
    output::print_line(letters.iter().zip(&requests).map(describe).collect::<Vec<_>>().join("\n\n"))
}

fn describe_letter(call: &AsyncCall) -> String {
    let answer = call.status.map_or_else(|| "none".to_owned(), |status| format!("status {status}"));
    let mut lines = vec![
        format!("{}  {}.{}", call.id, call.function, call.namespace),
        format!("  reason    {}", call.reason),
        format!("  accepted  {}", format_time(call.accepted_ms)),
        format!(
            "  ended     {} after {}",
            format_time(call.ended_ms.unwrap_or_default()),
            output::format_count(call.attempts, "attempt")
        ),
        format!("  answer    {answer}"),
    ];
    if !call.url.is_empty() {
        lines.push(format!("  url       {}", replace_control_characters(&call.url)));
    }
    if !call.why.is_empty() {
        lines.push(format!("  failure   {}", replace_control_characters(&call.why)));
    }
    let before = call.failures.iter();
    lines.extend(before.map(|failure| {
        format!("  before    {} {}", format_time(failure.at_ms), replace_control_characters(&failure.why))
    }));
    lines.join("\n")
}

async fn redrive(context: &CommandContext, args: &LetterArgs, rate: Option<u32>) -> Result<(), CliError> {
    let filter = letter_filter(context, args, DEFAULT_NAMESPACE)?;
    let total = change_letters(context, Method::POST, "/v1/dead-letters/redrive", &filter, rate).await?;
    print_change(context, &filter, total, "sent again").await
}

async fn purge(context: &CommandContext, args: &LetterArgs) -> Result<(), CliError> {
    let filter = letter_filter(context, args, DEFAULT_NAMESPACE)?;
    let total = change_letters(context, Method::DELETE, "/v1/dead-letters", &filter, None).await?;
    print_change(context, &filter, total, "deleted").await
}

/// Repeats a request until it has covered all letters. With a rate it stops after one, whose calls must begin first.
async fn change_letters(
    context: &CommandContext,
    method: Method,
    path: &str,
    filter: &DeadLetterFilter,
    rate: Option<u32>,
) -> Result<DeadLettersView, CliError> {
    let client = context.connect().await?;
    let DeadLetterFilter { namespace, function, id, reason } = filter;
    let mut total = DeadLettersView::default();
    loop {
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("namespace", namespace), ("function", function), ("id", id), ("reason", reason)])
            .extend_pairs(total.next.iter().map(|next| ("after", next)))
            .extend_pairs(rate.map(|rate| ("rate", rate.to_string())))
            .finish();
        let request = http::Request::builder().method(&method).uri(format!("{path}?{query}")).body(Body::default());
        let response = client.send(request.map_err(|error| CliError::bad_request(error.to_string()))?).await?;
        let part = response.json::<DeadLettersView>().await;
        let part = part.map_err(|error| CliError::new(Code::OutcomeUnknown, format!("invalid response: {error}")))?;

        total =
            DeadLettersView { changed: total.changed + part.changed, skipped: total.skipped + part.skipped, ..part };
        if !total.more || rate.is_some() {
            return Ok(total);
        }
    }
}

async fn print_change(
    context: &CommandContext,
    filter: &DeadLetterFilter,
    total: DeadLettersView,
    done: &str,
) -> Result<(), CliError> {
    // Not an error, because dead letters outlive their function.
    if total.changed == 0
        && let Ok(function) = parse_function_name(&filter.function, Some(&filter.namespace))
        && let Some(why) = super::missing_function::describe_if_missing(context, &function).await
    {
        output::print_note(format_args!("warning: {why}"));
    }
    if context.format == OutputFormat::Json {
        return output::print_json(&total);
    }
    output::print_line(format_args!("{} {done}", output::format_count(total.changed, "dead letter")))?;
    if total.skipped > 0 {
        output::print_note(format_args!(
            "kept {} whose request has expired",
            output::format_count(total.skipped, "dead letter")
        ));
    }
    if total.more {
        output::print_note("there are more: repeat the command once these have begun");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_result_is_explained() {
        let call = |state: &str| AsyncCall {
            id: "7".to_owned(),
            state: state.to_owned(),
            reason: "too_old".to_owned(),
            why: "no reply\u{1b}".to_owned(),
            ..AsyncCall::default()
        };
        for (state, code, words) in [
            ("running", Code::Unavailable, "still running"),
            ("cancelled", Code::Conflict, "was cancelled"),
            ("dead", Code::FunctionFailed, "has failed (too_old): no reply\u{fffd}"),
        ] {
            let CliError::Failed { code: found, message } = explain_state(&call(state)) else { panic!("{state}") };
            assert!(found == code && message.contains(words), "{message}");
        }
    }
}
