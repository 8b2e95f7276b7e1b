//! Paused functions. A pause belongs to the function that existed when it was set, and ends with its removal.
//!
//! From cluster version 8, the row holds the function's newest version at that time, such as `v7`. Version numbers
//! continue after a removal, which distinguishes a new function with the same name. Earlier versions store `1`.

use onrush_catalog::Catalog;
use onrush_kv::{Change, Consistency, Key, StoreError, Write};
use onrush_types::FunctionName;

use crate::{
    CallQueue,
    changes::delete_unchanged_row,
    rows::{CallsView, pause_key},
};

/// Whether the function that this row has paused was removed. An outdated catalog errs on the side of the pause.
fn has_ended(value: &[u8], function: &FunctionName, catalog: &Catalog) -> bool {
    let Some(removed) = catalog.retired.get(function) else { return false };
    let paused_version = std::str::from_utf8(value).ok().and_then(|text| text.strip_prefix('v')?.parse::<u64>().ok());
    match paused_version {
        Some(paused_version) => removed.version.0 >= paused_version,
        None => !catalog.functions.contains_key(function),
    }
}

/// Whether the calls of a function must not start.
pub(crate) fn is_paused(view: CallsView<'_>, function: &FunctionName, catalog: &Catalog) -> bool {
    view.entry(&pause_key(function)).is_some_and(|entry| !has_ended(&entry.value, function, catalog))
}

/// Deletes the pauses of removed functions.
pub(crate) fn delete_ended_pauses(view: CallsView<'_>, catalog: &Catalog) -> Vec<Vec<Write>> {
    let function_in = |key: &Key| {
        let (namespace, name) = key.as_str().strip_prefix("p/")?.split_once('/')?;
        Some(FunctionName::new(namespace.parse().ok()?, name.parse().ok()?))
    };
    let rows = view.entries("p/");
    let ended =
        rows.filter(|(key, entry)| function_in(key).is_some_and(|name| has_ended(&entry.value, &name, catalog)));
    ended.map(|(key, entry)| delete_unchanged_row(key, entry.revision)).collect()
}

impl CallQueue {
    /// Stops starting the calls of a function, or resumes them. New calls are accepted either way.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn set_paused(&self, function: &FunctionName, is_paused: bool) -> Result<(), StoreError> {
        let newest = self.deps.catalog.borrow().functions.get(function).map(|function| function.latest.number.0);
        let value = newest.map_or_else(|| "1".to_owned(), |number| format!("v{number}"));
        let change = if is_paused { Change::Set { value: value.into(), expires_ms: None } } else { Change::Delete };
        self.deps.keys.write(&self.store, vec![Write::new(pause_key(function), change)]).await.map(drop)
    }

    /// A pause ends when its function is removed, so this is false for a new function with the same name.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn is_paused(&self, function: &FunctionName) -> Result<bool, StoreError> {
        let found = self.deps.keys.get(&self.store, &[pause_key(function)], Consistency::Fresh).await?;
        let catalog = self.deps.catalog.borrow();
        Ok(found.iter().flatten().any(|entry| !has_ended(&entry.value, function, &catalog)))
    }
}
