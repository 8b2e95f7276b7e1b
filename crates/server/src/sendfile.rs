//! Sends hot buffers to plain-text connections with `sendfile`, which saves the kernel a copy for each response.
//!
//! hyper passes only byte slices to a connection, so a registered buffer is recognised by its address. Once it is hot,
//! it is copied into a file in memory. Bytes that a filter or TLS has changed have another address, and are written as
//! usual.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io::{self, IoSlice, Write as _},
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use onrush_system::OpenFiles;
use parking_lot::Mutex;
use rustix::{
    fs::{MemfdFlags, memfd_create, sendfile},
    net::{SendAncillaryBuffer, SendFlags, sendmsg},
};
use tokio::{io::Interest, net::TcpStream};
use tracing::debug;

pub(crate) use self::fast_client::ClientSpeed;

mod fast_client; // more unsent bytes for clients that read quickly

/// Copying fewer bytes costs as much as a second system call and the lookup. The default frames of HTTP/2 are below it.
const MIN_BYTES: usize = (16 << 10) + 1;

/// A buffer gets a file after this many writes. That bounds the cost of files that are evicted before they are used.
const HOT_WRITES: u32 = 64;

/// Maximum number of files. The oldest is evicted, and its buffer must become hot again.
const MAX_FILES: usize = 64;

/// The buffers that may be sent with `sendfile`, and the files of the hot ones.
#[derive(Debug, Default)]
pub struct SendfileCache(Mutex<BufferTable>);

#[derive(Debug, Default)]
struct BufferTable {
    by_address: BTreeMap<usize, BufferState>,
    /// Owns the files, the oldest first, each with the address of its buffer.
    files: VecDeque<(usize, Arc<File>)>,
}

#[derive(Debug)]
struct BufferState {
    /// Keeps the address from being reused while it is in the table.
    content: Bytes,
    writes: u32,
    file: Weak<File>,
}

/// Removes its buffer from the table when the last reference to it is dropped.
struct RegisteredBuffer {
    content: Bytes,
    cache: Arc<SendfileCache>,
}

/// Where a file has the bytes of a slice.
struct FilePosition {
    file: Arc<File>,
    offset: u64,
}

impl SendfileCache {
    /// Returns the same bytes. They stay registered as long as the result, or any part of it, is referenced. The thread
    /// of a connection copies a hot buffer, so it should not exceed a few MiB.
    pub fn register(self: &Arc<Self>, content: Bytes) -> Bytes {
        if content.len() < MIN_BYTES {
            return content;
        }
        // An allocation of its own, so that no other registered buffer overlaps it.
        let content = Bytes::from(Vec::from(content));
        let state = BufferState { content: content.clone(), writes: 0, file: Weak::new() };
        self.0.lock().by_address.insert(content.as_ptr().addr(), state);
        Bytes::from_owner(RegisteredBuffer { content, cache: Arc::clone(self) })
    }

    /// Writes the start of `slices`. `None` if the caller must write them as usual.
    pub(crate) fn poll_write(
        &self,
        socket: &TcpStream,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Option<Poll<io::Result<usize>>> {
        let index = slices.iter().position(|slice| slice.len() >= MIN_BYTES)?;
        let FilePosition { file, mut offset } = self.find_file(&slices[index])?;
        let head = &slices[..index];
        Some(poll_send(socket, cx, || {
            if head.iter().all(|slice| slice.is_empty()) {
                return sendfile(socket, &file, Some(&mut offset), slices[index].len());
            }
            // The head shares a segment with the content, which is the caller's next write.
            sendmsg(socket, head, &mut SendAncillaryBuffer::default(), SendFlags::MORE | SendFlags::NOSIGNAL)
        }))
    }

    /// Counts a write of `slice`, and creates the file of a buffer that has become hot.
    fn find_file(&self, slice: &[u8]) -> Option<FilePosition> {
        let mut table = self.0.lock();
        let (&address, state) = table.by_address.range_mut(..=slice.as_ptr().addr()).next_back()?;
        let offset = slice.as_ptr().addr() - address;
        if offset + slice.len() > state.content.len() {
            return None;
        }
        if let Some(file) = state.file.upgrade() {
            return Some(FilePosition { file, offset: offset as u64 });
        }
        state.writes += 1;
        if state.writes < HOT_WRITES {
            return None;
        }

        state.writes = 0;
        let content = state.content.clone();
        drop(table);
        match create_file(&content) {
            Ok(file) => self.0.lock().add_file(address, file),
            Err(error) => debug!(%error, "no file for sendfile, copying instead"),
        }
        None
    }
}

impl BufferTable {
    fn add_file(&mut self, address: usize, file: File) {
        let Some(state) = self.by_address.get_mut(&address) else { return };
        let file = Arc::new(file);
        state.file = Arc::downgrade(&file);
        if self.files.len() == MAX_FILES {
            self.files.pop_front();
        }
        self.files.push_back((address, file));
    }
}

impl AsRef<[u8]> for RegisteredBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

impl Drop for RegisteredBuffer {
    fn drop(&mut self) {
        let address = self.content.as_ptr().addr();
        let mut table = self.cache.0.lock();
        table.by_address.remove(&address);
        table.files.retain(|(owner, _)| *owner != address);
    }
}

/// The file is never written again, because sockets refer to its pages until the peer has acknowledged them.
fn create_file(content: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create("onrush-sendfile", MemfdFlags::CLOEXEC)?);
    if !OpenFiles::below(&file).allows_ingress() {
        return Err(io::Error::other("the last open files are kept for storage"));
    }
    file.write_all(content)?;
    Ok(file)
}

fn poll_send(
    socket: &TcpStream,
    cx: &mut Context<'_>,
    mut send: impl FnMut() -> rustix::io::Result<usize>,
) -> Poll<io::Result<usize>> {
    loop {
        ready!(socket.poll_write_ready(cx))?;
        match socket.try_io(Interest::WRITABLE, || Ok(send()?)) {
            // Unlike a write, `sendfile` is interrupted by a signal even if it does not block.
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            result => return Poll::Ready(result),
        }
    }
}

#[cfg(test)]
mod tests;
