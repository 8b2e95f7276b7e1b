//! Bounds the commands on a node, and the share of one namespace.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use onrush_types::Label;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::acquire_permit;
use crate::ApiError;

const MAX_COMMANDS: usize = 32;

const MAX_COMMANDS_PER_NAMESPACE: usize = 8;

pub(crate) struct CommandSlots {
    of_node: Arc<Semaphore>,
    of_namespaces: Mutex<HashMap<Label, Arc<Semaphore>>>,
}

/// Held for as long as the command counts.
pub(crate) struct CommandSlot {
    pub(crate) of_node: OwnedSemaphorePermit,
    pub(crate) of_namespace: OwnedSemaphorePermit,
}

impl Default for CommandSlots {
    fn default() -> Self {
        Self { of_node: Arc::new(Semaphore::new(MAX_COMMANDS)), of_namespaces: Mutex::default() }
    }
}

impl CommandSlots {
    pub(crate) fn count(&self) -> usize {
        MAX_COMMANDS - self.of_node.available_permits()
    }

    pub(crate) fn acquire(&self, namespace: &Label) -> Result<CommandSlot, ApiError> {
        let mut namespaces = self.of_namespaces.lock().unwrap_or_else(PoisonError::into_inner);
        namespaces.retain(|_, permits| permits.available_permits() < MAX_COMMANDS_PER_NAMESPACE);
        let new_share = || Arc::new(Semaphore::new(MAX_COMMANDS_PER_NAMESPACE));
        let share = namespaces.entry(namespace.clone()).or_insert_with(new_share);
        let of_namespace = acquire_permit(share, "commands of one namespace")?;
        Ok(CommandSlot { of_node: acquire_permit(&self.of_node, "commands")?, of_namespace })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_cannot_take_all_slots() {
        let slots = CommandSlots::default();
        let acquire = |namespace: &str| slots.acquire(&namespace.parse().unwrap()).ok();
        let fill = |namespace| std::iter::from_fn(|| acquire(namespace)).collect::<Vec<_>>();

        let mut held = ["a", "b", "c", "d", "e"].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [8, 8, 8, 8, 0]);
        held[0].pop();
        assert!(acquire("b").is_none() && acquire("a").is_some() && acquire("e").is_some());
    }
}
