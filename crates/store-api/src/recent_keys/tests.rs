use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use futures::future::join_all;
use onrush_kv::{Change, fake::FakeKeyValueStore};
use tokio::time::{advance, sleep};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Its answers take a second to arrive.
#[derive(Default)]
struct DistantStore {
    keys: FakeKeyValueStore,
    reads: AtomicU64,
    now_ms: AtomicU64,
}

impl WallClock for DistantStore {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(SeqCst)
    }
}

#[async_trait]
impl KeyValueStore for DistantStore {
    async fn get(&self, store: &StoreName, keys: &[Key], consistency: Consistency) -> Result<Entries, StoreError> {
        self.reads.fetch_add(1, SeqCst);
        let entries = self.keys.get(store, keys, consistency).await;
        sleep(SECOND).await;
        entries
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, consistency: Consistency) -> Result<KeyPage, StoreError> {
        self.keys.list(store, range, consistency).await
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        self.keys.write(store, writes).await
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        self.keys.stores(namespace).await
    }
}

fn start() -> (Arc<DistantStore>, Arc<dyn KeyValueStore>) {
    let distant = Arc::new(DistantStore::default());
    (Arc::clone(&distant), RecentKeys::wrap(distant.clone(), distant))
}

fn store() -> StoreName {
    StoreName::new(Label::default_namespace(), "settings".parse().unwrap())
}

async fn put(keys: &dyn KeyValueStore, key: &str, value: &'static str, expires_ms: Option<u64>) {
    let change = Change::Set { value: value.into(), expires_ms };
    keys.write(&store(), vec![Write::new(key.parse().unwrap(), change)]).await.unwrap();
}

/// The values, with `-` for a missing one.
async fn read(keys: &dyn KeyValueStore, names: &str, seconds: u32) -> String {
    let names: Vec<Key> = names.split(' ').map(|name| name.parse().unwrap()).collect();
    let entries = keys.get_recent(&store(), &names, SECOND * seconds).await.unwrap();
    entries.iter().map(|entry| entry.as_ref().map_or("-", |entry| str::from_utf8(&entry.value).unwrap())).collect()
}

#[tokio::test(start_paused = true)]
async fn a_crowd_shares_one_read_whose_value_is_never_older_than_asked() {
    let (distant, recent) = start();
    put(&*distant, "a", "1", None).await;
    assert_eq!(join_all((0..50).map(|_| read(&*recent, "a", 30))).await, ["1"; 50]);
    put(&*distant, "a", "2", None).await;
    put(&*distant, "c", "3", None).await;
    advance(SECOND * 27).await;
    assert_eq!((read(&*recent, "a", 30).await, distant.reads.load(SeqCst)), ("1".to_owned(), 1));
    assert_eq!(read(&*recent, "b a c", 30).await, "-13");
    assert_eq!((read(&*recent, "c b", 30).await, distant.reads.load(SeqCst)), ("3-".to_owned(), 2));

    // Its age counts from the start of its read.
    advance(SECOND).await;
    assert_eq!(read(&*recent, "a", 30).await, "2");
    put(&*distant, "a", "4", None).await;
    assert_eq!(read(&*recent, "a", 1).await, "4");
}

#[tokio::test(start_paused = true)]
async fn a_write_through_the_node_is_read_also_beside_an_earlier_read() {
    let (_, recent) = start();
    put(&*recent, "a", "1", None).await;
    let write_and_read = async {
        sleep(SECOND / 2).await;
        put(&*recent, "a", "2", None).await;
        read(&*recent, "a", 30).await
    };
    assert_eq!(tokio::join!(read(&*recent, "a", 30), write_and_read), ("1".to_owned(), "2".to_owned()));
    assert_eq!(read(&*recent, "a", 30).await, "2");
    put(&*recent, "a", "3", None).await;
    assert_eq!(read(&*recent, "a", 30).await, "3");
}

#[tokio::test(start_paused = true)]
async fn a_value_ends_with_its_key_and_other_reads_do_not_use_it() {
    let (distant, recent) = start();
    put(&*distant, "a", "1", Some(5_000)).await;
    assert_eq!(read(&*recent, "a", 30).await, "1");
    recent.get(&store(), &["a".parse().unwrap()], Consistency::Fresh).await.unwrap();
    assert_eq!(distant.reads.load(SeqCst), 2);

    distant.now_ms.store(5_000, SeqCst);
    distant.keys.set_time(5_000);
    assert_eq!(read(&*recent, "a", 30).await, "-");
}
