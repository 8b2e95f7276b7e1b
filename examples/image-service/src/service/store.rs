//! A client of the cluster's objects and keys, at `ONRUSH_STATE_URL`.

use std::time::Duration;

use serde_json::Value;
use wasip2::http::{
    outgoing_handler,
    types::{Fields, IncomingResponse, Method, OutgoingRequest, Scheme},
};

use super::{body, read_variable};
use crate::{
    error::{Error, Result},
    file_name::{FileName, ResultId},
    operation::OutputFile,
    upload_ttl::{self, UploadTtl},
};

/// The store in the manifest.
const STORE: &str = "pictures";

/// The limits of an upload. It is stored without a picture's type: its content is checked when it is processed.
const UPLOAD_LIMITS: &str = "for=10m&max=20MiB&type=application/octet-stream";

/// Maximum size of a file that is read. A result can be larger than any upload.
const MAX_FILE_BYTES: usize = 64 << 20;

/// The pictures, and the locks of results that are being made.
pub struct Store {
    authority: String,
    base_path: String,
}

/// A file of a result.
pub struct StoredFile {
    pub name: FileName,
    /// Since 1970.
    pub expires: Duration,
}

impl Store {
    pub fn open() -> Result<Self> {
        let url = read_variable("ONRUSH_STATE_URL").unwrap_or_default();
        let missing = || Error::Internal(format!("the manifest needs stores = [{STORE:?}]"));
        let (authority, path) =
            url.strip_prefix("http://").and_then(|rest| rest.split_once('/')).ok_or_else(missing)?;
        Ok(Self { authority: authority.to_owned(), base_path: format!("/{path}") })
    }

    /// A cluster below level 8 refuses a `ttl`. That is an error only if the manifest has asked for one.
    pub fn sign_upload(&self, name: &FileName, ttl: &UploadTtl) -> Result<String> {
        let sign_permanent = || self.sign(name, &format!("sign=PUT&{UPLOAD_LIMITS}"));
        let duration = match ttl {
            UploadTtl::Never => return sign_permanent(),
            UploadTtl::Default => upload_ttl::DEFAULT,
            UploadTtl::After(duration) => duration,
        };
        match self.sign(name, &format!("sign=PUT&{UPLOAD_LIMITS}&ttl={duration}")) {
            Err(Error::Internal(refusal)) if *ttl == UploadTtl::Default => {
                sign_permanent().inspect(|_| eprintln!("an upload will not expire: {refusal}"))
            }
            Err(Error::Internal(refusal)) => {
                Err(Error::Internal(format!("the cluster refuses {} {duration:?}: {refusal}", upload_ttl::VARIABLE)))
            }
            signed => signed,
        }
    }

    pub fn sign_download(&self, name: &FileName, validity: Duration) -> Result<String> {
        self.sign(name, &format!("sign=GET&for={}s", validity.as_secs()))
    }

    /// The entity tag of a file, which is the hash of its content.
    pub fn digest(&self, name: &FileName) -> Result<String> {
        Ok(header(&self.find(&Method::Head, name)?, "etag"))
    }

    /// The content of a file, if it still has this digest.
    pub fn load(&self, name: &FileName, digest: &str) -> Result<Vec<u8>> {
        let response = self.find(&Method::Get, name)?;
        if header(&response, "etag") != digest {
            return Err(Error::Unavailable(format!("{name} was replaced meanwhile")));
        }
        if header(&response, "content-length").parse().is_ok_and(|length: usize| length > MAX_FILE_BYTES) {
            return Err(Error::TooLarge(format!("{name} has more than {} MiB", MAX_FILE_BYTES >> 20)));
        }
        read_body(&response)
    }

    pub fn save(&self, name: &FileName, file: &OutputFile, lifetime: Duration) -> Result<()> {
        let path = format!("objects/{STORE}/{name}?ttl={}s", lifetime.as_secs());
        check(self.send(&Method::Put, &path, &[("content-type", file.format.media_type())], &file.bytes)?).map(drop)
    }

    /// The files of a result that exist, in order.
    pub fn list(&self, id: ResultId) -> Result<Vec<StoredFile>> {
        let page = self.fetch_json(&Method::Get, &format!("objects/{STORE}?prefix={id}-&limit=1000"))?;
        let read_file = |object: &Value| {
            let expires = Duration::from_millis(object["expires_ms"].as_u64()?);
            Some(StoredFile { name: FileName::parse(object["key"].as_str()?)?, expires })
        };
        Ok(page["objects"].as_array().into_iter().flatten().filter_map(read_file).collect())
    }

    /// Takes the lock of a result for a time. Returns its revision, or `None` if another call has it.
    pub fn try_lock(&self, id: ResultId, lease: Duration) -> Result<Option<String>> {
        let path = format!("keys/{STORE}/{id}?ttl={}s", lease.as_secs());
        match self.send(&Method::Put, &path, &[("if-none-match", "*")], b"")? {
            response if response.status() == 412 => Ok(None),
            response => Ok(Some(header(&check(response)?, "etag"))),
        }
    }

    /// Releases a lock, unless it has passed to another call. If that fails, the lock ends with its lease.
    pub fn unlock(&self, id: ResultId, revision: &str) {
        let _ = self.send(&Method::Delete, &format!("keys/{STORE}/{id}"), &[("if-match", revision)], b"");
    }

    fn sign(&self, name: &FileName, query: &str) -> Result<String> {
        let signed = self.fetch_json(&Method::Post, &format!("objects/{STORE}/{name}?{query}"))?;
        signed["url"].as_str().map(str::to_owned).ok_or_else(|| Error::internal("a signature came without its URL"))
    }

    fn find(&self, method: &Method, name: &FileName) -> Result<IncomingResponse> {
        let response = self.send(method, &format!("objects/{STORE}/{name}"), &[], b"")?;
        if response.status() == 404 {
            return Err(Error::NotFound(format!("there is no file \"{name}\", or it has expired: upload it first")));
        }
        check(response)
    }

    fn fetch_json(&self, method: &Method, path: &str) -> Result<Value> {
        serde_json::from_slice(&read_body(&check(self.send(method, path, &[], b"")?)?)?).map_err(Error::internal)
    }

    fn send(&self, method: &Method, path: &str, headers: &[(&str, &str)], bytes: &[u8]) -> Result<IncomingResponse> {
        let length = bytes.len().to_string();
        let headers = headers.iter().copied().chain([("content-length", length.as_str())]);
        let headers: Vec<_> = headers.map(|(name, value)| (name.to_owned(), value.into())).collect();
        let request = OutgoingRequest::new(Fields::from_list(&headers).map_err(Error::internal)?);
        request
            .set_method(method)
            .and(request.set_scheme(Some(&Scheme::Http)))
            .and(request.set_authority(Some(&self.authority)))
            .and(request.set_path_with_query(Some(&format!("{}/{path}", self.base_path))))
            .map_err(|()| Error::Internal(format!("invalid URL of {path}")))?;
        let outgoing = request.body().expect("the body is taken once");
        let pending = outgoing_handler::handle(request, None).map_err(unavailable)?;
        // If the store refuses the body early, its response says why.
        body::write(outgoing, bytes);
        pending.subscribe().block();
        pending.get().and_then(Result::ok).expect("the response is ready and taken once").map_err(unavailable)
    }
}

/// Turns a refusal into an error with the store's own message.
fn check(response: IncomingResponse) -> Result<IncomingResponse> {
    let status = response.status();
    if status < 300 {
        return Ok(response);
    }
    let refusal: Value = serde_json::from_slice(&read_body(&response)?).unwrap_or_default();
    let message = refusal["message"].as_str().map_or_else(|| format!("status {status}"), str::to_owned);
    Err(match status {
        413 => Error::QuotaExceeded(message),
        500.. => Error::Unavailable(message),
        _ => Error::Internal(message),
    })
}

fn read_body(response: &IncomingResponse) -> Result<Vec<u8>> {
    body::read(&response.consume().expect("the body is taken once"), MAX_FILE_BYTES).map_err(unavailable)
}

/// Empty if the response has no such header.
fn header(response: &IncomingResponse, name: &str) -> String {
    let value = response.headers().get(name).into_iter().next().unwrap_or_default();
    String::from_utf8_lossy(&value).into_owned()
}

fn unavailable(cause: impl ToString) -> Error {
    Error::Unavailable(cause.to_string())
}
