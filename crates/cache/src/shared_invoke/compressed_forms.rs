//! Keeps the compressed forms of stored replies, so that a route with `compress` compresses each only once.
//!
//! A hit that finds no form gets the plain reply, which the filter compresses, and has the form made in the background.

use std::sync::Arc;

use http::{HeaderMap, Method, Response, header};
use http_body_util::BodyExt as _;
use onrush_invoke::{Body, Compression, Reply, SharingOptions};
use tokio::time::Instant;

use super::{CacheContext, CachingInvoke};
use crate::{byte_range::wants_range, cacheability::ReplyHead, cached_reply::CachedReply};

/// Approximate memory of an encoder.
const ENCODER_BYTES: u64 = 1 << 20;

impl CachingInvoke {
    /// Answers a call with a stored reply. Ranges refer to its plain form.
    pub(super) fn serve_stored(
        &self,
        reply: &Arc<CachedReply>,
        sharing: &SharingOptions,
        method: &Method,
        request: &HeaderMap,
        now: Instant,
    ) -> Reply {
        let compression = sharing.compression.filter(|_| !wants_range(method, request));
        let form = compression.and_then(|compression| {
            let form = self.context.replies.find_form(reply, compression);
            if form.is_none() {
                start_compression(&self.context, reply, compression);
            }
            form
        });
        form.as_ref().unwrap_or(reply).to_hit(method, request, now, (self.load)())
    }
}

/// Does nothing if the node lacks memory or slots for it. A later hit then tries again.
fn start_compression(context: &Arc<CacheContext>, reply: &Arc<CachedReply>, compression: Compression) {
    if reply.head.headers.contains_key(header::CONTENT_ENCODING) {
        return;
    }
    let Some(plain) = reply.try_begin_compression() else { return };
    // The result is collected, and then copied.
    let bytes = 2 * u64::from(reply.weight()) + ENCODER_BYTES;
    let slot = Arc::clone(&context.refresh_slots).try_acquire_owned().ok();
    let Some(permits) = slot.zip(context.memory.try_lease(bytes)) else { return reply.end_compression() };
    context.replies.make_room_for_readers();

    let context = Arc::clone(context);
    let reply = Arc::clone(reply);
    tokio::spawn(async move {
        // A reply without such a form keeps its claim, so that further hits start nothing.
        if store_form(&context, &reply, compression, plain).await.is_some() {
            reply.end_compression();
        }
        drop(permits);
    });
}

/// `None` if the reply is not to be compressed.
async fn store_form(
    context: &CacheContext,
    reply: &CachedReply,
    compression: Compression,
    plain: Response<Body>,
) -> Option<()> {
    let (head, mut body) = (context.deps.compress)(compression, plain).await.into_parts();
    head.headers.get(header::CONTENT_ENCODING)?;
    let mut compressed = Vec::with_capacity(reply.weight() as usize);
    while let Some(frame) = body.frame().await {
        compressed.extend_from_slice(&frame.ok()?.into_data().unwrap_or_default());
    }
    let content = context.replies.copy_body(&compressed);
    drop(compressed);

    let form = reply.with_content(&ReplyHead::new(head.status, head.headers), content);
    let retention = reply.lifetime.retention(reply.head.has_validator(), context.config.keep_stale);
    context.replies.insert_form(form, compression, retention);
    Some(())
}
