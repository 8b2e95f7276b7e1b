//! The command that starts a process, with its environment.

use std::process::Stdio;

use onrush_types::OPENFAAS_IMAGE;
use tokio::process::Command;

use crate::{confine::TASK_ROOT, instance::ProcessTemplate, package::BOOTSTRAP};

const MAX_CONCURRENCY: &str = "AWS_LAMBDA_MAX_CONCURRENCY";

/// An environment variable that tells a program where something is on loopback.
pub(crate) struct EndpointVariable {
    pub(crate) name: &'static str,
    pub(crate) value: String,
}

/// The variables that tell a server its port.
pub(crate) fn port_variables(template: &ProcessTemplate, port: u16) -> impl Iterator<Item = EndpointVariable> {
    // OpenFaaS's watchdog reads the name in lower case.
    let for_watchdog = template.spec.annotations.contains_key(OPENFAAS_IMAGE).then_some("port");
    ["PORT"].into_iter().chain(for_watchdog).map(move |name| EndpointVariable { name, value: port.to_string() })
}

/// The command, without the node's environment. It has Lambda's, unless it is the web server of an image, which may
/// behave differently then: <https://docs.aws.amazon.com/lambda/latest/dg/runtimes-custom.html>.
pub(crate) fn build_command(template: &ProcessTemplate, endpoints: &[EndpointVariable]) -> Command {
    let ProcessTemplate { entry, spec, .. } = template;
    let has_lambda_variables = !(spec.is_image() && spec.process.http);
    let mut command = Command::new(&entry.words[0]);
    command.args(&entry.words[1..]).env_clear();
    if has_lambda_variables {
        set_lambda_defaults(&mut command, template);
    }
    command
        .envs(entry.defaults.iter().map(|(name, value)| (name, value)))
        .envs(&spec.environment)
        .envs(template.secrets.iter().map(|(name, value)| (name, value.expose())))
        .envs(endpoints.iter().map(|endpoint| (endpoint.name, &endpoint.value)));
    if has_lambda_variables {
        set_lambda_variables(&mut command, template);
    }

    command
        .current_dir(&entry.directory)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    command
}

/// Variables that the function and its image may set themselves.
fn set_lambda_defaults(command: &mut Command, template: &ProcessTemplate) {
    command
        .env("TZ", ":UTC")
        .env("_HANDLER", BOOTSTRAP)
        // Libraries read one of the two, so a function that sets only one means both.
        .env("AWS_REGION", template.region())
        .env("AWS_DEFAULT_REGION", template.region())
        .env("LAMBDA_TASK_ROOT", TASK_ROOT)
        .env("LAMBDA_RUNTIME_DIR", "/var/runtime");
}

fn set_lambda_variables(command: &mut Command, template: &ProcessTemplate) {
    let name = template.lambda_name();
    let version = template.lambda_version();
    command
        .env("AWS_LAMBDA_FUNCTION_NAME", name)
        .env("AWS_LAMBDA_FUNCTION_VERSION", version)
        .env("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", (template.spec.limits.memory >> 20).max(1).to_string())
        .env("AWS_LAMBDA_INITIALIZATION_TYPE", "on-demand")
        .env("AWS_LAMBDA_LOG_GROUP_NAME", format!("/aws/lambda/{name}"))
        .env("AWS_LAMBDA_LOG_STREAM_NAME", format!("[{version}]"));
    if template.files.package.is_some() {
        command.env("LAMBDA_TASK_ROOT", &template.entry.directory).env("LAMBDA_RUNTIME_DIR", &template.entry.directory);
    }
    if let (Some(handler), Some(managed)) = (&template.spec.process.handler, template.spec.process.managed) {
        command.env("_HANDLER", handler).env("AWS_EXECUTION_ENV", format!("AWS_Lambda_{managed}"));
    }
    // Runtimes enable concurrency if the variable exists, whatever its value is.
    match template.max_calls() {
        1 => command.env_remove(MAX_CONCURRENCY),
        calls => command.env(MAX_CONCURRENCY, calls.to_string()),
    };
}
