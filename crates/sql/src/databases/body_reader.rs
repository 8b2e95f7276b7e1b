//! Reads the bodies of requests, within a limit for the memory of the large ones.

use std::sync::Arc;

use http_body::Body as _;
use http_body_util::BodyExt as _;
use onrush_invoke::Body;
use onrush_system::ByteBudget;
use onrush_types::Code;

use crate::{MAX_BYTES, SqlError};

/// Bodies up to this size never wait.
const SMALL_BYTES: usize = 64 << 10;

/// The memory of all larger ones.
const TOTAL_BYTES: usize = 2 * MAX_BYTES;

pub(super) struct BodyReader(Arc<ByteBudget>);

impl BodyReader {
    pub(super) fn new() -> Self {
        Self(ByteBudget::named("sql_requests", TOTAL_BYTES as u64))
    }

    /// A large body waits unread until there is memory for all of it, or for the maximum if its length is unknown.
    pub(super) async fn read(&self, mut body: Body) -> Result<Vec<u8>, SqlError> {
        let declared = body.size_hint().exact().map(|length| usize::try_from(length).unwrap_or(usize::MAX));
        let mut content = Vec::new();
        let mut reservation = None;
        loop {
            let length = content.len().max(declared.unwrap_or(0));
            if length > MAX_BYTES {
                return Err(SqlError::new(Code::TooLarge, format!("the body is larger than {MAX_BYTES} bytes")));
            }
            if length > SMALL_BYTES && reservation.is_none() {
                reservation = Some(self.0.wait_for_lease(declared.unwrap_or(MAX_BYTES) as u64).await);
            }
            content.reserve_exact(length - content.len());

            let Some(frame) = body.frame().await else { return Ok(content) };
            let frame = frame.map_err(|error| SqlError::new(error.code, error.message))?;
            content.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use bytes::Bytes;
    use futures::{StreamExt as _, poll, stream};
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    fn whole(length: usize) -> Body {
        Body::whole(vec![b'x'; length])
    }

    fn never_ending(length: usize) -> Body {
        let first = stream::iter([Ok::<_, onrush_invoke::BodyError>(Frame::data(Bytes::from(vec![b'x'; length])))]);
        Body::stream(StreamBody::new(first.chain(stream::pending())))
    }

    #[tokio::test]
    async fn large_bodies_wait_for_memory_and_small_ones_do_not() {
        let reader = BodyReader::new();
        let mut slow: Vec<_> = (0..2).map(|_| Box::pin(reader.read(never_ending(SMALL_BYTES + 1)))).collect();
        for read in &mut slow {
            assert!(poll!(read).is_pending());
        }

        let mut large = pin!(reader.read(whole(SMALL_BYTES + 1)));
        assert!(poll!(&mut large).is_pending());
        assert_eq!(reader.read(whole(SMALL_BYTES)).await.unwrap().len(), SMALL_BYTES);
        assert_eq!(reader.read(never_ending(MAX_BYTES + 1)).await.unwrap_err().code, Code::TooLarge);

        slow.pop();
        assert_eq!(large.await.unwrap().len(), SMALL_BYTES + 1);
    }
}
