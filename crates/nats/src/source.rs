//! [`NatsSource`] follows a stream for each trigger, with a durable consumer of its own.

use std::{
    convert::Infallible,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use async_nats::{
    Client,
    connection::State,
    jetstream::{
        self, AckKind, Context, Message,
        consumer::{AckPolicy, PullConsumer, pull},
        stream::RetentionPolicy,
    },
};
use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _};
use onrush_async_calls::{Event, EventSink, EventSource};
use onrush_types::{Code, CodedError, InvocationId, TriggerSource};
use tokio::{
    sync::{OnceCell, oneshot},
    time::sleep,
};
use tracing::warn;

use crate::{
    Config,
    fetch::{PendingMessages, fetch_messages},
    headers::{MessageHeaders, convert_headers},
    metrics,
    unreadable::UnreadableMessages,
};

/// After this time, the broker sends a message again whose call was refused.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);

/// The same for a message above the limit, which an operator has to raise.
const TOO_LARGE_PAUSE: Duration = Duration::from_secs(30);

/// How often a trigger checks the connection.
const CONNECTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

const DISCONNECTED: &str = "the connection to [tune.nats] servers is lost; trying to connect again";

/// The streams of the operator's servers.
pub struct NatsSource {
    config: Config,
    /// Connected with the first trigger. It connects again by itself.
    client: OnceCell<Client>,
}

impl NatsSource {
    /// A source with these settings.
    pub fn new(config: Config) -> Arc<Self> {
        metrics::describe();
        Arc::new(Self { config, client: OnceCell::new() })
    }

    async fn connect(&self) -> Result<Client, String> {
        if self.config.servers.is_empty() {
            return Err("there is no NATS server: add it to [tune.nats] servers on all nodes".to_owned());
        }
        let connect = || async {
            let options = self.config.connect_options().await?;
            let client = options.connect(self.config.servers.clone()).await;
            client.map_err(|error| format!("[tune.nats] servers: {error}"))
        };
        let client = self.client.get_or_try_init(connect).await?;
        if client.connection_state() == State::Disconnected { Err(DISCONNECTED.to_owned()) } else { Ok(client.clone()) }
    }

    /// Passes on messages as long as possible. Returns why it has ended.
    async fn consume(&self, events: &EventSink, stream: &str, subject: Option<&str>) -> Result<(), String> {
        let client = self.connect().await?;
        let broker = jetstream::new(client.clone());
        let consumer = pull::Config {
            durable_name: Some(format!("onrush_{}_{}", events.function().namespace, events.name())),
            ack_policy: AckPolicy::Explicit,
            ack_wait: self.config.accept_within,
            filter_subject: subject.unwrap_or_default().to_owned(),
            ..pull::Config::default()
        };
        let connects = count_connects(&client);
        let consumer = broker.create_consumer_on_stream(consumer, stream).await;
        let consumer = consumer.map_err(|error| format!("stream {stream}: {error}"))?;
        events.report_working();

        // A task of its own, which finishes the messages in progress when this future is dropped, as it is when the
        // node hands over its lead. The broker would otherwise hold them back for `accept-within`.
        let (_guard, dropped) = oneshot::channel::<()>();
        let sink = events.clone();
        let stream = stream.to_owned();
        let concurrent = self.config.concurrent;
        let pending = Arc::new(PendingMessages::new(events));
        let messages = fetch_messages(consumer.clone(), events.clone(), Arc::clone(&pending));
        let task = tokio::spawn(async move {
            let messages = messages.take_until(dropped).map_err(|error| format!("stream {stream}: {error}"));
            messages.try_for_each_concurrent(concurrent, |message| accept(&sink, &stream, message)).await
        });
        tokio::select! {
            ended = task => ended.map_err(|error| error.to_string())?,
            why = pending.follow(&consumer) => Err(why),
            never = report_connection(&client, events) => match never {},
            never = recover_after_reconnects(&broker, &consumer, events, connects) => match never {},
        }
    }
}

fn count_connects(client: &Client) -> u64 {
    client.statistics().connects.load(Ordering::Relaxed)
}

/// A message with unreadable headers shows only as a new connection: see [`crate::unreadable`].
async fn recover_after_reconnects(
    broker: &Context,
    consumer: &PullConsumer,
    events: &EventSink,
    mut known_connects: u64,
) -> Infallible {
    loop {
        sleep(CONNECTION_CHECK_INTERVAL).await;
        let connects = count_connects(&broker.client());
        if std::mem::replace(&mut known_connects, connects) == connects {
            continue;
        }
        if let Err(error) = accept_unreadable(broker, consumer, events).await {
            warn!(trigger = %events.name(), error, "cannot check for messages with invalid headers after a reconnect");
        }
    }
}

async fn accept_unreadable(broker: &Context, consumer: &PullConsumer, events: &EventSink) -> Result<(), String> {
    let info = consumer.get_info().await.map_err(|error| error.to_string())?;
    let stream = &info.stream_name;
    let mut unreadable = UnreadableMessages::new(broker, &info);
    while let Some(message) = unreadable.next().await? {
        let sequence = message.info().map_err(|error| error.to_string())?.stream_sequence;
        warn!(trigger = %events.name(), stream, sequence, "message has invalid headers, which are left out");
        events
            .report_refusal(&format!("message {sequence} of stream {stream} has invalid headers, which were left out"));
        accept(events, stream, message).await?;
    }
    Ok(())
}

/// Reports a lost connection, which the stream of messages notices only after half a minute.
async fn report_connection(client: &Client, events: &EventSink) -> Infallible {
    let mut was_connected = true;
    loop {
        sleep(CONNECTION_CHECK_INTERVAL).await;
        let is_connected = client.connection_state() == State::Connected;
        if !is_connected {
            events.report_failure(DISCONNECTED);
        } else if !was_connected {
            events.report_working();
        }
        was_connected = is_connected;
    }
}

/// Accepts the call for a message, and tells the broker.
async fn accept(events: &EventSink, stream: &str, message: Message) -> Result<(), String> {
    let info = message.info().map_err(|error| error.to_string())?;
    let sequence = info.stream_sequence;
    let is_redelivery = info.delivered > 1;
    let MessageHeaders { headers, depth } = convert_headers(&message);
    let event = Event {
        // A stream that is created again uses the same numbers.
        id: Some(format!("{stream} {sequence} {}", info.published.unix_timestamp_nanos())),
        ignores_changes: true,
        depth,
        query: None,
        headers,
        body: message.payload.clone(),
    };

    let answer = match events.accept(InvocationId::new(), event).await {
        Ok(_) => AckKind::Ack,
        Err(_) if message.payload.len() > events.max_body() => {
            refuse_too_large(events, stream, sequence, &message).await
        }
        Err(error) => {
            // The sink counts these as the sender's fault, but the message will hold up the trigger.
            if matches!(error.code, Code::BadRequest | Code::TooLarge) {
                events.report_failure(&format!("message {sequence} of stream {stream} is postponed: {}", error.why));
            }
            AckKind::Nak(Some(REFUSED_PAUSE))
        }
    };
    let outcome = match answer {
        AckKind::Ack => "accepted",
        AckKind::Term => "skipped",
        _ => "postponed",
    };
    metrics::count_message(outcome, is_redelivery);
    message.ack_with(answer).await.map_err(|error| error.to_string())
}

/// Skips a message only if its stream keeps it. Work queues and streams of interest would delete it.
async fn refuse_too_large(events: &EventSink, stream: &str, sequence: u64, message: &Message) -> AckKind {
    let found = message.context.get_stream(stream).await;
    let is_kept = found.is_ok_and(|found| found.cached_info().config.retention == RetentionPolicy::Limits);
    let bytes = message.payload.len();
    let problem = format!("message {sequence} of stream {stream} has {bytes} bytes, more than [tune.calls] max-body");
    if !is_kept {
        events.report_failure(&format!("{problem}; it waits in the stream until the limit is raised or it is deleted"));
        return AckKind::Nak(Some(TOO_LARGE_PAUSE));
    }
    events.report_refusal(&format!("{problem}; it was skipped, read it with `nats stream get {stream} {sequence}`"));
    warn!(trigger = %events.name(), stream, sequence, bytes, "message is too large, and stays in its stream");
    AckKind::Term
}

#[async_trait]
impl EventSource for NatsSource {
    fn provides(&self, source: &TriggerSource) -> bool {
        matches!(source, TriggerSource::Nats(_))
    }

    async fn follow(&self, events: &EventSink) -> CodedError {
        let TriggerSource::Nats(nats) = events.source() else { return pending().await };
        let ended = self.consume(events, &nats.stream, nats.subject.as_deref()).await;
        CodedError { code: Code::Unavailable, why: ended.err().unwrap_or_else(|| "the stream has ended".to_owned()) }
    }
}
