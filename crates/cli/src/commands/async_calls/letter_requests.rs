//! The requests of dead letters, for `dlq show`.

use futures::{StreamExt as _, stream};
use onrush_api::views::{AsyncCallView, StoredRequestView};
use onrush_proto::v1::{AsyncCall, DescribeCallRequest};
use serde::Serialize;

use crate::{
    client::ApiClient,
    error::CliError,
    output::{self, replace_control_characters},
};

/// How much of a body the table format shows.
const SHOWN_CHARS: usize = 2_000;

const CONCURRENT_READS: usize = 8;

/// A request, or why it is not shown: a token may list dead letters without the permission to read them.
pub(super) type LetterRequest = Result<StoredRequestView, String>;

pub(super) async fn read_all(client: &ApiClient, letters: &[AsyncCall]) -> Vec<LetterRequest> {
    let reads = stream::iter(letters).map(|letter| async {
        let request = client.calls().get_request(DescribeCallRequest { id: letter.id.clone() }).await;
        request.map(|reply| reply.into_inner().into()).map_err(|status| CliError::from(status).message().to_owned())
    });
    reads.buffered(CONCURRENT_READS).collect().await
}

pub(super) fn print_json(letters: Vec<AsyncCall>, requests: Vec<LetterRequest>) -> Result<(), CliError> {
    #[derive(Serialize)]
    struct Document {
        #[serde(flatten)]
        letter: AsyncCallView,
        request: Option<StoredRequestView>,
    }

    let documents = letters.into_iter().zip(requests);
    let documents = documents.map(|(letter, request)| Document { letter: letter.into(), request: request.ok() });
    output::print_json(&documents.collect::<Vec<_>>())
}

pub(super) fn describe(request: &LetterRequest) -> String {
    let line = |key: &str, text: &str| format!("  {key:<10}{}", replace_control_characters(text));
    let request = match request {
        Ok(request) => request,
        Err(why) => return line("request", &format!("not shown: {why}")),
    };

    let mut lines = vec![line("request", &format!("{} {}", request.method, request.path))];
    lines.extend(request.headers.iter().map(|(name, value)| line("header", &format!("{name}: {value}"))));
    let shown: String = request.body.iter().flat_map(|body| body.chars()).take(SHOWN_CHARS).collect();
    lines.extend(shown.lines().map(|text| line("body", text)));
    if (shown.len() as u64) < request.body_bytes {
        let size = output::format_bytes(request.body_bytes);
        lines.push(line("body", &format!("({size} in all, at /v1/calls/ID/request/body of the API)")));
    }
    lines.join("\n")
}
