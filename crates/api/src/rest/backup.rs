//! Backups, as the zip archive that `onrush backup` writes and `onrush restore` reads.

use std::{
    io::{self, Write},
    sync::{Arc, Mutex, PoisonError},
};

use axum::{body::Body, extract::State, response::IntoResponse};
use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use http::header;
use serde::Deserialize;
use tracing::warn;
use utoipa::IntoParams;
use zip::{
    CompressionMethod, ZipWriter,
    write::{SimpleFileOptions, StreamWriter},
};

use super::{
    endpoint::endpoints,
    input::{QueryParams, parse_flag},
    openapi::schemas::Errors,
};
use crate::{Api, ApiError, BackupOptions, BackupStream};

endpoints! {
    create_backup => BackUp,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct BackupQuery {
    /// Whether to include the content of objects. Default: unless it is in an S3 service.
    #[serde(deserialize_with = "parse_optional_flag")]
    objects: Option<bool>,
    /// Omits objects and code without an intact copy, and lists them in the archive's `manifest.json`.
    #[serde(deserialize_with = "parse_flag")]
    skip_unreadable: bool,
}

fn parse_optional_flag<'de, D: serde::Deserializer<'de>>(value: D) -> Result<Option<bool>, D::Error> {
    parse_flag(value).map(Some)
}

/// Returns a backup, as a file for `onrush restore`.
///
/// After an error the response breaks off, and the node logs the reason. `restore` refuses such a file.
#[utoipa::path(
    post, path = "/v1/backup",
    params(BackupQuery),
    responses(
        (status = 200, description = "The backup", body = Value, content_type = "application/zip"),
        Errors<400, 500, 503>,
    ),
)]
async fn create_backup(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<BackupQuery>,
) -> Result<impl IntoResponse, ApiError> {
    let options = BackupOptions { with_objects: query.objects, skips_unreadable: query.skip_unreadable };
    let body = zip_body(api.backup(options).await?);
    Ok(([(header::CONTENT_TYPE, "application/zip"), (header::CACHE_CONTROL, "no-store")], body))
}

fn zip_body(chunks: BackupStream) -> Body {
    let output = SharedBuffer::default();
    let zip = ZipWriter::new_stream(output.clone());
    let archive = StreamingArchive { chunks, zip, output, current_file: String::new() };
    let bytes = stream::try_unfold(Some(archive), |archive| async move {
        match archive {
            Some(archive) => Box::pin(archive.advance()).await.map(Some),
            None => Ok(None),
        }
    });
    Body::from_stream(bytes.inspect_err(|error| warn!(%error, "backup failed")))
}

struct StreamingArchive {
    chunks: BackupStream,
    zip: ZipWriter<StreamWriter<SharedBuffer>>,
    /// What `zip` has written and the client has not got yet.
    output: SharedBuffer,
    current_file: String,
}

impl StreamingArchive {
    /// The next bytes, and the archive unless they are its last ones. Its directory is sent only after all files.
    async fn advance(mut self) -> io::Result<(Bytes, Option<Self>)> {
        let Some((file, data)) = self.chunks.try_next().await.map_err(io::Error::other)? else {
            self.zip.finish()?;
            return Ok((self.output.take(), None));
        };
        if file != self.current_file {
            let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored).large_file(true);
            self.zip.start_file(&file, options)?;
            self.current_file = file;
        }
        self.zip.write_all(&data)?;
        Ok((self.output.take(), Some(self)))
    }
}

/// `ZipWriter` owns its writer, and does not lend it out safely.
#[derive(Clone, Default)]
struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

impl SharedBuffer {
    fn take(&self) -> Bytes {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner)).into()
    }
}

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use onrush_kv::StoreError;
    use onrush_types::Code;
    use zip::ZipArchive;

    use super::*;

    /// The bytes that a client gets, and whether the response is complete.
    async fn download(error: Option<StoreError>) -> (io::Cursor<Vec<u8>>, bool) {
        let chunks = [("a", "1"), ("a", "2"), ("b/c", "")].map(|(file, data)| Ok((file.to_owned(), Bytes::from(data))));
        let body = zip_body(stream::iter(chunks.into_iter().chain(error.map(Err))).boxed());
        let frames: Vec<_> = body.into_data_stream().collect().await;
        let is_complete = frames.iter().all(Result::is_ok);
        (io::Cursor::new(frames.into_iter().flatten().flatten().collect()), is_complete)
    }

    #[tokio::test]
    async fn chunks_become_the_files_of_an_archive() {
        let (bytes, is_complete) = download(None).await;
        let mut archive = ZipArchive::new(bytes).unwrap();
        assert_eq!((is_complete, archive.len()), (true, 2));
        assert_eq!(io::read_to_string(archive.by_name("a").unwrap()).unwrap(), "12");
    }

    #[tokio::test]
    async fn a_failed_backup_is_not_an_archive() {
        let (bytes, is_complete) = download(Some(StoreError::new(Code::Unavailable, "no copy"))).await;
        assert!(!is_complete && ZipArchive::new(bytes).is_err());
    }
}
