//! One client's position in its channels, whichever protocol carries the events.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::time::{Instant, Sleep, sleep};

use crate::{
    EventKind,
    budget::HeldPermit,
    metrics::ChannelMetrics,
    ring::{Cursor, RingItem, RingReader, StartPoint, StoredEvent},
};

/// A connection is never silent for twice this time, so that proxies with a timeout of a minute keep it.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(25);

/// What a subscriber's connection sends next.
pub(crate) enum Delivery {
    /// The subscription has started without a gap. Its id lets a client resume before it has received any event.
    Started,
    Event(Arc<StoredEvent>),
    /// The client may have missed events.
    Reset,
    KeepAlive,
    /// The connection must close, because the client reads too slowly.
    Overrun,
    /// The connection must close, because it was displaced, or its node drains or cannot reach the channel's owner.
    Revoked,
    /// The connection must close, because the credentials that admitted it are no longer valid.
    Unauthorized,
}

/// A held client. [`EventStream`](crate::EventStream) and [`websocket`](crate::websocket) send its events.
pub struct Subscriber {
    channels: Vec<(RingReader, Cursor)>,
    /// Channels take turns, so that a busy one does not starve the others.
    next_channel: usize,
    has_started: bool,
    has_gap: bool,
    /// When the function that admitted the client was called.
    called_at: Instant,
    /// Earlier resets do not concern a client that does not resume.
    is_new: bool,
    is_idle: bool,
    keep_alive: Pin<Box<Sleep>>,
    permit: HeldPermit,
    /// Completes when the credentials of the client are no longer valid.
    pub(crate) unauthorized: Option<BoxFuture<'static, ()>>,
    metrics: Arc<ChannelMetrics>,
}

impl Subscriber {
    pub(crate) fn new(
        readers: impl Iterator<Item = (RingReader, StartPoint)>,
        called_at: Instant,
        is_new: bool,
        permit: HeldPermit,
        metrics: Arc<ChannelMetrics>,
    ) -> Self {
        Self {
            channels: readers.map(|(reader, start)| (reader, Cursor::Starting(start))).collect(),
            next_channel: 0,
            has_started: false,
            has_gap: false,
            called_at,
            is_new,
            is_idle: true,
            keep_alive: Box::pin(sleep(KEEP_ALIVE_INTERVAL)),
            permit,
            unauthorized: None,
            metrics,
        }
    }

    /// Whether the id of an event is also the subscriber's, so that all subscribers can share its encoding.
    pub(crate) const fn has_one_channel(&self) -> bool {
        self.channels.len() == 1
    }

    /// The id with which the client resumes after the last delivery.
    pub(crate) fn id(&self) -> String {
        let ids = self.channels.iter().map(|(_, cursor)| match cursor {
            Cursor::Reading { last, .. } => last.to_string(),
            Cursor::Starting(_) => String::new(),
        });
        ids.collect::<Vec<_>>().join(",")
    }

    /// Must not be polled after a delivery that closes the connection.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Delivery> {
        if self.permit.poll_revoked(cx).is_ready() {
            return Poll::Ready(Delivery::Revoked);
        }
        if let Some(unauthorized) = &mut self.unauthorized
            && unauthorized.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(Delivery::Unauthorized);
        }
        let polled = if self.has_started { self.poll_channels(cx) } else { self.poll_start(cx) };
        let Poll::Ready(delivery) = polled else { return self.poll_keep_alive(cx) };
        match delivery {
            Delivery::Event(_) => self.metrics.delivered.increment(1),
            Delivery::Reset => self.metrics.resets.increment(1),
            Delivery::Overrun => self.metrics.closed_slow.increment(1),
            Delivery::Started | Delivery::KeepAlive | Delivery::Revoked | Delivery::Unauthorized => {}
        }
        self.is_idle = false;
        Poll::Ready(delivery)
    }

    /// Waits for a position in every channel, because each id contains all of them.
    fn poll_start(&mut self, cx: &Context<'_>) -> Poll<Delivery> {
        for (reader, cursor) in &mut self.channels {
            if matches!(cursor, Cursor::Starting(_)) {
                match ready!(reader.poll_item(cursor, self.called_at, cx)) {
                    RingItem::Unreachable => return Poll::Ready(Delivery::Revoked),
                    item => self.has_gap |= matches!(item, RingItem::Positioned { has_gap: true }),
                }
            }
        }
        self.has_started = true;
        Poll::Ready(if self.has_gap { Delivery::Reset } else { Delivery::Started })
    }

    fn poll_channels(&mut self, cx: &Context<'_>) -> Poll<Delivery> {
        let count = self.channels.len();
        for _ in 0..count {
            self.next_channel = (self.next_channel + 1) % count;
            let (reader, cursor) = &mut self.channels[self.next_channel];
            while let Poll::Ready(item) = reader.poll_item(cursor, self.called_at, cx) {
                return Poll::Ready(match item {
                    RingItem::Positioned { has_gap: false } => continue,
                    RingItem::Positioned { has_gap: true } => Delivery::Reset,
                    RingItem::Event(event) if event.kind != EventKind::Reset => Delivery::Event(event),
                    RingItem::Event(reset) if self.is_new && reset.published_at < self.called_at => continue,
                    RingItem::Event(_) => Delivery::Reset,
                    RingItem::Overrun => Delivery::Overrun,
                    RingItem::Unreachable => Delivery::Revoked,
                });
            }
        }
        Poll::Pending
    }

    /// Deliveries only clear a flag: resetting the timer for each would take a lock of the runtime.
    fn poll_keep_alive(&mut self, cx: &mut Context<'_>) -> Poll<Delivery> {
        loop {
            ready!(self.keep_alive.as_mut().poll(cx));
            self.keep_alive.as_mut().reset(Instant::now() + KEEP_ALIVE_INTERVAL);
            if std::mem::replace(&mut self.is_idle, true) {
                return Poll::Ready(Delivery::KeepAlive);
            }
        }
    }
}
