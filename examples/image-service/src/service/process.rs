//! Answers `POST process`: finds the stored result, or makes it once in the cluster.
//!
//! The route coalesces requests with the same bytes. A lock covers the others: those with another spelling, with
//! cookies, or for another upload of the same picture.

use std::{
    thread::sleep,
    time::{Duration, SystemTime},
};

use serde_json::json;

use super::{
    reply::Reply,
    store::{Store, StoredFile},
};
use crate::{
    error::{Error, Result},
    file_name::{FileName, ResultId},
    request::ProcessRequest,
};

/// How long results are stored, and their links are valid.
const LIFETIME: Duration = Duration::from_hours(30 * 24);

/// A result that expires sooner is made again, so that no client gets a link that is about to end.
const MIN_REMAINING: Duration = Duration::from_hours(7 * 24);

/// How long others wait for a call that died with the lock. A call that takes longer may be duplicated, which is
/// harmless: both write the same files.
const LEASE: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Fewer than the function's timeout allows, so that the client learns what it waited for.
const MAX_POLLS: u32 = 450;

/// A request with the digests of its pictures.
struct Job<'a> {
    store: Store,
    request: &'a ProcessRequest,
    inputs: Vec<(&'a FileName, String)>,
    id: ResultId,
}

pub fn process(request: &ProcessRequest) -> Result<Reply> {
    let job = Job::new(request)?;
    for _ in 0..MAX_POLLS {
        if let Some(reply) = job.find_result()? {
            return Ok(reply);
        }
        if let Some(revision) = job.store.try_lock(job.id, LEASE)? {
            // The previous holder may have finished since the last look.
            let reply = job.find_result().and_then(|found| found.map_or_else(|| job.make_result(), Ok));
            job.store.unlock(job.id, &revision);
            return reply;
        }
        sleep(POLL_INTERVAL);
    }
    Err(Error::Unavailable("another call is still making this picture".to_owned()))
}

impl<'a> Job<'a> {
    fn new(request: &'a ProcessRequest) -> Result<Self> {
        let store = Store::open()?;
        let names = [&request.file_name].into_iter().chain(request.operation.patch());
        let inputs = names.map(|name| Ok((name, store.digest(name)?))).collect::<Result<Vec<_>>>()?;
        let digests: Vec<_> = inputs.iter().map(|(_, digest)| digest.as_str()).collect();
        let id = ResultId::new(&request.operation, &digests);
        Ok(Self { store, request, inputs, id })
    }

    fn find_result(&self) -> Result<Option<Reply>> {
        let files = self.store.list(self.id)?;
        let now = now();
        if files.len() != self.request.operation.file_count()
            || files.iter().any(|file| file.expires < now + MIN_REMAINING)
        {
            return Ok(None);
        }
        let sign = |file: &StoredFile| self.store.sign_download(&file.name, link_end(file.expires) - now);
        let links = files.iter().map(sign).collect::<Result<Vec<_>>>()?;
        let names: Vec<_> = files.iter().map(|file| file.name.to_string()).collect();
        Ok(Some(Reply::json(&json!({ "data": names, "file_cnt": files.len(), "links": links }))))
    }

    fn make_result(&self) -> Result<Reply> {
        let started = now();
        let files = self.request.operation.run(&self.request.file_name, |name| self.load(name))?;
        for (index, file) in files.iter().enumerate() {
            self.store.save(&FileName::for_result(self.id, index, file.format), file, LIFETIME)?;
        }
        let millis = now().saturating_sub(started).as_millis();
        println!("made {} in {millis} ms with {} MiB", self.id, memory_bytes() >> 20);
        let reply = self.find_result()?.ok_or_else(|| Error::Unavailable("the result was deleted".to_owned()))?;
        Ok(reply.with_header("server-timing", &format!("make;dur={millis}")))
    }

    fn load(&self, name: &FileName) -> Result<Vec<u8>> {
        let (_, digest) =
            self.inputs.iter().find(|(input, _)| *input == name).expect("operations read only their inputs");
        self.store.load(name, digest)
    }
}

/// When the link to a file ends. It depends only on the file, so all clients get the same link on any day. The cluster
/// rounds it up to a full hour; from the middle of an hour, delays and clock skew do not change the outcome.
fn link_end(expires: Duration) -> Duration {
    Duration::from_hours(expires.as_secs() / 3_600) - Duration::from_mins(30)
}

fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// The peak of this call, because the memory of an instance never shrinks.
fn memory_bytes() -> usize {
    #[cfg(target_arch = "wasm32")]
    return std::arch::wasm32::memory_size::<0>() << 16;
    #[cfg(not(target_arch = "wasm32"))]
    0
}
