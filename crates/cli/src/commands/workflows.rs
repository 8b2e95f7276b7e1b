//! `workflow start|status|cancel|resume|signal|list|remove`.

use bytes::Bytes;
use onrush_api::views::{WorkflowRunView, WorkflowView};
use onrush_proto::v1::{
    CancelRunRequest, DescribeRunRequest, ListRunsRequest, ListWorkflowsRequest, RemoveWorkflowRequest,
    ResumeRunRequest, SignalRunRequest, StartRunRequest, WorkflowRun, WorkflowRunStep,
};
use onrush_types::{Code, FunctionRef, InvocationId, Qualifier, WorkflowName, WorkflowStep};
use serde_json::{Value, json};

use super::{CommandContext, async_calls::print_held_hint, invoke::read_data};
use crate::{
    args::{OutputFormat, WorkflowCommand, WorkflowSignalArgs, WorkflowStartArgs},
    client::parse_function_ref,
    error::CliError,
    output::{self, format_age, format_time, replace_control_characters},
};

pub(super) async fn run(context: &CommandContext, command: &WorkflowCommand) -> Result<(), CliError> {
    match command {
        WorkflowCommand::Start(args) => start(context, args).await,
        WorkflowCommand::Status(args) => match args.target.parse() {
            Ok(id) => show_run(context, id).await,
            Err(_) => show_runs(context, &args.target).await,
        },
        WorkflowCommand::Cancel(args) => match args.target.parse() {
            Ok(id) => cancel(context, id).await,
            Err(_) => cancel_all(context, &args.target, if args.failed { "failed" } else { "running" }).await,
        },
        WorkflowCommand::Resume(args) => resume(context, args.id).await,
        WorkflowCommand::Input(args) => print_step(context, args, "input").await,
        WorkflowCommand::Output(args) => print_step(context, args, "output").await,
        WorkflowCommand::Signal(args) => signal(context, args).await,
        WorkflowCommand::List(_) => list(context).await,
        WorkflowCommand::Remove(args) => remove(context, &args.name).await,
    }
}

/// Parses `NAME[.NAMESPACE]`.
fn parse_name(text: &str, context: &CommandContext) -> Result<WorkflowName, CliError> {
    let FunctionRef { function, qualifier } = parse_function_ref(text, context.namespace.as_deref())?;
    if qualifier != Qualifier::Latest || text.contains('@') {
        return Err(CliError::Usage(format!("invalid workflow {text:?}: workflows have no versions")));
    }
    Ok(WorkflowName::new(function.namespace, function.name))
}

/// The type of a body from the command line. Functions in many languages only parse JSON that says so.
fn content_type(body: &Bytes) -> String {
    let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok();
    if is_json { "application/json".to_owned() } else { String::new() }
}

async fn start(context: &CommandContext, args: &WorkflowStartArgs) -> Result<(), CliError> {
    let name = parse_name(&args.name, context)?;
    let body = read_data(args.data.as_deref()).await?;
    let request = StartRunRequest {
        namespace: name.namespace.to_string(),
        workflow: name.name.to_string(),
        content_type: content_type(&body),
        body,
        idempotency_key: args.key.clone().unwrap_or_default(),
        depth: 0,
    };
    let id = context.connect().await?.workflows().start(request).await?.into_inner().id;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "id": id })),
        OutputFormat::Table => output::print_line(id),
    }
}

async fn show_run(context: &CommandContext, id: InvocationId) -> Result<(), CliError> {
    let request = DescribeRunRequest { id: id.to_string() };
    let run = context.connect().await?.workflows().describe(request).await?.into_inner();
    if run.state == "running" {
        print_held_hint(context).await;
    }
    match context.format {
        OutputFormat::Json => output::print_json(&WorkflowRunView::from(run)),
        OutputFormat::Table => output::print_line(describe_run(run)),
    }
}

fn describe_run(run: WorkflowRun) -> String {
    let WorkflowRun { id, namespace, workflow, state, started_ms, steps, .. } = run;
    let head = ["STEP", "ACTION", "STATE", "CALLS", "SECONDS", "CALL", "FAILURE"];
    let table = output::format_table(head, steps.into_iter().map(step_row));
    let hint = match state.as_str() {
        "finished" => format!("\n\nThe result: onrush result {id}"),
        "failed" => format!("\n\nTo repeat the failed step: onrush workflow resume {id}"),
        _ => String::new(),
    };
    let started = format_time(started_ms);
    format!("{id}  {workflow}.{namespace}  {state}, started at {started}\n\n{table}{hint}")
}

fn step_row(step: WorkflowRunStep) -> [String; 7] {
    let WorkflowRunStep { number, action, state, begun_ms, ended_ms, calls, call, why } = step;
    let duration_ms = begun_ms.zip(ended_ms).map(|(begun, ended)| ended.saturating_sub(begun));
    let seconds = duration_ms.map(|ms| format!("{}.{:03}", ms / 1_000, ms % 1_000)).unwrap_or_default();
    let calls = if calls == 0 { String::new() } else { calls.to_string() };
    [number.to_string(), action, state, calls, seconds, call, replace_control_characters(&why)]
}

/// Prints a body of a step as it is. `part` is `input` or `output`.
async fn print_step(
    context: &CommandContext,
    args: &crate::args::WorkflowStepArgs,
    part: &str,
) -> Result<(), CliError> {
    let request = http::Request::get(format!("/v1/runs/{}/steps/{}/{part}", args.id, args.step));
    let request = request.body(reqwest::Body::from("")).map_err(|error| CliError::internal(error.to_string()))?;
    let response = context.connect().await?.send(request).await?;
    super::invoke::copy_body(response, std::io::stdout()).await.map(drop)
}

async fn show_runs(context: &CommandContext, name: &str) -> Result<(), CliError> {
    let WorkflowName { namespace, name } = parse_name(name, context)?;
    let request = ListRunsRequest {
        namespace: namespace.to_string(),
        workflow: name.to_string(),
        after: String::new(),
        limit: 0,
    };
    let page = context.connect().await?.workflows().list_runs(request).await?.into_inner();
    if context.format == OutputFormat::Json {
        return output::print_json(&page.runs.into_iter().map(WorkflowRunView::from).collect::<Vec<_>>());
    }
    if page.runs.is_empty() {
        output::print_note(format_args!(
            "no runs of {name}.{namespace}; start one with `onrush workflow start {name}`"
        ));
        return Ok(());
    }
    let row = |run: WorkflowRun| {
        let why = replace_control_characters(&run.why).chars().take(60).collect();
        [run.id, run.state, format_age(run.started_ms), why]
    };
    output::print_line(output::format_table(["ID", "STATE", "AGE", "FAILURE"], page.runs.into_iter().map(row)))?;
    if !page.next.is_empty() {
        output::print_note("there are older ones");
    }
    Ok(())
}

async fn cancel(context: &CommandContext, id: InvocationId) -> Result<(), CliError> {
    let request = CancelRunRequest { id: id.to_string() };
    let run = context.connect().await?.workflows().cancel(request).await?.into_inner();
    print_change(context, run, "cancelled")
}

async fn resume(context: &CommandContext, id: InvocationId) -> Result<(), CliError> {
    let request = ResumeRunRequest { id: id.to_string() };
    let run = context.connect().await?.workflows().resume(request).await?.into_inner();
    print_change(context, run, "resumed")
}

fn print_change(context: &CommandContext, run: WorkflowRun, done: &str) -> Result<(), CliError> {
    match context.format {
        OutputFormat::Json => output::print_json(&WorkflowRunView::from(run)),
        OutputFormat::Table => output::print_line(format_args!("{done} {}", run.id)),
    }
}

/// Cancels all runs of a workflow that are in this state.
async fn cancel_all(context: &CommandContext, name: &str, state: &str) -> Result<(), CliError> {
    let name = parse_name(name, context)?;
    let client = context.connect().await?;
    let mut request = ListRunsRequest {
        namespace: name.namespace.to_string(),
        workflow: name.name.to_string(),
        after: String::new(),
        limit: 0,
    };
    let mut cancelled = Vec::new();
    loop {
        let page = client.workflows().list_runs(request.clone()).await?.into_inner();
        for run in page.runs.into_iter().filter(|run| run.state == state) {
            match client.workflows().cancel(CancelRunRequest { id: run.id }).await.map_err(CliError::from) {
                Ok(run) => cancelled.push(run.into_inner()),
                // It has ended meanwhile.
                Err(CliError::Failed { code: Code::Conflict, .. }) => {}
                Err(error) => return Err(error),
            }
        }
        request.after = page.next;
        if request.after.is_empty() {
            break;
        }
    }
    match context.format {
        OutputFormat::Json => output::print_json(&cancelled.into_iter().map(WorkflowRunView::from).collect::<Vec<_>>()),
        OutputFormat::Table => {
            output::print_line(format_args!("cancelled {} of {name}", output::format_count(cancelled.len(), "run")))
        }
    }
}

async fn signal(context: &CommandContext, args: &WorkflowSignalArgs) -> Result<(), CliError> {
    let body = read_data(args.data.as_deref()).await?;
    let content_type = content_type(&body);
    let request = SignalRunRequest { id: args.id.to_string(), name: args.name.to_string(), body, content_type };
    context.connect().await?.workflows().signal(request).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "id": args.id, "signal": args.name })),
        OutputFormat::Table => output::print_line(format_args!("sent {} to {}", args.name, args.id)),
    }
}

async fn list(context: &CommandContext) -> Result<(), CliError> {
    let request = ListWorkflowsRequest { namespace: context.namespace.clone().unwrap_or_default() };
    let workflows = context.connect().await?.workflows().list(request).await?.into_inner().workflows;
    let workflows: Vec<WorkflowView> = workflows.into_iter().map(Into::into).collect();
    if context.format == OutputFormat::Json {
        return output::print_json(&workflows);
    }
    if workflows.is_empty() {
        output::print_note("no workflows; define one as [workflow.NAME] in the manifest, and run `onrush up`");
        return Ok(());
    }
    let row = |workflow: WorkflowView| [workflow.name, workflow.namespace, describe_steps(workflow.steps)];
    output::print_line(output::format_table(["NAME", "NAMESPACE", "STEPS"], workflows.into_iter().map(row)))
}

/// A newer node may have steps that this build does not know.
fn describe_steps(steps: Vec<Value>) -> String {
    let describe = |step: Value| {
        let text = step.to_string();
        serde_json::from_value(step).map_or(text, |step: WorkflowStep| step.to_string())
    };
    steps.into_iter().map(describe).collect::<Vec<_>>().join(" > ")
}

async fn remove(context: &CommandContext, name: &str) -> Result<(), CliError> {
    let name = parse_name(name, context)?;
    let request = RemoveWorkflowRequest { namespace: name.namespace.to_string(), name: name.name.to_string() };
    context.connect().await?.workflows().remove(request).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "name": name.name, "namespace": name.namespace })),
        OutputFormat::Table => output::print_line(format_args!("removed workflow {name}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_described_step_by_step() {
        let step = |number, action: &str, state: &str| WorkflowRunStep {
            number,
            action: action.to_owned(),
            state: state.to_owned(),
            begun_ms: Some(1_000),
            ended_ms: (state != "running").then_some(2_250),
            calls: 3,
            call: String::new(),
            why: String::new(),
        };
        let run = WorkflowRun {
            id: "7".to_owned(),
            namespace: "shop".to_owned(),
            workflow: "order".to_owned(),
            state: "failed".to_owned(),
            steps: vec![step(1, "each pack", "failed"), step(1, "each pack", "running")],
            ..WorkflowRun::default()
        };
        let text = describe_run(run);
        assert!(text.starts_with("7  order.shop  failed, started at 1970-01-01"), "{text}");
        for words in ["1     each pack  failed   3      1.250", "running  3      -", "workflow resume 7"] {
            assert!(text.contains(words), "no {words:?} in {text}");
        }
    }

    #[test]
    fn steps_are_listed_in_a_few_words() {
        let steps = vec![json!("check"), json!({ "each": "pack" }), json!({ "later": 1 })];
        assert_eq!(describe_steps(steps), "check > each pack > {\"later\":1}");
    }

    #[test]
    fn json_is_recognized() {
        assert_eq!(content_type(&Bytes::from("{\"a\": 1}")), "application/json");
        assert_eq!(content_type(&Bytes::from("hello")), "");
    }
}
