//! `schedule` and `trigger`, and the triggers of a manifest.

use std::{collections::BTreeSet, time::Duration};

use onrush_api::views::TriggerView;
use onrush_project::manifest::{Manifest, ManifestTrigger};
use onrush_proto::v1::{ListTriggersRequest, PauseScheduleRequest, RunScheduleRequest, Trigger};
use onrush_types::{Label, TriggerSource, TriggerSpec};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::CommandContext;
use crate::{
    args::{OutputFormat, ScheduleCommand, TriggerCommand},
    client::{ApiClient, parse_function_name},
    error::CliError,
    output::{self, format_age, format_time},
};

/// How long `up` waits for the leader to reach a broker, and how often it asks.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn schedule(context: &CommandContext, command: &ScheduleCommand) -> Result<(), CliError> {
    match command {
        ScheduleCommand::List(_) => list(context, true).await,
        ScheduleCommand::Run(args) => run(context, &args.name).await,
        ScheduleCommand::Pause(args) => set_paused(context, &args.name, true).await,
        ScheduleCommand::Resume(args) => set_paused(context, &args.name, false).await,
    }
}

pub(super) async fn trigger(context: &CommandContext, command: &TriggerCommand) -> Result<(), CliError> {
    let TriggerCommand::List(_) = command;
    list(context, false).await
}

async fn read_triggers(client: &ApiClient, namespace: String) -> Result<Vec<Trigger>, CliError> {
    Ok(client.triggers().list(ListTriggersRequest { namespace }).await?.into_inner().triggers)
}

async fn list(context: &CommandContext, schedules: bool) -> Result<(), CliError> {
    let client = context.connect().await?;
    let mut triggers = read_triggers(&client, context.namespace.clone().unwrap_or_default()).await?;
    triggers.retain(|trigger| (trigger.kind == "schedule") == schedules);
    if context.format == OutputFormat::Json {
        return output::print_json(&triggers.into_iter().map(TriggerView::from).collect::<Vec<_>>());
    }
    if triggers.is_empty() {
        let (kind, table) = if schedules { ("schedules", "[[schedule]]") } else { ("triggers", "[[trigger]]") };
        output::print_note(format_args!("no {kind}; add one to onrush.toml with a table {table}, and run `onrush up`"));
        return Ok(());
    }
    if schedules {
        let head = ["NAME", "FUNCTION", "WHEN", "NEXT", "LAST", "LAST CALL", "STATE", "LAST ERROR"];
        output::print_line(output::format_table(head, triggers.into_iter().map(schedule_row)))
    } else {
        let head = ["NAME", "FUNCTION", "EVENT", "STATE", "LAST ERROR"];
        output::print_line(output::format_table(head, triggers.into_iter().map(trigger_row)))
    }
}

fn schedule_row(trigger: Trigger) -> [String; 8] {
    let error = describe_error(&trigger);
    let when = describe_spec(&trigger);
    let next = if trigger.paused { "paused".to_owned() } else { trigger.next_ms.map(format_time).unwrap_or_default() };
    let last = trigger.last_ms.map(format_time).unwrap_or_default();
    let call = format!("{} {}", trigger.last_call, trigger.last_state).trim().to_owned();
    [format!("{}.{}", trigger.name, trigger.namespace), trigger.function, when, next, last, call, trigger.state, error]
}

fn trigger_row(trigger: Trigger) -> [String; 5] {
    let error = describe_error(&trigger);
    let event = describe_spec(&trigger);
    [format!("{}.{}", trigger.name, trigger.namespace), trigger.function, event, trigger.state, error]
}

fn describe_error(trigger: &Trigger) -> String {
    trigger.last_error_ms.map(|at_ms| format!("{} ago: {}", format_age(at_ms), trigger.last_error)).unwrap_or_default()
}

/// What a trigger of the cluster is about. Newer nodes may have kinds that this build does not know.
fn describe_spec(trigger: &Trigger) -> String {
    let spec = serde_json::from_str::<TriggerSpec>(&trigger.spec);
    spec.map_or_else(|_| trigger.kind.clone(), |spec| describe_source(&spec.source))
}

/// What a trigger is about, as one short text.
fn describe_source(source: &TriggerSource) -> String {
    match source {
        TriggerSource::Schedule(schedule) => match (&schedule.cron, schedule.every) {
            (Some(cron), _) => format!("{cron} {}", schedule.timezone.as_deref().unwrap_or("UTC")),
            (None, Some(every)) => format!("every {}", humantime::format_duration(every)),
            (None, None) => String::new(),
        },
        TriggerSource::Webhook(webhook) => format!("webhook with secret {}", webhook.secret),
        TriggerSource::Objects(objects) => format!("objects {}/{}", objects.store, objects.prefix),
        TriggerSource::Nats(nats) => format!("nats {} {}", nats.stream, nats.subject.as_deref().unwrap_or(">")),
    }
}

async fn run(context: &CommandContext, name: &str) -> Result<(), CliError> {
    let name = parse_function_name(name, context.namespace.as_deref())?;
    let request = RunScheduleRequest { namespace: name.namespace.to_string(), name: name.name.to_string() };
    let id = context.connect().await?.triggers().run_schedule(request).await?.into_inner().id;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "id": id })),
        OutputFormat::Table => output::print_line(id),
    }
}

async fn set_paused(context: &CommandContext, name: &str, paused: bool) -> Result<(), CliError> {
    let name = parse_function_name(name, context.namespace.as_deref())?;
    let request = PauseScheduleRequest { namespace: name.namespace.to_string(), name: name.name.to_string(), paused };
    context.connect().await?.triggers().pause_schedule(request).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "paused": paused })),
        OutputFormat::Table if paused => output::print_line(format_args!("paused schedule {name}")),
        OutputFormat::Table => output::print_line(format_args!("resumed schedule {name}")),
    }
}

/// After a release: names the manifest's triggers that do not work.
pub(super) async fn report_released(
    client: &ApiClient,
    namespace: &Label,
    manifest: &Manifest,
    function: Option<&str>,
) {
    let is_selected = |trigger: &&ManifestTrigger| function.is_none_or(|name| trigger.function.as_str() == name);
    let released: Vec<_> = manifest.triggers.iter().filter(is_selected).collect();
    if !released.is_empty() {
        warn_of_failures(client, namespace, &released.iter().map(|trigger| trigger.name.as_str()).collect()).await;
    }
}

/// The line for a trigger that was created or changed.
pub(super) fn describe_set(ManifestTrigger { name, function, spec }: &ManifestTrigger) -> String {
    let path = if spec.path == "/" { "" } else { &spec.path };
    format!("set {} {name}: {} starts {function}{path}", kind_name(spec.source.kind()), describe_source(&spec.source))
}

/// Names the triggers that do not work. That is not an error, since a stream may be created after the deploy.
async fn warn_of_failures(client: &ApiClient, namespace: &Label, names: &BTreeSet<&str>) {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let triggers = loop {
        let mut triggers = read_triggers(client, namespace.to_string()).await.unwrap_or_default();
        triggers.retain(|trigger| names.contains(trigger.name.as_str()));
        if Instant::now() >= deadline || triggers.iter().all(|trigger| trigger.state != "connecting") {
            break triggers;
        }
        sleep(POLL_INTERVAL).await;
    };

    for Trigger { name, kind, state, last_error, .. } in &triggers {
        let kind = kind_name(kind);
        match state.as_str() {
            "failing" => output::print_note(format_args!("warning: {kind} {name} is failing: {last_error}")),
            "connecting" => {
                output::print_note(format_args!("{kind} {name} is still connecting; see `onrush trigger list`"))
            }
            _ => {}
        }
    }
}

/// Users know schedules by that name, and everything else as triggers.
fn kind_name(kind: &str) -> &'static str {
    if kind == "schedule" { "schedule" } else { "trigger" }
}
