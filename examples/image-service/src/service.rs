//! The HTTP interface.
mod body; // reads and writes the bodies of WASI
mod page;
mod process; // makes each result once
mod reply;
mod store; // the cluster's objects and keys

use serde_json::json;
use wasip2::{
    cli::environment::get_environment,
    exports::http::incoming_handler::Guest,
    http::types::{IncomingRequest, Method, ResponseOutparam},
    random::random::get_random_u64,
};

use self::{reply::Reply, store::Store};
use crate::{
    error::{Error, Result},
    file_name::FileName,
    request::{ProcessRequest, UploadRequest},
    upload_ttl::{self, UploadTtl},
};

/// The beginning of all routes. Calls of `/function/image-service/...` arrive without it.
const PREFIX: &str = "/image-service";

const MAX_REQUEST_BYTES: usize = 16 << 10;

/// The component's export.
pub struct Service;

impl Guest for Service {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        answer(&request).unwrap_or_else(|error| Reply::from_error(&error)).send(out);
    }
}

#[cfg(target_os = "wasi")]
wasip2::http::proxy::export!(Service);

fn answer(request: &IncomingRequest) -> Result<Reply> {
    let target = request.path_with_query().unwrap_or_default();
    let path = target.split('?').next().unwrap_or_default();
    let unknown = || Error::NotFound(format!("unknown request: expected GET {PREFIX}/, or POST to uploads or process"));
    match (request.method(), path.strip_prefix(PREFIX).unwrap_or(path)) {
        (Method::Post, "/uploads") => sign_upload(&UploadRequest::parse(&read_body(request)?)?),
        (Method::Post, "/process") => process::process(&ProcessRequest::parse(&read_body(request)?)?),
        (Method::Get | Method::Head, path) => page::find(path).ok_or_else(unknown),
        _ => Err(unknown()),
    }
}

fn read_body(request: &IncomingRequest) -> Result<Vec<u8>> {
    let body = request.consume().expect("the body is taken once");
    body::read(&body, MAX_REQUEST_BYTES).map_err(|error| Error::BadRequest(format!("invalid body: {error}")))
}

fn read_variable(name: &str) -> Option<String> {
    get_environment().into_iter().find(|(found, _)| found == name).map(|(_, value)| value)
}

fn sign_upload(request: &UploadRequest) -> Result<Reply> {
    let random = u128::from(get_random_u64()) << 64 | u128::from(get_random_u64());
    let name = FileName::for_upload(random, &request.file_name);
    let ttl = UploadTtl::parse(read_variable(upload_ttl::VARIABLE).as_deref())?;
    let url = Store::open()?.sign_upload(&name, &ttl)?;
    let reply = Reply::json(&json!({ "file_name": name.to_string(), "method": "PUT", "url": url }));
    Ok(reply.with_header("cache-control", "no-store"))
}
