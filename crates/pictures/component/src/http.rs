//! Reads and writes envelopes through WASI.

use serde::{Serialize, de::DeserializeOwned};
use wasip2::{
    http::types::{Fields, IncomingBody, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam},
    io::streams::{InputStream, OutputStream, StreamError},
};

use crate::error::{Error, Result};

const MAX_BODY_BYTES: usize = 128 << 20;
const MAX_JSON_BYTES: usize = 1 << 20;

/// Small enough to stay in the processor's cache until it is copied.
const CHUNK_BYTES: usize = 128 << 10;

/// A request's body. Each file goes into a buffer of its own, because new memory costs more than copying.
pub struct Body {
    // Dropped before its parent.
    stream: InputStream,
    _body: IncomingBody,
    position: usize,
}

impl Body {
    pub fn open(request: &IncomingRequest) -> Self {
        let body = request.consume().expect("the body is taken once");
        Self { stream: body.stream().expect("the stream is taken once"), _body: body, position: 0 }
    }

    /// How many bytes were read.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Reads the beginning of an envelope.
    pub fn read_json<T: DeserializeOwned>(&mut self) -> Result<T> {
        let length = u32::from_be_bytes(self.read(4)?.as_chunks().0[0]) as usize;
        if length > MAX_JSON_BYTES {
            return Err(Error::invalid_option(format!("the options have more than {MAX_JSON_BYTES} bytes")));
        }
        serde_json::from_slice(&self.read(length)?)
            .map_err(|error| Error::invalid_option(format!("invalid options: {error}")))
    }

    pub fn read(&mut self, length: usize) -> Result<Vec<u8>> {
        self.append(Vec::new(), length)
    }

    pub fn append(&mut self, mut bytes: Vec<u8>, length: usize) -> Result<Vec<u8>> {
        if length > MAX_BODY_BYTES - self.position {
            return Err(Error::too_large(format!("picture and fonts have more than {} MiB", MAX_BODY_BYTES >> 20)));
        }
        self.position += length;
        let end = bytes.len() + length;
        bytes.reserve_exact(length);
        while bytes.len() < end {
            let chunk = self.stream.blocking_read((end - bytes.len()).min(CHUNK_BYTES) as u64);
            bytes.extend_from_slice(&chunk.map_err(|_| Error::damaged("the request ends too early"))?);
        }
        Ok(bytes)
    }
}

pub fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys are text")
}

/// The beginning of an envelope.
pub fn to_prefixed_json(value: &impl Serialize) -> Vec<u8> {
    let json = to_json(value);
    [&(json.len() as u32).to_be_bytes()[..], &json].concat()
}

/// A failure to write means that the node has stopped reading, so there is nothing to report to it.
pub fn reply(out: ResponseOutparam, status: u16, media_type: &str, parts: &[&[u8]]) {
    let length = parts.iter().map(|part| part.len()).sum::<usize>().to_string();
    let headers = [("content-type".to_owned(), media_type.into()), ("content-length".to_owned(), length.into())];
    let response = OutgoingResponse::new(Fields::from_list(&headers).expect("the headers are valid"));
    response.set_status_code(status).expect("the status is valid");
    let body = response.body().expect("the body is taken once");
    ResponseOutparam::set(out, Ok(response));

    let stream = body.write().expect("the stream is taken once");
    let written = parts.iter().try_for_each(|part| write(&stream, part));
    drop(stream);
    if written.is_ok() {
        let _ = OutgoingBody::finish(body, None);
    }
}

fn write(stream: &OutputStream, mut bytes: &[u8]) -> Result<(), StreamError> {
    while !bytes.is_empty() {
        stream.subscribe().block();
        let (chunk, rest) = bytes.split_at(stream.check_write()?.min(bytes.len() as u64) as usize);
        stream.write(chunk)?;
        bytes = rest;
    }
    Ok(())
}
