use onrush_kv::{KeySpace, Proposal, Quota, fake::proposal};
use tokio::{sync::Semaphore, task::JoinHandle, time::sleep};

use super::*;

/// Commits a proposal for each permit. Every proposal is applied twice, as after a retry.
struct GatedStore {
    state: Mutex<KeySpace>,
    permits: Semaphore,
    /// The number of writes in each proposal.
    proposals: Mutex<Vec<usize>>,
    failure: Mutex<Option<Code>>,
    quota: Quota,
}

impl Propose for GatedStore {
    async fn propose(&self, _: &StoreName, writes: Vec<Write>) -> Proposed {
        self.proposals.lock().push(writes.len());
        self.permits.acquire().await.unwrap().forget();
        if let Some(code) = self.failure.lock().take() {
            return Err(StoreError::new(code, "no majority"));
        }
        let proposal = Proposal { quota: self.quota, ..proposal(0, writes) };
        let mut state = self.state.lock();
        state.apply(&proposal).unwrap();
        Ok(state.apply(&proposal).unwrap())
    }
}

type Caller = JoinHandle<Result<Written, StoreError>>;

struct Fixture {
    store: Arc<GatedStore>,
    additions: Arc<SharedAdditions<GatedStore>>,
}

impl Fixture {
    fn new() -> Self {
        Self::with_quota(u64::MAX)
    }

    fn with_quota(namespace_bytes: u64) -> Self {
        let store = Arc::new(GatedStore {
            state: Mutex::default(),
            permits: Semaphore::new(0),
            proposals: Mutex::default(),
            failure: Mutex::default(),
            quota: Quota::fixed(namespace_bytes, u64::MAX, u64::MAX),
        });
        Self { additions: SharedAdditions::new(Arc::clone(&store), 8), store }
    }

    /// Returns when the write waits.
    async fn start(&self, condition: Condition, amount: i64, expires_ms: Option<u64>) -> Caller {
        let write = Write { key: "n".parse().unwrap(), condition, change: Change::Add { amount, expires_ms } };
        let additions = Arc::clone(&self.additions);
        let store = proposal(0, Vec::new()).store;
        let caller = tokio::spawn(async move { additions.write(&store, vec![write]).await?.into_result() });
        sleep(Duration::from_millis(1)).await;
        caller
    }

    async fn start_all(&self, amounts: &[i64]) -> Vec<Caller> {
        let mut callers = Vec::new();
        for amount in amounts {
            callers.push(self.start(Condition::None, *amount, None).await);
        }
        callers
    }

    async fn finish(&self, callers: Vec<Caller>) -> Vec<Result<Written, Code>> {
        self.store.permits.add_permits(100);
        let mut results = Vec::new();
        for caller in callers {
            results.push(caller.await.unwrap().map_err(|error| error.code()));
        }
        results
    }

    async fn values(&self, callers: Vec<Caller>) -> Vec<Result<i64, Code>> {
        self.finish(callers).await.into_iter().map(|result| result.map(|written| written.counters[0])).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_additions_share_a_proposal_and_each_gets_its_own_value() {
    let fixture = Fixture::new();
    let callers = fixture.start_all(&[1, 2, 3, 0, -10, -1, 7]).await;
    assert!(callers.iter().all(|caller| !caller.is_finished()), "nothing is acknowledged before its commit");
    assert_eq!(fixture.values(callers).await, [1, 3, 6, 6, -4, -5, 2].map(Ok));
    assert_eq!(*fixture.store.proposals.lock(), [1, 3]);
    sleep(MAX_LINGER * 2).await;
    assert!(fixture.additions.queues.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_the_revision_of_the_stored_value_satisfies_a_condition() {
    let fixture = Fixture::new();
    let written = fixture.finish(fixture.start_all(&[1, 1, 1]).await).await;
    let mut callers = Vec::new();
    for written in written {
        callers.push(fixture.start(Condition::Revision(written.unwrap().revision), 10, None).await);
    }
    assert_eq!(fixture.values(callers).await, [Err(Code::Conflict), Err(Code::Conflict), Ok(13)]);
}

#[tokio::test(start_paused = true)]
async fn an_overflow_or_a_full_store_refuses_only_the_addition_that_causes_it() {
    let fixture = Fixture::new();
    let callers = fixture.start_all(&[i64::MAX - 2, 1, 5, -5, i64::MAX, 1]).await;
    let refused = Err(Code::BadRequest);
    let expected = [Ok(i64::MAX - 2), Ok(i64::MAX - 1), refused, Ok(i64::MAX - 6), refused, Ok(i64::MAX - 5)];
    assert_eq!(fixture.values(callers).await, expected);

    // Space for one digit.
    let fixture = Fixture::with_quota(66);
    let callers = fixture.start_all(&[1, 1, 100, 1]).await;
    assert_eq!(fixture.values(callers).await, [Ok(1), Ok(2), Err(Code::TooLarge), Ok(3)]);
}

#[tokio::test(start_paused = true)]
async fn the_addition_that_creates_the_counter_sets_its_expiry() {
    let fixture = Fixture::new();
    let mut callers = Vec::new();
    for expires_ms in [Some(0), Some(0), Some(500), None, Some(900)] {
        callers.push(fixture.start(Condition::None, 1, expires_ms).await);
    }
    assert_eq!(fixture.values(callers).await, [1, 1, 1, 2, 3].map(Ok), "the first two have expired immediately");
    assert_eq!(fixture.store.state.lock().reader().entries().next().unwrap().1.expires_ms, Some(500));
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_caller_affects_no_other_and_adds_nothing_unless_it_was_proposed() {
    let fixture = Fixture::new();
    let mut callers = fixture.start_all(&[1, 10, 100, 1_000]).await;
    for caller in callers.drain(..2) {
        caller.abort();
        assert!(caller.await.is_err());
    }
    assert_eq!(fixture.values(callers).await, [Ok(101), Ok(1_101)]);
}

#[tokio::test(start_paused = true)]
async fn only_proposed_additions_have_an_unknown_outcome_and_the_queue_is_bounded() {
    let fixture = Fixture::new();
    *fixture.store.failure.lock() = Some(Code::OutcomeUnknown);
    let values = fixture.values(fixture.start_all(&[1; 10]).await).await;
    assert_eq!(values[0], Err(Code::OutcomeUnknown));
    assert_eq!(values[1..9], [Err(Code::Unavailable); 8]);
    assert_eq!(values[9], Err(Code::Overloaded));
    assert_eq!(fixture.values(fixture.start_all(&[1]).await).await, [Ok(1)]);
}

/// Takes 4 ms for each proposal, and counts them.
#[derive(Default)]
struct SlowStore(Mutex<(KeySpace, usize)>);

impl Propose for SlowStore {
    async fn propose(&self, _: &StoreName, writes: Vec<Write>) -> Proposed {
        sleep(Duration::from_millis(4)).await;
        let mut state = self.0.lock();
        state.1 += 1;
        Ok(state.0.apply(&proposal(0, writes)).unwrap())
    }
}

/// Starts a client every `interval_ms`, which adds `rounds` times. Returns the number of proposals, and the longest
/// time of an addition in milliseconds.
async fn run_clients(clients: usize, interval_ms: u64, rounds: usize) -> (usize, u128) {
    let store = Arc::new(SlowStore::default());
    let additions = SharedAdditions::new(Arc::clone(&store), clients);
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..clients {
        let additions = Arc::clone(&additions);
        tasks.spawn(async move {
            let mut longest = 0;
            for _ in 0..rounds {
                let start = Instant::now();
                let write = Write::new("n".parse().unwrap(), Change::Add { amount: 1, expires_ms: None });
                additions.write(&proposal(0, Vec::new()).store, vec![write]).await.unwrap();
                longest = start.elapsed().as_millis().max(longest);
            }
            longest
        });
        sleep(Duration::from_millis(interval_ms)).await;
    }
    let longest = tasks.join_all().await.into_iter().max().unwrap();
    (store.0.lock().1, longest)
}

#[tokio::test(start_paused = true)]
async fn only_a_hot_key_lingers() {
    assert_eq!(run_clients(1, 1, 50).await, (50, 4), "one client");
    assert_eq!(run_clients(50, 5, 1).await, (50, 4), "slower than the commits");
    let (proposals, longest) = run_clients(3, 1, 50).await;
    assert!(proposals <= 52 && longest <= 16, "a few clients: {proposals} proposals, {longest} ms");
    let (proposals, longest) = run_clients(1_000, 2, 1).await;
    assert!(proposals < 60 && longest <= 48, "a crowd: {proposals} proposals, {longest} ms");
}
