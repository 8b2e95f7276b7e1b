//! `stream grant|revoke|list`.

use onrush_api::views::StreamView;
use reqwest::{Body, Method, Response};

use super::{CommandContext, routes::manifest_namespace};
use crate::{
    args::{OutputFormat, StreamCommand},
    error::CliError,
    output,
};

pub(super) async fn run(context: &CommandContext, command: &StreamCommand) -> Result<(), CliError> {
    let (method, stream) = match command {
        StreamCommand::List(_) => return list(context).await,
        StreamCommand::Grant(args) => (Method::PUT, &args.stream),
        StreamCommand::Revoke(args) => (Method::DELETE, &args.stream),
    };
    if context.namespace.is_none() {
        return Err(CliError::Usage("name the namespace of the grant: -n NAMESPACE".to_owned()));
    }

    let namespace = manifest_namespace(context)?.to_string();
    let encoded = form_urlencoded::byte_serialize(stream.as_bytes()).collect::<String>().replace('+', "%20");
    send(context, &method, format!("/v1/namespaces/{namespace}/streams/{encoded}")).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&StreamView { stream: stream.clone(), namespace }),
        OutputFormat::Table if method == Method::PUT => {
            output::print_line(format_args!("granted stream {stream} to namespace {namespace}"))
        }
        OutputFormat::Table => output::print_line(format_args!(
            "revoked stream {stream} from namespace {namespace}, and removed its triggers there"
        )),
    }
}

async fn list(context: &CommandContext) -> Result<(), CliError> {
    let path = match context.namespace {
        Some(_) => format!("/v1/streams?namespace={}", manifest_namespace(context)?),
        None => "/v1/streams".to_owned(),
    };
    let grants = send(context, &Method::GET, path).await?.json::<Vec<StreamView>>().await;
    let grants = grants.map_err(|error| CliError::internal(format!("invalid response of the node: {error}")))?;
    match context.format {
        OutputFormat::Json => output::print_json(&grants),
        OutputFormat::Table if grants.is_empty() => {
            output::print_note("no streams are granted; grant one with `onrush stream grant STREAM -n NAMESPACE`");
            Ok(())
        }
        OutputFormat::Table => {
            let rows = grants.into_iter().map(|grant| [grant.stream, grant.namespace]);
            output::print_line(output::format_table(["STREAM", "NAMESPACE"], rows))
        }
    }
}

async fn send(context: &CommandContext, method: &Method, path: String) -> Result<Response, CliError> {
    let request = http::Request::builder().method(method).uri(path).body(Body::default());
    let request = request.map_err(|error| CliError::bad_request(error.to_string()))?;
    Ok(context.connect().await?.send(request).await?)
}
