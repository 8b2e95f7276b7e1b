//! The open bodies and outgoing requests of a call. JavaScript refers to them by number.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
};

use wasip2::{
    http::types::{FutureIncomingResponse, IncomingBody, OutgoingBody},
    io::streams::{InputStream, OutputStream, StreamError},
};

thread_local! {
    static HANDLES: RefCell<BTreeMap<u32, Handle>> = const { RefCell::new(BTreeMap::new()) };
    static LAST_ID: Cell<u32> = const { Cell::new(0) };
}

pub(crate) enum Handle {
    Source(Source),
    Sink(Sink),
    Exchange(FutureIncomingResponse),
}

/// A body that is read. The stream comes first, because WASI wants it dropped before its body.
pub(crate) struct Source {
    pub(crate) stream: InputStream,
    _body: IncomingBody,
}

/// A body that is written. Dropping it aborts the body.
pub(crate) struct Sink {
    pub(crate) stream: OutputStream,
    body: OutgoingBody,
}

impl Source {
    pub(crate) fn open(body: IncomingBody) -> Option<Self> {
        Some(Self { stream: body.stream().ok()?, _body: body })
    }
}

impl Sink {
    pub(crate) fn open(body: OutgoingBody) -> Option<Self> {
        Some(Self { stream: body.write().ok()?, body })
    }

    /// Writes what the host takes without waiting, and returns its length.
    pub(crate) fn write_available(&self, bytes: &[u8]) -> Result<usize, StreamError> {
        let mut written = 0;
        while written < bytes.len() {
            let length = (bytes.len() - written).min(usize::try_from(self.stream.check_write()?).unwrap_or(usize::MAX));
            if length == 0 {
                break;
            }
            self.stream.write(&bytes[written..written + length])?;
            written += length;
        }
        Ok(written)
    }

    /// Blocks until everything is written. Returns false if the reader has gone.
    pub(crate) fn write_all(&self, mut bytes: &[u8]) -> bool {
        while let Ok(written) = self.write_available(bytes) {
            bytes = &bytes[written..];
            if bytes.is_empty() {
                return true;
            }
            self.stream.subscribe().block();
        }
        false
    }

    /// Returns false if the body does not have the length that its head declares.
    pub(crate) fn finish(self) -> bool {
        drop(self.stream);
        OutgoingBody::finish(self.body, None).is_ok()
    }
}

/// Numbers are not reused, so a handle that an earlier call has kept refers to nothing.
pub(crate) fn insert(handle: Handle) -> u32 {
    let id = LAST_ID.get().wrapping_add(1);
    LAST_ID.set(id);
    HANDLES.with_borrow_mut(|handles| handles.insert(id, handle));
    id
}

pub(crate) fn with<T>(id: u32, work: impl FnOnce(Option<&Handle>) -> T) -> T {
    HANDLES.with_borrow(|handles| work(handles.get(&id)))
}

pub(crate) fn remove(id: u32) -> Option<Handle> {
    HANDLES.with_borrow_mut(|handles| handles.remove(&id))
}

pub(crate) fn clear() {
    drop(HANDLES.take());
}
