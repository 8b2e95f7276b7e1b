//! [`NatsSource`] follows a stream for each trigger, with a durable consumer of its own.

use std::{future::pending, sync::Arc, time::Duration};

use async_nats::{
    Client,
    jetstream::{
        self, AckKind, Message,
        consumer::{AckPolicy, pull},
    },
};
use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _};
use onrush_calls::{Event, EventSink, EventSource};
use onrush_types::{Code, CodedError, InvocationId, TriggerSource};
use tokio::sync::{OnceCell, oneshot};
use tracing::warn;

use crate::{Config, headers::convert_headers};

/// After this time, the broker sends a message again whose call was refused.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);

/// The streams of the operator's servers.
pub struct NatsSource {
    config: Config,
    /// Connected with the first trigger. It connects again by itself.
    client: OnceCell<Client>,
}

impl NatsSource {
    /// A source with these settings.
    pub fn new(config: Config) -> Arc<Self> {
        Arc::new(Self { config, client: OnceCell::new() })
    }

    async fn connect(&self) -> Result<Client, String> {
        let connect = || async {
            let options = self.config.connect_options().await?;
            let client = options.connect(self.config.servers.clone()).await;
            client.map_err(|error| format!("[tune.nats] servers: {error}"))
        };
        self.client.get_or_try_init(connect).await.cloned()
    }

    /// Passes on messages as long as possible. Returns why it has ended.
    async fn consume(&self, events: &EventSink, stream: &str, subject: Option<&str>) -> Result<(), String> {
        let broker = jetstream::new(self.connect().await?);
        let consumer = pull::Config {
            durable_name: Some(format!("onrush_{}_{}", events.function().namespace, events.name())),
            ack_policy: AckPolicy::Explicit,
            ack_wait: self.config.accept_within,
            filter_subject: subject.unwrap_or_default().to_owned(),
            ..pull::Config::default()
        };
        let consumer = broker.create_consumer_on_stream(consumer, stream).await;
        let consumer = consumer.map_err(|error| format!("stream {stream}: {error}"))?;
        let messages = consumer.messages().await.map_err(|error| format!("stream {stream}: {error}"))?;

        // A task of its own, which finishes the messages in progress when this future is dropped, as it is when the
        // node hands over its lead. The broker would otherwise hold them back for `accept-within`.
        let (_guard, dropped) = oneshot::channel::<()>();
        let events = events.clone();
        let stream = stream.to_owned();
        let concurrent = self.config.concurrent;
        let task = tokio::spawn(async move {
            let messages = messages.take_until(dropped).map_err(|error| format!("stream {stream}: {error}"));
            messages.try_for_each_concurrent(concurrent, |message| accept(&events, &stream, message)).await
        });
        task.await.map_err(|error| error.to_string())?
    }
}

/// Accepts the call for a message, and tells the broker.
async fn accept(events: &EventSink, stream: &str, message: Message) -> Result<(), String> {
    let sequence = message.info().map_err(|error| error.to_string())?.stream_sequence;
    let event = Event {
        id: Some(format!("{stream} {sequence}")),
        headers: convert_headers(&message),
        body: message.payload.clone(),
    };
    let answer = match events.accept(InvocationId::new(), event).await {
        Ok(_) => AckKind::Ack,
        Err(error) if matches!(error.code, Code::BadRequest | Code::TooLarge) => {
            warn!(trigger = %events.name(), stream, sequence, %error, "message can never be accepted and is left out");
            AckKind::Term
        }
        Err(_) => AckKind::Nak(Some(REFUSED_PAUSE)),
    };
    message.ack_with(answer).await.map_err(|error| error.to_string())
}

#[async_trait]
impl EventSource for NatsSource {
    fn provides(&self, source: &TriggerSource) -> bool {
        matches!(source, TriggerSource::Nats(_))
    }

    async fn follow(&self, events: &EventSink) -> CodedError {
        let TriggerSource::Nats(nats) = events.source() else { return pending().await };
        if self.config.servers.is_empty() {
            warn!(trigger = %events.name(), "there is no NATS server: add it to [tune.nats] servers on all nodes");
            return pending().await;
        }
        let ended = self.consume(events, &nats.stream, nats.subject.as_deref()).await;
        CodedError { code: Code::Unavailable, why: ended.err().unwrap_or_else(|| "the stream has ended".to_owned()) }
    }
}
