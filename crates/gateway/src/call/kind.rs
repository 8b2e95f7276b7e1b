//! Chooses how a request for a function is answered.

use std::sync::Arc;

use onrush_filters::ShareDecision;
use onrush_invoke::{InvokeError, Reply};
use onrush_stats::AnswerSource;

use super::{
    CallTime, FunctionCall,
    async_request::AsyncRequest,
    early_reply::{EarlyLookup, look_up},
    files::{DOWNLOAD_LIMIT, find_file},
    stream_limit,
    upgrade::UpgradeRequest,
};
use crate::{
    call_log::CallLogEntry, client_connection::ClientConnection, gateway::Gateway, picture::PictureCall,
    reply_body::StreamLimit, upgrade_offer::refuse_other_protocols,
};

/// How a call is served. A reply of any kind can also subscribe its client to a channel.
pub(super) enum CallKind<'g> {
    /// A static file, a picture, or a stored or shared reply.
    Ready(Reply, StreamLimit),
    /// The connection changes to another protocol.
    Upgrade(UpgradeRequest),
    /// The call is stored before it runs.
    Async(AsyncRequest<'g>),
    /// With the filters' decision about sharing, if that needs no body.
    Plain(Option<ShareDecision>),
}

impl<'g> CallKind<'g> {
    /// The first kind that fits.
    pub(super) async fn choose(
        gateway: &'g Gateway,
        client: &ClientConnection,
        call: &mut FunctionCall<'_>,
        time: CallTime,
        log: &mut CallLogEntry,
    ) -> Result<Self, InvokeError> {
        if let Some(picture) = call.parts.extensions.remove::<Arc<PictureCall>>() {
            return Ok(Self::Ready(Box::pin(picture.answer(gateway, client, time.deadline)).await?, DOWNLOAD_LIMIT));
        }
        if let Some(file) = find_file(gateway, call, time).await? {
            log.source = AnswerSource::File;
            return Ok(Self::Ready(file, DOWNLOAD_LIMIT));
        }
        if let Some(upgrade) = UpgradeRequest::take_from(call) {
            return Ok(Self::Upgrade(upgrade));
        }
        refuse_other_protocols(&call.parts.method, call.upgrade.as_ref())?;
        if let Some(request) = AsyncRequest::of(gateway, call) {
            return Ok(Self::Async(request));
        }
        Ok(match look_up(gateway, client, call, time, log).await? {
            EarlyLookup::Found(reply) => {
                Self::Ready(reply, stream_limit(gateway, call.target.streaming, time.deadline))
            }
            EarlyLookup::Miss(share) => Self::Plain(share),
        })
    }
}
