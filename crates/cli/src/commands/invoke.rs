//! `invoke`: a call through the gateway, with streamed bodies. In private clusters it goes through the API.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::Path,
};

use bytes::Bytes;
use futures::StreamExt as _;
use http::{HeaderMap, HeaderName, HeaderValue, header::LOCATION};
use http_body_util::{BodyExt as _, Collected, Limited};
use onrush_invoke::{SERVER_TIMING, TIMING};
use onrush_proto::v1::{HttpHeader, InvokeRequest};
use onrush_types::{Code, FunctionRef, Qualifier};
use reqwest::{Body, Method, Response, StatusCode, redirect};
use serde::Deserialize;
use tokio::task::spawn_blocking;
use tokio_util::io::ReaderStream;

use super::{CommandContext, async_calls, deploy::gateway_name, object::CHUNK_BYTES};
use crate::{
    args::{InvokeArgs, OutputFormat},
    client::parse_function_ref,
    error::CliError,
    output::{self, BodyFilter, BodyOutput},
    temporary_file::create_beside,
};

/// The beginning of a response that is kept to explain a failure. Errors of the platform are shorter.
const ERROR_BYTES: usize = 16 << 10;

/// The most chunks of a body that are handed to the writing thread together.
const MAX_BATCH: usize = 64;

/// How to call functions of a private cluster without this command.
const CURL_EXAMPLE: &str = "For larger bodies, call the gateway: curl --cacert ca.pem -H \"authorization: Bearer \
    TOKEN\" https://HOST:8080/function/NAME, with the ca.pem from the data directory of a node";

/// Maximum size of a body in a call through the API.
const MAX_API_BODY_BYTES: usize = 6 << 20;

pub(super) async fn run(context: &CommandContext, args: InvokeArgs) -> Result<(), CliError> {
    let target = parse_function_ref(&args.name, context.namespace.as_deref())?;
    if args.asynchronous {
        return async_calls::start(context, api_request(args, &target).await?).await;
    }
    let file = args.output.clone();
    let wants_timing = args.timing;
    let is_private = context.connection.is_private();
    if args.gateway.is_some() && is_private {
        let why = format!(
            "--gateway and ONRUSH_GATEWAY: not supported for private clusters, because calls go through the API. \
             {CURL_EXAMPLE}"
        );
        return Err(CliError::Usage(why));
    }
    let response = if is_private {
        call_through_api(context, args, &target).await?
    } else {
        call_through_gateway(context, args, &target).await?
    };
    let timing = if wants_timing { describe_timing(response.headers()) } else { None };
    let Some(failure) = FailedResponse::new(&response) else {
        let status = response.status();
        let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok()).map(str::to_owned);
        let is_empty = match &file {
            Some(path) => write_to_file(response, path).await.map(|()| false)?,
            None => copy_body(response, io::stdout()).await?.is_empty(),
        };
        if let Some(note) = describe_response(status, location.as_deref(), is_empty)
            && context.format == OutputFormat::Table
        {
            output::print_note(note);
        }
        if timing.is_some() && file.is_none() && io::stdout().is_terminal() {
            // The body may not end with a line break.
            output::print_note("");
        }
        timing.iter().for_each(output::print_note);
        return Ok(());
    };
    let beginning = match copy_failed_body(response, &failure, file.is_some()).await {
        // The exit code must report the failed call even if the output was closed.
        Err(CliError::OutputClosed) => Vec::new(),
        beginning => beginning?,
    };
    timing.iter().for_each(output::print_note);
    Err(failure.to_error(&beginning))
}

/// The phases of the call, a line for each. `None` if the node does not report them.
fn describe_timing(headers: &HeaderMap) -> Option<String> {
    let values = headers.get_all(SERVER_TIMING).iter().filter_map(|value| value.to_str().ok());
    let lines = values.flat_map(|value| value.split(',')).filter_map(|phase| {
        let (name, duration) = phase.trim().split_once(";dur=")?;
        Some(format!("{name:<12}{:>10.3} ms", duration.parse::<f64>().ok()?))
    });
    Some(lines.collect::<Vec<_>>().join("\n")).filter(|text| !text.is_empty())
}

/// What the body of a successful response does not tell: that it is a redirect, or that it is empty.
fn describe_response(status: StatusCode, location: Option<&str>, is_empty: bool) -> Option<String> {
    if status.is_redirection() {
        let location = location.map(|location| format!(", location: {location}")).unwrap_or_default();
        return Some(format!("the function answered {status}{location}"));
    }
    is_empty.then(|| format!("the function answered {status} without a body"))
}

/// Copies the body of a failed call, and returns its beginning. With `--output`, it goes to standard error, and an
/// existing file is not changed.
async fn copy_failed_body(response: Response, failure: &FailedResponse, has_file: bool) -> Result<Vec<u8>, CliError> {
    let is_terminal = if has_file { io::stderr().is_terminal() } else { io::stdout().is_terminal() };
    if !failure.is_body_shown(is_terminal) {
        return copy_body(response, io::sink()).await;
    }
    let beginning =
        if has_file { copy_body(response, io::stderr()).await? } else { copy_body(response, io::stdout()).await? };
    if !beginning.is_empty() && (has_file || is_terminal) {
        // The body may not end with a line break.
        output::print_note("");
    }
    Ok(beginning)
}

/// Writes the body to a file, which is replaced once the body is complete.
pub(super) async fn write_to_file(response: Response, path: &Path) -> Result<(), CliError> {
    let convert_error = |error: io::Error| CliError::internal(format!("{}: {error}", path.display()));
    // Of a symbolic link, the target is replaced.
    let target = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let existing = fs::metadata(&target).ok();
    if existing.as_ref().is_some_and(|existing| !existing.is_file()) {
        // Devices such as /dev/null must not be replaced.
        let file = tokio::fs::File::create(path).await.map_err(convert_error)?;
        return copy_body(response, file.into_std().await).await.map(drop);
    }
    let temporary = create_beside(&target, 0o666).map_err(convert_error)?;
    if let Some(existing) = existing {
        temporary.as_file().set_permissions(existing.permissions()).map_err(convert_error)?;
    }
    let (file, temporary_path) = temporary.into_parts();
    copy_body(response, file).await?;
    temporary_path.persist(target).map_err(|error| convert_error(error.error))
}

async fn call_through_gateway(
    context: &CommandContext,
    args: InvokeArgs,
    target: &FunctionRef,
) -> Result<Response, CliError> {
    let gateway = match &args.gateway {
        Some(gateway) => gateway.clone(),
        None => context.connect().await?.gateway().await?,
    };
    let url = function_url(&gateway, target, &args.path)?;
    let body = match &args.data {
        Some(data) => Some(request_body(data).await?),
        None => None,
    };
    let method = args.method.unwrap_or(if body.is_some() { Method::POST } else { Method::GET });
    // The user must see the function's own response, so there are no proxies, and redirects are not followed.
    let http = reqwest::Client::builder().no_proxy().redirect(redirect::Policy::none()).build();
    let http = http.map_err(|error| CliError::internal(error.to_string()))?;
    let mut request = http.request(method, &url).headers(args.headers.into_iter().collect());
    if args.timing {
        request = request.header(TIMING, "1");
    }
    if let Some(body) = body {
        request = request.body(body);
    }
    request.send().await.map_err(|error| convert_gateway_error(&gateway, &error))
}

/// Calls a function of a private cluster. The connection to the API verifies the cluster by the token. Bodies are not
/// streamed.
async fn call_through_api(
    context: &CommandContext,
    args: InvokeArgs,
    target: &FunctionRef,
) -> Result<Response, CliError> {
    let request = api_request(args, target).await?;
    let reply = context.connect().await?.invocations().invoke(request).await?.into_inner();
    let status = u16::try_from(reply.status).unwrap_or_default();
    let mut response = http::Response::builder().status(status).header("x-onrush-invocation", reply.invocation);
    let is_shown = |name: &str| name == LOCATION.as_str() || name == SERVER_TIMING.as_str();
    for header in reply.headers.iter().filter(|header| is_shown(&header.name)) {
        response = response.header(&header.name, &header.value[..]);
    }
    let response =
        response.body(reply.body).map_err(|error| CliError::internal(format!("invalid response: {error}")))?;
    Ok(response.into())
}

/// The request for a call through the API.
async fn api_request(args: InvokeArgs, target: &FunctionRef) -> Result<InvokeRequest, CliError> {
    let body = read_data(args.data.as_deref()).await?;
    let encode_header = |(name, value): (HeaderName, HeaderValue)| HttpHeader {
        name: name.to_string(),
        value: value.as_bytes().to_vec().into(),
    };
    Ok(InvokeRequest {
        function: format!("{}@{}", target.function, target.qualifier),
        namespace: String::new(),
        method: args.method.map(|method| method.to_string()).unwrap_or_default(),
        path: args.path,
        headers: args.headers.into_iter().map(encode_header).collect(),
        body,
    })
}

/// The whole body from `--data`, for a request to the API.
pub(super) async fn read_data(data: Option<&str>) -> Result<Bytes, CliError> {
    match data {
        Some(data) => collect_body(request_body(data).await?).await,
        None => Ok(Bytes::new()),
    }
}

async fn collect_body(body: Body) -> Result<Bytes, CliError> {
    let collected = Limited::new(body, MAX_API_BODY_BYTES).collect().await;
    collected.map(Collected::to_bytes).map_err(|error| {
        CliError::bad_request(format!("--data: {error}. The limit for calls through the API is 6 MiB. {CURL_EXAMPLE}"))
    })
}

fn function_url(gateway: &str, target: &FunctionRef, path: &str) -> Result<String, CliError> {
    if !path.starts_with('/') {
        return Err(CliError::Usage(format!("--path: invalid path {path:?}: must start with '/'")));
    }
    let scheme = if gateway.contains("://") { "" } else { "http://" };
    let qualifier = match &target.qualifier {
        Qualifier::Latest => String::new(),
        other @ (Qualifier::Version(_) | Qualifier::Alias(_)) => format!("@{other}"),
    };
    let gateway = gateway.trim_end_matches('/');
    Ok(format!("{scheme}{gateway}/function/{}{qualifier}{path}", gateway_name(&target.function)))
}

/// The request body from `--data`: text, `@FILE`, or `-` for standard input.
async fn request_body(data: &str) -> Result<Body, CliError> {
    if data == "-" {
        return Ok(Body::wrap_stream(ReaderStream::with_capacity(tokio::io::stdin(), CHUNK_BYTES)));
    }
    let Some(path) = data.strip_prefix('@') else { return Ok(Body::from(data.to_owned())) };
    let convert_error = |error| CliError::bad_request(format!("--data: file {path}: {error}"));
    let file = tokio::fs::File::open(path).await.map_err(convert_error)?;
    if file.metadata().await.map_err(convert_error)?.is_dir() {
        return Err(CliError::bad_request(format!("--data: {path} is a directory; expected a file")));
    }
    Ok(Body::wrap_stream(ReaderStream::with_capacity(file, CHUNK_BYTES)))
}

/// A response with a status of 400 or above, which makes the command fail.
struct FailedResponse {
    status: StatusCode,
    /// `platform` or `function`, in errors of the platform.
    origin: Option<String>,
    invocation: Option<String>,
}

/// The body of an error of the platform.
#[derive(Deserialize)]
struct ErrorBody {
    code: String,
    message: String,
}

impl FailedResponse {
    /// `None` if the status is below 400.
    fn new(response: &Response) -> Option<Self> {
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
        let status = response.status();
        (status.as_u16() >= 400).then(|| Self {
            status,
            origin: header("x-onrush-error-origin"),
            invocation: header("x-onrush-invocation"),
        })
    }

    /// A terminal does not show the body of an error of the platform, because the message has the same text.
    fn is_body_shown(&self, is_terminal: bool) -> bool {
        self.origin.is_none() || !is_terminal
    }

    /// Converts the response to an error. `beginning` is the beginning of its body.
    fn to_error(&self, beginning: &[u8]) -> CliError {
        let Self { status, origin, invocation } = self;
        let body = origin.as_ref().and_then(|_| serde_json::from_slice::<ErrorBody>(beginning).ok());
        let code = body.as_ref().and_then(|body| Code::from_name(&body.code));
        let code = code.or_else(|| Code::ALL.into_iter().find(|code| code.properties().http == status.as_u16()));
        let default = if status.is_server_error() { Code::FunctionFailed } else { Code::BadRequest };
        let summary = match origin.as_deref() {
            None => "the function answered".to_owned(),
            Some("platform") if status.is_client_error() => "the platform refused the call:".to_owned(),
            Some(origin) => format!("the {origin} failed:"),
        };
        let why = body.map(|body| format!(": {}", body.message)).unwrap_or_default();
        let call = invocation.as_ref().map(|id| format!(" (invocation {id})")).unwrap_or_default();
        CliError::new(code.unwrap_or(default), format!("{summary} {status}{why}{call}"))
    }
}

/// Copies the body, and returns its beginning. Chunks that have arrived together are written together, and none waits
/// for the next one.
pub(super) async fn copy_body(response: Response, mut output: impl BodyOutput) -> Result<Vec<u8>, CliError> {
    let mut filter = BodyFilter::new(output.shows_text());
    let mut beginning = Vec::new();
    let mut batches = response.bytes_stream().ready_chunks(MAX_BATCH);
    while let Some(batch) = batches.next().await {
        for chunk in batch.iter().flatten() {
            beginning.extend(chunk.iter().take(ERROR_BYTES - beginning.len()));
        }
        // On another thread, so that the connection answers pings while a pipe is full.
        let write = move || write_batch(batch, &mut filter, &mut output).map(|()| (filter, output));
        (filter, output) = spawn_blocking(write).await.map_err(io::Error::other)??;
    }
    output.write_all(&filter.finish())?;
    output.flush()?;
    Ok(beginning)
}

fn write_batch(
    batch: Vec<reqwest::Result<Bytes>>,
    filter: &mut BodyFilter,
    output: &mut impl BodyOutput,
) -> Result<(), CliError> {
    for chunk in batch {
        let chunk =
            chunk.map_err(|error| CliError::new(Code::OutcomeUnknown, format!("the response broke off: {error}")))?;
        output.write_all(&filter.push(&chunk))?;
        output.flush()?;
    }
    Ok(())
}

fn convert_gateway_error(gateway: &str, error: &reqwest::Error) -> CliError {
    if error.is_connect() {
        let why = format!("no gateway answers at {gateway}. Name another one with --gateway or ONRUSH_GATEWAY");
        return CliError::new(Code::Unavailable, why);
    }
    if error.is_builder() {
        return CliError::Usage(format!("--gateway: invalid URL {gateway:?}: expected http://HOST:PORT"));
    }
    let why = format!("the call broke off: {error}. It is unknown whether the function ran");
    CliError::new(Code::OutcomeUnknown, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_function_version_and_path() {
        for (gateway, name, path, expected) in [
            ("http://g:1", "a", "/", "http://g:1/function/a/"),
            ("g:1/", "a@3", "/x?y=1", "http://g:1/function/a@3/x?y=1"),
            ("http://g:1", "a.shop@live", "/", "http://g:1/function/a.shop@live/"),
            ("http://g:1", "a.default", "/", "http://g:1/function/a/"),
        ] {
            assert_eq!(function_url(gateway, &parse_function_ref(name, None).unwrap(), path).unwrap(), expected);
        }
        assert!(function_url("http://g:1", &parse_function_ref("a", None).unwrap(), "x").is_err());
    }

    #[tokio::test]
    async fn what_has_arrived_is_written_before_a_broken_response_fails() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let chunks = (0..3 * MAX_BATCH).map(|_| Ok(Bytes::from_static(b"ab"))).chain([Err(io::Error::other("cut"))]);
        let response = Response::from(http::Response::new(Body::wrap_stream(futures::stream::iter(chunks))));
        let error = copy_body(response, file.reopen().unwrap()).await.unwrap_err();
        assert!(matches!(error, CliError::Failed { code: Code::OutcomeUnknown, .. }), "{error:?}");
        assert_eq!(fs::read_to_string(file.path()).unwrap(), "ab".repeat(3 * MAX_BATCH));
    }

    #[test]
    fn the_phases_of_a_call_are_listed_with_those_of_the_function() {
        let mut headers = HeaderMap::new();
        assert_eq!(describe_timing(&headers), None);
        headers.append(SERVER_TIMING, HeaderValue::from_static("db;dur=12.5, cache;desc=hit"));
        headers.append(SERVER_TIMING, HeaderValue::from_static("queued;dur=0, instance;dur=0.3"));
        let expected = "db              12.500 ms\nqueued           0.000 ms\ninstance         0.300 ms";
        assert_eq!(describe_timing(&headers).unwrap(), expected);
    }

    #[test]
    fn a_status_from_400_is_a_failure_with_its_code() {
        let response = |status: u16| Response::from(http::Response::builder().status(status).body("").unwrap());
        assert!(FailedResponse::new(&response(302)).is_none());
        let code = |status| match FailedResponse::new(&response(status)).map(|failure| failure.to_error(b"")) {
            Some(CliError::Failed { code, .. }) => code,
            _ => panic!("{status} is a failure"),
        };
        assert_eq!(code(404), Code::NotFound);
        assert_eq!(code(418), Code::BadRequest);
        assert_eq!(code(599), Code::FunctionFailed);
    }

    #[test]
    fn a_redirect_and_an_empty_response_are_reported_with_their_status() {
        let redirect = describe_response(StatusCode::FOUND, Some("/login"), false).unwrap();
        assert_eq!(redirect, "the function answered 302 Found, location: /login");
        assert!(
            describe_response(StatusCode::NO_CONTENT, None, true).unwrap().contains("204 No Content without a body")
        );
        assert_eq!(describe_response(StatusCode::OK, None, false), None);
    }

    #[test]
    fn a_terminal_shows_an_error_of_the_platform_once() {
        let failure = |origin: Option<&str>| FailedResponse {
            status: StatusCode::NOT_FOUND,
            origin: origin.map(str::to_owned),
            invocation: None,
        };
        assert!(!failure(Some("platform")).is_body_shown(true));
        assert!(failure(Some("platform")).is_body_shown(false), "scripts read the body");
        assert!(failure(None).is_body_shown(true), "a function's own body");
    }

    #[test]
    fn errors_of_the_platform_are_shown_with_their_message() {
        let to_error = |origin: Option<&str>| {
            let failure = FailedResponse {
                status: StatusCode::SERVICE_UNAVAILABLE,
                origin: origin.map(str::to_owned),
                invocation: Some("i-1".to_owned()),
            };
            match failure.to_error(br#"{"code":"overloaded","message":"queues are full","invocation":"i-1"}"#) {
                CliError::Failed { code, message } => (code, message),
                _ => panic!("a failure"),
            }
        };
        let (code, message) = to_error(Some("platform"));
        assert_eq!(code, Code::Overloaded);
        assert_eq!(message, "the platform failed: 503 Service Unavailable: queues are full (invocation i-1)");
        let (_, message) = to_error(None);
        assert!(!message.contains("queues"), "a function's own body was taken for the platform's: {message}");
    }
}
