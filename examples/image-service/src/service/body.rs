//! Reads and writes whole bodies.

use wasip2::{
    http::types::{IncomingBody, OutgoingBody},
    io::streams::{OutputStream, StreamError},
};

const CHUNK_BYTES: u64 = 256 << 10;

/// Why a body could not be read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("it has more than {0} bytes")]
    TooLong(usize),
    #[error("it is incomplete: {0}")]
    Incomplete(String),
}

pub fn read(body: &IncomingBody, max_bytes: usize) -> Result<Vec<u8>, BodyError> {
    let stream = body.stream().expect("the stream is taken once");
    let mut bytes = Vec::new();
    loop {
        match stream.blocking_read(CHUNK_BYTES) {
            Ok(chunk) if bytes.len() + chunk.len() > max_bytes => return Err(BodyError::TooLong(max_bytes)),
            Ok(chunk) => bytes.extend_from_slice(&chunk),
            Err(StreamError::Closed) => return Ok(bytes),
            Err(StreamError::LastOperationFailed(error)) => return Err(BodyError::Incomplete(error.to_debug_string())),
        }
    }
}

/// Writes and ends a body. A failure means that the receiver has stopped reading, so there is nothing to report to it.
pub fn write(body: OutgoingBody, bytes: &[u8]) {
    let written = write_stream(&body.write().expect("the stream is taken once"), bytes);
    if written.is_ok() {
        let _ = OutgoingBody::finish(body, None);
    }
}

fn write_stream(stream: &OutputStream, mut bytes: &[u8]) -> Result<(), StreamError> {
    while !bytes.is_empty() {
        stream.subscribe().block();
        let permitted = stream.check_write()?.min(bytes.len() as u64);
        let (chunk, rest) = bytes.split_at(permitted as usize);
        stream.write(chunk)?;
        bytes = rest;
    }
    Ok(())
}
