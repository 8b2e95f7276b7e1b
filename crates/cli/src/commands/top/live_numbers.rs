//! Reads live numbers from the API.

use std::{io, time::Duration};

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use http::Request;
use onrush_api::views::StatsView;
use onrush_types::Code;
use reqwest::Body;
use serde::{Deserialize, de::DeserializeOwned};
use tokio::sync::watch;
use tokio_util::{
    codec::{FramedRead, LinesCodec},
    io::StreamReader,
};

use crate::{
    client::{ApiClient, ConnectionOptions},
    error::CliError,
};

/// Documents are shorter, even with a thousand nodes.
const MAX_DOCUMENT_BYTES: usize = 4 << 20;

/// The pause before a lost connection is opened again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The newest numbers, and why there are no newer ones.
#[derive(Debug, Default)]
pub(super) struct LatestNumbers {
    pub(super) stats: Option<StatsView>,
    pub(super) problem: Option<String>,
}

/// The error that ends a stream.
#[derive(Deserialize)]
struct ErrorDocument {
    code: String,
    message: String,
}

/// The present numbers.
pub(super) async fn read_once(client: &ApiClient, functions: &[String]) -> Result<StatsView, CliError> {
    let response = client.send(request("/v1/stats", functions)?).await?;
    let text = response.bytes().await.map_err(|error| interrupted(&error))?;
    parse_document(&text)
}

/// A document every second.
pub(super) async fn stream_documents(
    client: &ApiClient,
    functions: &[String],
) -> Result<impl Stream<Item = Result<StatsView, CliError>> + Unpin + Send + use<>, CliError> {
    let response = client.send(request("/v1/stats?follow=true", functions)?).await?;
    let bytes = StreamReader::new(response.bytes_stream().map_err(io::Error::other).boxed());
    let lines = FramedRead::new(bytes, LinesCodec::new_with_max_length(MAX_DOCUMENT_BYTES));
    Ok(lines.map(|line| parse_document::<StatsView>(line.map_err(|error| interrupted(&error))?.as_bytes())))
}

/// Follows the numbers, and connects again when the connection is lost, until the receiver is dropped.
pub(super) async fn keep_latest(
    connection: &ConnectionOptions,
    functions: &[String],
    latest: watch::Sender<LatestNumbers>,
) {
    while !latest.is_closed() {
        let problem = match follow(connection, functions, &latest).await {
            Ok(()) => "the node has ended the stream".to_owned(),
            Err(error) => connection.explain(error).message().to_owned(),
        };
        latest.send_modify(|latest| latest.problem = Some(problem));
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn follow(
    connection: &ConnectionOptions,
    functions: &[String],
    latest: &watch::Sender<LatestNumbers>,
) -> Result<(), CliError> {
    let mut documents = stream_documents(&connection.connect().await?, functions).await?;
    while let Some(stats) = documents.next().await {
        let stats = Some(stats?);
        if latest.send(LatestNumbers { stats, problem: None }).is_err() {
            break;
        }
    }
    Ok(())
}

fn request(path: &str, functions: &[String]) -> Result<Request<Body>, CliError> {
    let separator = if path.contains('?') { '&' } else { '?' };
    let selected = if functions.is_empty() {
        String::new()
    } else {
        // Names need no encoding.
        format!("{separator}functions={}", functions.join(","))
    };
    let request = Request::builder().uri(format!("{path}{selected}")).body(Body::default());
    request.map_err(|error| CliError::internal(error.to_string()))
}

/// Reads one document of REST.
pub(in crate::commands) async fn read_document<T: DeserializeOwned>(
    client: &ApiClient,
    path: &str,
) -> Result<T, CliError> {
    let request = Request::builder().uri(path).body(Body::default());
    let response = client.send(request.map_err(|error| CliError::internal(error.to_string()))?).await?;
    parse_document(&response.bytes().await.map_err(|error| interrupted(&error))?)
}

fn parse_document<T: DeserializeOwned>(text: &[u8]) -> Result<T, CliError> {
    serde_json::from_slice(text).map_err(|error| match serde_json::from_slice::<ErrorDocument>(text) {
        Ok(document) => CliError::new(Code::from_name(&document.code).unwrap_or(Code::Internal), document.message),
        Err(_) => CliError::internal(format!("the node sent an invalid document: {error}")),
    })
}

fn interrupted(error: &dyn std::error::Error) -> CliError {
    CliError::new(Code::Unavailable, format!("the response broke off: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_document_of_a_stream_can_be_an_error() {
        let text = br#"{"code":"unauthenticated","message":"the token was revoked"}"#;
        let Err(CliError::Failed { code, message }) = parse_document::<StatsView>(text) else { panic!() };
        assert_eq!((code, message.as_str()), (Code::Unauthenticated, "the token was revoked"));
        assert!(parse_document::<StatsView>(b"{}").is_err());
    }

    #[test]
    fn selected_functions_are_part_of_the_query() {
        let uri = |path, functions: &[&str]| {
            let functions: Vec<_> = functions.iter().map(|name| (*name).to_owned()).collect();
            request(path, &functions).unwrap().uri().to_string()
        };
        assert_eq!(uri("/a", &[]), "/a");
        assert_eq!(uri("/a", &["x.default"]), "/a?functions=x.default");
        assert_eq!(uri("/a?b=c", &["x.default", "y.shop"]), "/a?b=c&functions=x.default,y.shop");
    }
}
