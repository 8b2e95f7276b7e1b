//! The built-in component, and the messages of one call of it.
//!
//! Request and reply are the length of a JSON text in four bytes, that text, and the files that it describes.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::LazyLock,
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use http::{Method, Request, StatusCode, header::CONTENT_LENGTH};
use http_body::Frame;
use http_body_util::StreamBody;
use onrush_invoke::{
    Body, BodyError, Deadline, Invoke, InvokeError,
    headers::{
        CALLER,
        depth::{DEPTH, MAX_DEPTH},
    },
};
use onrush_types::{ArtifactRef, Digest, FunctionName, FunctionSpec, Label, RuntimeKind};
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::{
    card::Card,
    error::{PictureError, Refusal, internal},
    fonts::Fonts,
    job::{MAX_RESULT_BYTES, built_in_call},
    options::Output,
};

/// The name under which the component runs in each namespace.
pub const COMPONENT_NAME: &str = "onrush-pictures";

/// The name under which it sets text.
pub const TEXT_NAME: &str = "onrush-text";

/// The calls for which an instance keeps its fonts.
const TEXT_CALLS: u32 = 1_000;

static CODE: &[u8] = include_bytes!("../prebuilt/component.wasm");

/// Lazy, so that a node without pictures never reads the code.
pub(crate) static DIGEST: LazyLock<Digest> = LazyLock::new(|| Digest(Sha256::digest(CODE).into()));

/// Beside a larger document, copying the fonts costs little, and its memory would stay with the instance.
const MAX_TEXT_BYTES: usize = 256 << 10;

const MEMORY_BYTES: u64 = 512 << 20;

/// Of one call, which goes on if its requests give up: a later one then finds the results.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The component's limits. It may use nothing else, and each call gets a fresh instance.
pub fn component_spec() -> FunctionSpec {
    let mut spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: *DIGEST, size: CODE.len() as u64 });
    spec.limits.memory = MEMORY_BYTES;
    spec.limits.timeout = TIMEOUT;
    spec
}

/// The same for calls that only set text. They never get a photo, so they may share an instance.
pub fn text_spec() -> FunctionSpec {
    let mut spec = component_spec();
    spec.limits.reuse = TEXT_CALLS;
    spec
}

/// Returns a file in `directory` with the component, for the compiler. Blocks, and must not run concurrently.
///
/// # Errors
/// The disk's.
pub fn write_component(directory: &Path) -> io::Result<PathBuf> {
    let path = directory.join("component.wasm");
    if !fs::read(&path).is_ok_and(|code| code == CODE) {
        fs::create_dir_all(directory)?;
        onrush_system::replace_file(&path, CODE)?;
    }
    Ok(path)
}

/// One call of the component.
pub(crate) struct RenderRequest<'r> {
    pub(crate) namespace: &'r Label,
    /// An original, or its master.
    pub(crate) source: Card,
    pub(crate) fonts: &'r Fonts,
    pub(crate) outputs: Vec<&'r Output>,
    pub(crate) wants_master: bool,
    /// A running call waits for it, and may hold the last permit of the node.
    pub(crate) is_nested: bool,
    /// A node that is still compiling the component refuses it with `behind`.
    pub(crate) may_move: bool,
}

pub(crate) enum RenderedOutput {
    Made {
        media_type: String,
        content: Bytes,
    },
    /// The input is a master with too few pixels for this output.
    NeedsSource,
    Refused(Refusal),
}

pub(crate) struct Rendered {
    /// Format and size of the original, as JSON.
    pub(crate) info: Bytes,
    /// Whether the pixels of an original were decoded.
    pub(crate) is_decoded: bool,
    pub(crate) outputs: Vec<RenderedOutput>,
    pub(crate) master: Option<Bytes>,
}

#[derive(Deserialize)]
struct ReplyHead {
    info: serde_json::Value,
    #[serde(default)]
    decoded: bool,
    #[serde(default)]
    outputs: Vec<OutputHead>,
    master: Option<usize>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum OutputHead {
    Refused {
        error: Refusal,
    },
    Made {
        #[serde(rename = "type")]
        media_type: String,
        length: usize,
    },
}

impl RenderRequest<'_> {
    pub(crate) async fn send(self, worker: &dyn Invoke) -> Result<Rendered, PictureError> {
        let typeset = self.set_text(worker).await?;
        let fonts = if typeset.is_some() { &[][..] } else { &self.fonts.files[..] };
        let head = json!({
            "parts": self.source.parts,
            "typeset": typeset.as_ref().map(Bytes::len),
            "master": self.wants_master,
            "outputs": self.outputs,
        });
        let files = self.source.parts.iter().map(|part| part.file.clone()).chain(typeset).collect();
        let reply = self.call(worker, COMPONENT_NAME, head, fonts, files).await?;
        let rendered = read_reply(reply).filter(|rendered| rendered.outputs.len() == self.outputs.len());
        Ok(rendered.ok_or_else(|| internal("invalid reply of the component"))?)
    }

    /// `None` if the call that draws must have the fonts. That one also decides what a refusal means for each output.
    async fn set_text(&self, worker: &dyn Invoke) -> Result<Option<Bytes>, PictureError> {
        if self.fonts.files.is_empty()
            || self.source.document.len() > MAX_TEXT_BYTES
            || !self.source.has_separate_text()
        {
            return Ok(None);
        }
        let head = json!({ "fonts_name": Digest(self.fonts.digest).to_string() });
        let mut outcome = self.call(worker, TEXT_NAME, head.clone(), &[], Vec::new()).await;
        if matches!(&outcome, Err(PictureError::Refused(refusal)) if refusal.code == "needs_fonts") {
            outcome = self.call(worker, TEXT_NAME, head, &self.fonts.files, Vec::new()).await;
        }
        match outcome {
            Err(PictureError::Refused(_)) => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Sends the source, the fonts and further files, without copying them. Returns the reply.
    async fn call(
        &self,
        worker: &dyn Invoke,
        name: &str,
        mut head: serde_json::Value,
        fonts: &[Bytes],
        files: Vec<Bytes>,
    ) -> Result<Bytes, PictureError> {
        head["source"] = self.source.document.len().into();
        head["fonts"] = fonts.iter().map(Bytes::len).collect();
        head["language"] = self.fonts.language.clone().into();
        let head = head.to_string();
        let head = Bytes::from([&(head.len() as u32).to_be_bytes()[..], head.as_bytes()].concat());
        let pieces = [&[head, self.source.document.clone()], fonts, &files].concat();

        let mut request = Request::builder().method(Method::POST).uri("http://pictures.onrush.internal/");
        request = request.header(CONTENT_LENGTH, pieces.iter().map(Bytes::len).sum::<usize>());
        if self.is_nested {
            // It calls nothing, so it takes the permits of the deepest calls.
            request = request.header(CALLER, COMPONENT_NAME).header(DEPTH, MAX_DEPTH);
        }
        let frames: Vec<Result<_, BodyError>> = pieces.into_iter().map(|piece| Ok(Frame::data(piece))).collect();
        let request = request.body(Body::stream(StreamBody::new(futures::stream::iter(frames)))).map_err(internal)?;

        let function = FunctionName::new(self.namespace.clone(), name.parse().map_err(internal)?);
        let mut call = built_in_call(function, request, Deadline::after(TIMEOUT));
        call.target.fallback.other_node = self.may_move;
        let (head, body) = worker.invoke(call).await?.response.into_parts();
        let reply = body.collect(MAX_RESULT_BYTES).await.map_err(InvokeError::from)?;
        if head.status != StatusCode::OK {
            return Err(Refusal::read(head.status, &reply)?.into());
        }
        Ok(reply)
    }
}

fn read_reply(mut reply: Bytes) -> Option<Rendered> {
    let head_length = reply.try_get_u32().ok()? as usize;
    let mut take = |length: usize| (length <= reply.len()).then(|| reply.split_to(length));
    let head: ReplyHead = serde_json::from_slice(&take(head_length)?).ok()?;

    let mut outputs = Vec::new();
    for output in head.outputs {
        outputs.push(match output {
            // A copy, or a small result in a cache would keep the whole reply in memory.
            OutputHead::Made { media_type, length } => {
                RenderedOutput::Made { media_type, content: Bytes::copy_from_slice(&take(length)?) }
            }
            OutputHead::Refused { error } if error.code == "needs_source" => RenderedOutput::NeedsSource,
            OutputHead::Refused { error } => RenderedOutput::Refused(error),
        });
    }
    let master = head.master.and_then(take);
    Some(Rendered { info: head.info.to_string().into(), is_decoded: head.decoded, outputs, master })
}
