//! One WebSocket: sends the events of its channels, and calls the function for one message at a time.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io::{self, IoSlice},
    mem::MaybeUninit,
    ops::ControlFlow::{self, Break, Continue},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use futures::future::BoxFuture;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf},
    time::timeout,
};
use tracing::debug;

use super::{
    MessageHandler, SocketEvent,
    frames::{BINARY, CLOSE, ClientFrame, CloseReason, FrameReader, PING, PONG, TEXT, encode_header},
};
use crate::{Subscriber, ring::StoredEvent, subscriber::Delivery};

/// How long a client may read nothing while there is something to send.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of headers and payloads in one write.
const MAX_PIECES: usize = 64;

/// A write takes no further event beyond this size, because a slow client keeps all of it in memory.
const FULL_WRITE_BYTES: usize = 32 << 10;

const CALL_FAILED: CloseReason = CloseReason { code: 1011, text: "the call for the message failed" };
const UNAUTHORIZED: CloseReason = CloseReason { code: 1008, text: "the credentials are no longer valid" };
const REVOKED: CloseReason = CloseReason { code: 1012, text: "reconnect" };
const RESET: CloseReason = CloseReason { code: 1012, text: "reset" };
const OVERRUN: CloseReason = CloseReason { code: 1013, text: "the client reads too slowly" };

/// A WebSocket after its handshake.
pub struct WebSocket {
    subscriber: Subscriber,
    has_envelopes: bool,
    handler: Option<Box<dyn MessageHandler>>,
    /// While a call runs, nothing is read from the client.
    call: Option<BoxFuture<'static, Result<Vec<SocketEvent>, String>>>,
    reader: FrameReader,
    output: VecDeque<Bytes>,
    /// What the function is told at the end.
    last_event: SocketEvent,
}

impl WebSocket {
    /// Without a handler, a message of the client closes the connection.
    pub fn new(subscriber: Subscriber, has_envelopes: bool, handler: Option<Box<dyn MessageHandler>>) -> Self {
        Self {
            subscriber,
            has_envelopes,
            reader: FrameReader::new(handler.is_some()),
            handler,
            call: None,
            output: VecDeque::new(),
            last_event: SocketEvent::Disconnect,
        }
    }

    /// Closes the connection when `unauthorized` completes.
    pub fn close_when(&mut self, unauthorized: BoxFuture<'static, ()>) {
        self.subscriber.unauthorized = Some(unauthorized);
    }

    /// Sends `initial`, and serves the connection until it ends.
    pub async fn serve<T: AsyncRead + AsyncWrite + Unpin>(mut self, mut socket: T, initial: Vec<SocketEvent>) {
        let mut flow = self.send_events(initial);
        while flow.is_continue() && self.flush(&mut socket).await.is_ok() {
            flow = poll_fn(|cx| self.poll_output(&mut socket, cx)).await;
        }

        let close = async {
            self.flush(&mut socket).await?;
            socket.shutdown().await?;
            // Closing with unread input would send a reset, and the client could lose the close frame.
            if self.last_event == SocketEvent::Disconnect {
                tokio::io::copy(&mut socket, &mut tokio::io::sink()).await?;
            }
            io::Result::Ok(())
        };
        Box::pin(timeout(CLOSE_TIMEOUT, close)).await.ok();
        drop(socket);
        drop(self.subscriber);
        if let Some(call) = self.call {
            call.await.ok();
        }
        if let Some(handler) = self.handler {
            handler.handle(self.last_event).await.ok();
        }
    }

    /// Ready when there is output, or with `Break` when the connection ends after it.
    fn poll_output<T: AsyncRead + Unpin>(&mut self, socket: &mut T, cx: &mut Context<'_>) -> Poll<ControlFlow<()>> {
        // Each side has half of a write, so that neither starves the other.
        while self.output.len() < MAX_PIECES / 2
            && let Poll::Ready(flow) = self.poll_client(socket, cx)
        {
            if flow.is_break() {
                return Poll::Ready(flow);
            }
        }
        let limit = self.output.len() + MAX_PIECES / 2;
        let mut event_bytes = 0;
        while self.output.len() < limit
            && event_bytes < FULL_WRITE_BYTES
            && let Poll::Ready(delivery) = self.subscriber.poll_next(cx)
        {
            if let Delivery::Event(event) = &delivery {
                event_bytes += event.data.len();
            }
            if self.deliver(delivery).is_break() {
                return Poll::Ready(Break(()));
            }
        }
        if self.output.is_empty() { Poll::Pending } else { Poll::Ready(Continue(())) }
    }

    /// Advances by one response of the function, one frame of the client, or one read.
    fn poll_client<T: AsyncRead + Unpin>(&mut self, socket: &mut T, cx: &mut Context<'_>) -> Poll<ControlFlow<()>> {
        if let Some(call) = &mut self.call {
            let outcome = ready!(call.as_mut().poll(cx));
            self.call = None;
            return Poll::Ready(match outcome {
                Ok(events) => self.send_events(events),
                Err(error) => {
                    debug!(%error, "call for a message failed, closing its WebSocket");
                    self.close(CALL_FAILED)
                }
            });
        }
        match self.reader.check_progress().and_then(|()| self.reader.next_frame()) {
            Ok(Some(frame)) => return Poll::Ready(self.receive(frame)),
            Ok(None) => {}
            Err(reason) => return Poll::Ready(self.close(reason)),
        }

        let mut bytes = [MaybeUninit::uninit(); 8 << 10];
        let mut buffer = ReadBuf::uninit(&mut bytes);
        if ready!(Pin::new(socket).poll_read(cx, &mut buffer)).is_err() || buffer.filled().is_empty() {
            return Poll::Ready(Break(()));
        }
        self.reader.push(buffer.filled());
        Poll::Ready(Continue(()))
    }

    fn receive(&mut self, frame: ClientFrame) -> ControlFlow<()> {
        match frame {
            ClientFrame::Ping(payload) => self.send(PONG, payload),
            ClientFrame::Event(SocketEvent::Close(payload)) => {
                self.last_event = SocketEvent::Close(payload.clone());
                self.send(CLOSE, payload);
                return Break(());
            }
            ClientFrame::Event(message) => self.call = self.handler.as_ref().map(|handler| handler.handle(message)),
        }
        Continue(())
    }

    fn deliver(&mut self, delivery: Delivery) -> ControlFlow<()> {
        match delivery {
            Delivery::Event(event) if !self.has_envelopes => self.send(TEXT, event.data.clone()),
            Delivery::Event(event) if self.subscriber.has_one_channel() => {
                let shared = event.as_envelope.get_or_init(|| encode_envelope(&event.id.to_string(), &event));
                self.send(TEXT, shared.clone());
            }
            Delivery::Event(event) => self.send(TEXT, encode_envelope(&self.subscriber.id(), &event)),
            Delivery::Started if self.has_envelopes => self.send_notice("open"),
            Delivery::Started => {}
            Delivery::Reset if self.has_envelopes => self.send_notice("reset"),
            Delivery::Reset => return self.close(RESET),
            Delivery::KeepAlive => self.send(PING, Bytes::new()),
            Delivery::Overrun => return self.close(OVERRUN),
            Delivery::Revoked => return self.close(REVOKED),
            Delivery::Unauthorized => return self.close(UNAUTHORIZED),
        }
        Continue(())
    }

    fn send_notice(&mut self, name: &str) {
        self.send(TEXT, serde_json::json!({ "event": name, "id": self.subscriber.id() }).to_string().into());
    }

    fn send_events(&mut self, events: Vec<SocketEvent>) -> ControlFlow<()> {
        for event in events {
            match event {
                SocketEvent::Text(data) if self.has_envelopes => {
                    let envelope = serde_json::json!({ "event": "message", "data": String::from_utf8_lossy(&data) });
                    self.send(TEXT, envelope.to_string().into());
                }
                SocketEvent::Text(data) => self.send(TEXT, data),
                SocketEvent::Binary(data) => self.send(BINARY, data),
                SocketEvent::Close(payload) => {
                    self.send(CLOSE, payload);
                    return Break(());
                }
                SocketEvent::Disconnect => return Break(()),
            }
        }
        Continue(())
    }

    fn close(&mut self, reason: CloseReason) -> ControlFlow<()> {
        self.send(CLOSE, reason.to_payload());
        Break(())
    }

    fn send(&mut self, opcode: u8, payload: Bytes) {
        self.output.push_back(encode_header(opcode, payload.len()));
        if !payload.is_empty() {
            self.output.push_back(payload);
        }
    }

    async fn flush<T: AsyncWrite + Unpin>(&mut self, socket: &mut T) -> io::Result<()> {
        while !self.output.is_empty() {
            let output = &self.output;
            let write = poll_fn(|cx| {
                let mut slices = [IoSlice::new(&[]); MAX_PIECES];
                slices.iter_mut().zip(output).for_each(|(slice, piece)| *slice = IoSlice::new(piece));
                Pin::new(&mut *socket).poll_write_vectored(cx, &slices[..output.len().min(MAX_PIECES)])
            });
            let written = timeout(WRITE_TIMEOUT, write).await??;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.consume(written);
        }
        self.output.shrink_to(4);
        timeout(WRITE_TIMEOUT, socket.flush()).await?
    }

    fn consume(&mut self, mut written: usize) {
        while let Some(piece) = self.output.front_mut() {
            if written < piece.len() {
                return piece.advance(written);
            }
            written -= piece.len();
            self.output.pop_front();
        }
    }
}

fn encode_envelope(id: &str, event: &StoredEvent) -> Bytes {
    serde_json::json!({ "event": "message", "id": id, "data": String::from_utf8_lossy(&event.data) }).to_string().into()
}
