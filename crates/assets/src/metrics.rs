//! Metrics of static files. Their handles are created once, so that a request needs no lookup.

use http::StatusCode;
use metrics::Counter;

const RESPONSES: &str = "onrush_assets_responses_total";
const OF_OTHER_VERSIONS: &str = "onrush_assets_other_version_files_total";
const READ: &str = "onrush_assets_read_bytes_total";

pub(crate) struct AssetMetrics {
    files: Counter,
    not_modified: Counter,
    redirects: Counter,
    refused: Counter,
    pub(crate) files_of_other_versions: Counter,
    pub(crate) read_bytes: Counter,
}

impl AssetMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new() -> Self {
        metrics::describe_counter!(
            RESPONSES,
            "requests that static files answered without a call, by `result`: `file`, `not_modified`, `redirect`, or \
             `refused` for a missing file and other client errors"
        );
        metrics::describe_counter!(OF_OTHER_VERSIONS, "files that only another version of their function had");
        metrics::describe_counter!(READ, metrics::Unit::Bytes, "bytes of files that were not in memory");
        Self {
            files: metrics::counter!(RESPONSES, "result" => "file"),
            not_modified: metrics::counter!(RESPONSES, "result" => "not_modified"),
            redirects: metrics::counter!(RESPONSES, "result" => "redirect"),
            refused: metrics::counter!(RESPONSES, "result" => "refused"),
            files_of_other_versions: metrics::counter!(OF_OTHER_VERSIONS),
            read_bytes: metrics::counter!(READ),
        }
    }

    pub(crate) fn count_response(&self, status: StatusCode) {
        let counter = match status.as_u16() {
            200..300 => &self.files,
            304 => &self.not_modified,
            300..400 => &self.redirects,
            _ => &self.refused,
        };
        counter.increment(1);
    }
}
