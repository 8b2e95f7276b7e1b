//! The processes of sessions whose ids the clients have chosen.

use std::collections::HashMap;

/// Keys in each of the two generations. A key is forgotten after between this many and twice as many others.
const GENERATION: usize = 1 << 15;

/// The id of a process for each hash of a session id.
#[derive(Default)]
pub(super) struct SessionKeys {
    recent: HashMap<u64, u32>,
    older: HashMap<u64, u32>,
}

impl SessionKeys {
    pub(super) fn get(&self, key: u64) -> Option<u32> {
        self.recent.get(&key).or_else(|| self.older.get(&key)).copied()
    }

    pub(super) fn insert(&mut self, key: u64, process: u32) {
        if self.recent.len() >= GENERATION {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(key, process);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_are_not_used_are_forgotten() {
        let mut keys = SessionKeys::default();
        for key in 2..3 * GENERATION as u64 {
            keys.insert(key, 0);
            keys.insert(1, 7);
        }
        assert_eq!((keys.get(1), keys.get(2)), (Some(7), None));
    }
}
