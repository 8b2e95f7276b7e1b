//! Merges streams that are each in order, and keeps one item of each in memory.

use futures::{Stream, StreamExt as _, stream};

/// The items of all streams by their key. Each item waits until all other streams have a later one, or have ended.
pub fn merge_sorted<T, S: Stream<Item = T> + Unpin>(streams: Vec<S>, key: fn(&T) -> u64) -> impl Stream<Item = T> {
    let sources: Vec<_> = streams.into_iter().map(|stream| (stream, None)).collect();
    stream::unfold(sources, move |mut sources| async move {
        for (stream, head) in sources.iter_mut().filter(|(_, head)| head.is_none()) {
            *head = stream.next().await;
        }
        sources.retain(|(_, head)| head.is_some());
        let (_, first) = sources.iter_mut().min_by_key(|(_, head)| head.as_ref().map(key))?;
        Some((first.take()?, sources))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn items_come_in_order_also_from_an_endless_stream() {
        let streams = vec![stream::iter([2, 2, 7]).boxed(), stream::empty().boxed(), stream::iter(5..).boxed()];
        assert_eq!(merge_sorted(streams, |item| *item).take(7).collect::<Vec<_>>().await, [2, 2, 5, 6, 7, 7, 8]);
    }
}
