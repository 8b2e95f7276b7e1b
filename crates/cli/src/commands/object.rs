//! `object put|get|list|delete|sign`.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use http::{
    HeaderMap, HeaderValue,
    header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, ETAG},
};
use onrush_client::{ListedObject, ObjectOptions, SignOptions, SignedParameters, SignedUrl};
use onrush_types::Digest;
use reqwest::{Body, Response};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio_util::io::ReaderStream;

use super::{
    CommandContext,
    invoke::{copy_body, write_to_file},
    kv::store_name,
};
use crate::{
    args::{
        ObjectCommand, ObjectDeleteArgs, ObjectGetArgs, ObjectListArgs, ObjectPutArgs, ObjectSignArgs, OutputFormat,
    },
    error::CliError,
    output::{self, replace_control_characters},
    progress::ProgressReporter,
};

/// Size of the chunks in which a file is read.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// Media types by the ending of a file's name. For others, use `--type`.
const MEDIA_TYPES: [(&str, &str); 24] = [
    ("avif", "image/avif"),
    ("css", "text/css; charset=utf-8"),
    ("csv", "text/csv; charset=utf-8"),
    ("gif", "image/gif"),
    ("htm", "text/html; charset=utf-8"),
    ("html", "text/html; charset=utf-8"),
    ("ico", "image/x-icon"),
    ("jpeg", "image/jpeg"),
    ("jpg", "image/jpeg"),
    ("js", "text/javascript; charset=utf-8"),
    ("json", "application/json"),
    ("md", "text/markdown; charset=utf-8"),
    ("mp3", "audio/mpeg"),
    ("mp4", "video/mp4"),
    ("pdf", "application/pdf"),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
    ("txt", "text/plain; charset=utf-8"),
    ("wasm", "application/wasm"),
    ("webm", "video/webm"),
    ("webp", "image/webp"),
    ("woff2", "font/woff2"),
    ("xml", "application/xml"),
    ("zip", "application/zip"),
];

pub(super) async fn run(context: &CommandContext, command: &ObjectCommand) -> Result<(), CliError> {
    match command {
        ObjectCommand::Put(args) => put(context, args).await,
        ObjectCommand::Get(args) => get(context, args).await,
        ObjectCommand::List(args) => list(context, args).await,
        ObjectCommand::Delete(args) => delete(context, args).await,
        ObjectCommand::Sign(args) => sign(context, args).await,
    }
}

async fn put(context: &CommandContext, args: &ObjectPutArgs) -> Result<(), CliError> {
    let store = store_name(&args.store.name, context.namespace.as_deref())?;
    let (bytes, size) = open_file(&args.file).await?;
    let objects = context.connect().await?.objects(&store.to_string())?;
    let progress = ProgressReporter::new(context.format);
    if let Some(size) = size {
        progress.start_upload(&args.key, "", size);
    }
    let sent = Arc::new(AtomicU64::new(0));
    let body = Body::wrap_stream(count_bytes(bytes, &sent, &progress));
    let content_type = args.content_type.clone().unwrap_or_else(|| HeaderValue::from_static(media_type(&args.file)));
    let options = ObjectOptions { content_type: Some(content_type), ttl: args.ttl, size };
    let digest = objects.put_with(&args.key, body, options, stored_headers(args)).await?;
    drop(progress);
    let size = sent.load(Relaxed);
    match context.format {
        OutputFormat::Json => output::print_json(&json!({
            "key": args.key, "store": store.name, "namespace": store.namespace, "size": size,
            "digest": digest,
        })),
        OutputFormat::Table => output::print_line(format_args!(
            "stored {} in store {store} ({})",
            replace_control_characters(&args.key),
            output::format_bytes(size)
        )),
    }
}

fn stored_headers(args: &ObjectPutArgs) -> HeaderMap {
    let headers = [
        (CONTENT_DISPOSITION, &args.content_disposition),
        (CONTENT_ENCODING, &args.content_encoding),
        (CACHE_CONTROL, &args.cache_control),
    ];
    headers.into_iter().filter_map(|(name, value)| Some((name, value.clone()?))).collect()
}

type FileStream = BoxStream<'static, std::io::Result<Bytes>>;

/// The bytes of a file or of standard input, and their number if it is known.
async fn open_file(path: &Path) -> Result<(FileStream, Option<u64>), CliError> {
    if path == Path::new("-") {
        return Ok((ReaderStream::with_capacity(tokio::io::stdin(), CHUNK_BYTES).boxed(), None));
    }
    let convert_error = |error| CliError::bad_request(format!("{}: {error}", path.display()));
    let file = tokio::fs::File::open(path).await.map_err(convert_error)?;
    let metadata = file.metadata().await.map_err(convert_error)?;
    if metadata.is_dir() {
        return Err(CliError::bad_request(format!("{} is a directory; expected a file", path.display())));
    }
    // Pipes and devices have no size.
    let size = metadata.is_file().then_some(metadata.len());
    Ok((ReaderStream::with_capacity(file, CHUNK_BYTES).boxed(), size))
}

fn count_bytes(bytes: FileStream, sent: &Arc<AtomicU64>, progress: &ProgressReporter) -> FileStream {
    let sent = Arc::clone(sent);
    let bar = match progress {
        ProgressReporter::Bar(bar) => Some(bar.clone()),
        ProgressReporter::Lines(_) | ProgressReporter::Silent => None,
    };
    let count = move |chunk: &Bytes| {
        sent.fetch_add(chunk.len() as u64, Relaxed);
        if let Some(bar) = &bar {
            bar.inc(chunk.len() as u64);
        }
    };
    bytes.inspect_ok(count).boxed()
}

fn media_type(path: &Path) -> &'static str {
    let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
    let known = MEDIA_TYPES.iter().find(|(known, _)| known.eq_ignore_ascii_case(ending));
    known.map_or("application/octet-stream", |(_, media_type)| media_type)
}

async fn get(context: &CommandContext, args: &ObjectGetArgs) -> Result<(), CliError> {
    let store = store_name(&args.store.name, context.namespace.as_deref())?;
    let response = context.connect().await?.objects(&store.to_string())?.get(&args.key).await?;
    let Some(digest) = digest_of(&response) else { return write_body(response, args.output.as_deref()).await };
    let is_damaged = Arc::new(AtomicBool::new(false));
    let written = write_body(verify_body(response, digest, Arc::clone(&is_damaged)), args.output.as_deref()).await;
    if is_damaged.load(Relaxed) {
        let key = replace_control_characters(&args.key);
        return Err(CliError::internal(format!("the bytes received for {key} do not match its sha256; try again")));
    }
    written
}

async fn write_body(response: Response, output: Option<&Path>) -> Result<(), CliError> {
    match output {
        Some(file) => write_to_file(response, file).await,
        None => copy_body(response, std::io::stdout()).await.map(drop),
    }
}

/// The sha256 in the entity tag, unless a proxy has replaced that.
fn digest_of(response: &Response) -> Option<Digest> {
    response.headers().get(ETAG)?.to_str().ok()?.trim_start_matches("W/").trim_matches('"').parse().ok()
}

/// The same body. If it has another digest, it ends with an error, so that no file is replaced by it.
fn verify_body(response: Response, digest: Digest, is_damaged: Arc<AtomicBool>) -> Response {
    let mut hasher = Sha256::new();
    let check = move |chunk: Option<reqwest::Result<Bytes>>| match chunk {
        Some(chunk) => chunk.inspect(|chunk| hasher.update(chunk)).map_err(std::io::Error::other),
        None if Digest(hasher.finalize_reset().into()) == digest => Ok(Bytes::new()),
        None => {
            is_damaged.store(true, Relaxed);
            Err(std::io::ErrorKind::InvalidData.into())
        }
    };
    let chunks = response.bytes_stream().map(Some).chain(stream::iter([None])).map(check);
    http::Response::new(Body::wrap_stream(chunks)).into()
}

async fn list(context: &CommandContext, args: &ObjectListArgs) -> Result<(), CliError> {
    let store = store_name(&args.store.name, context.namespace.as_deref())?;
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let objects = context.connect().await?.objects(&store.to_string())?.list(prefix).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&objects),
        OutputFormat::Table if objects.is_empty() => {
            output::print_note(format_args!("no such objects in store {store}; add one: onrush object put KEY FILE"));
            Ok(())
        }
        OutputFormat::Table => {
            let row = |object: ListedObject| {
                let ListedObject { key, size, content_type, modified_ms, .. } = object;
                let size = output::format_bytes(size);
                [replace_control_characters(&key), size, content_type, output::format_age(modified_ms)]
            };
            output::print_line(output::format_table(["KEY", "SIZE", "TYPE", "AGE"], objects.into_iter().map(row)))
        }
    }
}

async fn delete(context: &CommandContext, args: &ObjectDeleteArgs) -> Result<(), CliError> {
    let store = store_name(&args.store.name, context.namespace.as_deref())?;
    context.connect().await?.objects(&store.to_string())?.delete(&args.key).await?;
    match context.format {
        OutputFormat::Json => {
            output::print_json(&json!({ "key": args.key, "store": store.name, "namespace": store.namespace }))
        }
        OutputFormat::Table => {
            output::print_line(format_args!("deleted {} in store {store}", replace_control_characters(&args.key)))
        }
    }
}

async fn sign(context: &CommandContext, args: &ObjectSignArgs) -> Result<(), CliError> {
    let store = store_name(&args.store.name, context.namespace.as_deref())?;
    let client = context.connect().await?;
    let options = if args.put {
        SignOptions::Put { max_size: args.max.map(|max| max.as_u64()), content_type: args.content_type.clone() }
    } else {
        SignOptions::Get
    };
    let parameters = SignedParameters { filename: args.filename.clone(), ttl: args.ttl, once: args.once };
    let signed = client.objects(&store.to_string())?.sign_with(&args.key, args.validity, &options, &parameters).await?;
    let gateway = super::deploy::find_gateway_url(&client).await?;
    let SignedUrl { url: path, expires } = signed;
    let url = format!("{gateway}{path}");
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "url": url, "path": path, "expires": expires })),
        OutputFormat::Table => output::print_line(url),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_type_of_a_file_follows_from_its_name() {
        assert_eq!(media_type(Path::new("a/b.JPG")), "image/jpeg");
        assert_eq!(media_type(Path::new("html")), "application/octet-stream");
        assert_eq!(media_type(Path::new("-")), "application/octet-stream");
    }

    #[tokio::test]
    async fn a_download_with_another_digest_replaces_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("copy");
        let tag = format!("\"{}\"", Digest(Sha256::digest(b"right").into()));
        for body in ["right", "wrong"] {
            let response = Response::from(http::Response::builder().header(ETAG, &tag).body(body).unwrap());
            let digest = digest_of(&response).unwrap();
            let written = write_body(verify_body(response, digest, Arc::default()), Some(&file)).await;
            assert_eq!(written.is_ok(), body == "right");
            assert_eq!(std::fs::read_to_string(&file).unwrap(), "right");
        }
    }
}
