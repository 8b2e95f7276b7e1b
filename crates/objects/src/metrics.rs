//! Metrics of objects. Their handles are created once.

use metrics::{Counter, Gauge, Unit, describe_counter, describe_gauge};
use onrush_blobs::BlobUsage;

const UPLOADS: &str = "onrush_objects_uploads_total";
const UPLOADED: &str = "onrush_objects_uploaded_bytes_total";
const DOWNLOADS: &str = "onrush_objects_downloads_total";
const DOWNLOADED: &str = "onrush_objects_downloaded_bytes_total";
const COPIES: &str = "onrush_objects_copies";
const COPIED: &str = "onrush_objects_copied_bytes";

pub(crate) struct ObjectMetrics {
    uploads: Counter,
    uploaded_bytes: Counter,
    downloads: Counter,
    downloaded_bytes: Counter,
    copies: Gauge,
    copied_bytes: Gauge,
}

impl ObjectMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new() -> Self {
        describe_counter!(UPLOADS, "objects that were stored through this node");
        describe_counter!(UPLOADED, Unit::Bytes, "size of the objects that were stored through this node");
        describe_counter!(DOWNLOADS, "objects and ranges of objects that were read through this node");
        describe_counter!(DOWNLOADED, Unit::Bytes, "bytes of objects that were read through this node");
        describe_gauge!(COPIES, "copies of objects on the disk of this node");
        describe_gauge!(COPIED, Unit::Bytes, "size of the copies of objects on the disk of this node");
        Self {
            uploads: metrics::counter!(UPLOADS),
            uploaded_bytes: metrics::counter!(UPLOADED),
            downloads: metrics::counter!(DOWNLOADS),
            downloaded_bytes: metrics::counter!(DOWNLOADED),
            copies: metrics::gauge!(COPIES),
            copied_bytes: metrics::gauge!(COPIED),
        }
    }

    pub(crate) fn count_upload(&self, bytes: u64) {
        self.uploads.increment(1);
        self.uploaded_bytes.increment(bytes);
    }

    pub(crate) fn count_download(&self, bytes: u64) {
        self.downloads.increment(1);
        self.downloaded_bytes.increment(bytes);
    }

    pub(crate) fn set_usage(&self, usage: BlobUsage) {
        self.copies.set(usage.blobs as f64);
        self.copied_bytes.set(usage.bytes as f64);
    }
}
