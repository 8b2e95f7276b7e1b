//! The command that starts a process, with its environment.

use std::{ffi::OsString, process::Stdio};

use onrush_sandbox::{Sandbox, TASK_ROOT};
use onrush_types::OPENFAAS_IMAGE;
use tokio::process::Command;

use crate::{egress::find_proxy, instance::ProcessTemplate, package::BOOTSTRAP};

const MAX_CONCURRENCY: &str = "AWS_LAMBDA_MAX_CONCURRENCY";

const JAVA_OPTIONS: &str = "JAVA_TOOL_OPTIONS";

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

/// The command, without the node's environment. It has Lambda's, unless it is the web server of an image, has
/// `container` or is an engine, because libraries behave differently then:
/// <https://docs.aws.amazon.com/lambda/latest/dg/runtimes-custom.html>.
pub(crate) fn build_command(template: &ProcessTemplate, endpoints: &[EndpointVariable]) -> Command {
    let ProcessTemplate { entry, spec, .. } = template;
    let is_plain_server = spec.is_image() || spec.process.container || template.files.script.is_some();
    let has_lambda_variables = !(spec.process.http && is_plain_server);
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
    if matches!(template.sandbox, Sandbox::Confined(_)) && uses_java(template) {
        set_java_options(&mut command, spec.limits.memory, endpoints);
    }

    command
        .current_dir(&entry.directory)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

fn uses_java(ProcessTemplate { files, spec, .. }: &ProcessTemplate) -> bool {
    let mut words = spec.process.command.iter().flat_map(|command| command.split([' ', '/', ';', '&']));
    words.any(|word| word == "java")
        || files.package.as_ref().is_some_and(|package| package.has_java)
        || files.image.as_ref().is_some_and(|image| image.has_java)
}

/// A JVM sizes its heap by its control group, which a sandbox does not show, and it ignores `HTTP_PROXY`. The
/// function's own options follow these, and so override them. JVMs that lack an option still start.
fn set_java_options(command: &mut Command, memory: u64, endpoints: &[EndpointVariable]) {
    let mut options =
        OsString::from(format!("-XX:+IgnoreUnrecognizedVMOptions -XX:MaxRAM={memory} -XX:MaxRAMPercentage=60.0"));
    if let Some(proxy) = find_proxy(endpoints) {
        for scheme in ["http", "https"] {
            options.push(format!(" -D{scheme}.proxyHost={} -D{scheme}.proxyPort={}", proxy.ip(), proxy.port()));
        }
    }
    if let Some((_, Some(own))) = command.as_std().get_envs().find(|(name, _)| *name == JAVA_OPTIONS) {
        options.push(" ");
        options.push(own);
    }
    command.env(JAVA_OPTIONS, options);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jvm_gets_the_proxy_of_its_sandbox_before_its_own_options() {
        let options = |endpoints: &[EndpointVariable]| {
            let mut command = Command::new("java");
            set_java_options(command.env(JAVA_OPTIONS, "-Down"), 1 << 20, endpoints);
            command.as_std().get_envs().next().unwrap().1.unwrap().to_str().unwrap().to_owned()
        };
        let proxied = options(&[EndpointVariable { name: "HTTP_PROXY", value: "http://127.0.0.1:4000".to_owned() }]);
        let http = "-Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort=4000";
        assert!(proxied.ends_with(&format!("{http} {} -Down", http.replace("http", "https"))), "{proxied}");
        assert!(!options(&[]).contains("proxy"));
    }
}
