//! Several keys in one response: a page of a store, or the keys that the request names.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::future::try_join_all;
use http::Response;
use onrush_invoke::Body;
use onrush_kv::{Entry, Key, KeyPage, StoreError};
use onrush_types::StoreName;

use super::{MAX_VALUE_BYTES, read::Freshness};
use crate::{
    StateAccess,
    documents::{ListedKey, ListedKeys},
    object_response::json_response,
    query::{Parameters, bad_request, parse_key},
};

/// Maximum number of keys that one request names.
const MAX_NAMED_KEYS: usize = 100;

/// Number of maximum-size values that fit into a peer's response.
const KEYS_PER_READ: usize = 7;

/// Concurrent reads share a round trip to the leader.
const CONCURRENT_READS: usize = 5;

pub(super) async fn respond(
    access: &StateAccess,
    store: &StoreName,
    mut parameters: Parameters,
) -> Result<Response<Body>, StoreError> {
    let names = parameters.take_all("key");
    let has_values = !names.is_empty() || parameters.take_flag("values")?;
    let page = if names.is_empty() {
        let consistency = parameters.take_consistency()?;
        access.state.keys.list(store, &parameters.into_list_range()?, consistency).await?
    } else {
        let freshness = Freshness::take(&mut parameters)?;
        parameters.finish("key, consistency and cache_ttl")?;
        read_named(access, store, &names, freshness).await?
    };

    let keys = page.entries.iter().map(|(key, entry)| describe_key(key, entry, has_values)).collect();
    json_response(&ListedKeys { keys, more: page.has_more })
}

/// Leaves out missing keys. Like any page, it ends early if its values are large.
async fn read_named(
    access: &StateAccess,
    store: &StoreName,
    names: &[String],
    freshness: Freshness,
) -> Result<KeyPage, StoreError> {
    if names.len() > MAX_NAMED_KEYS {
        return Err(bad_request(format!("{} keys in one request: expected at most {MAX_NAMED_KEYS}", names.len())));
    }
    let keys = names.iter().map(|name| parse_key(name)).collect::<Result<Vec<_>, _>>()?;

    let mut page = KeyPage::default();
    let mut bytes = 0;
    for chunk in keys.chunks(KEYS_PER_READ * CONCURRENT_READS) {
        let reads = chunk.chunks(KEYS_PER_READ).map(|some| freshness.get(&*access.state.keys, store, some));
        let entries = try_join_all(reads).await?;
        for (key, entry) in chunk.iter().zip(entries.into_iter().flatten()) {
            let Some(entry) = entry else { continue };
            bytes += entry.value.len();
            if bytes > MAX_VALUE_BYTES && !page.entries.is_empty() {
                return Ok(KeyPage { has_more: true, ..page });
            }
            page.entries.push((key.clone(), entry));
        }
    }
    Ok(page)
}

fn describe_key(key: &Key, entry: &Entry, has_value: bool) -> ListedKey {
    let text = has_value.then(|| std::str::from_utf8(&entry.value).ok()).flatten();
    ListedKey {
        key: key.to_string(),
        revision: entry.revision,
        size: entry.value.len(),
        expires_ms: entry.expires_ms,
        value: text.map(str::to_owned),
        value_base64: (has_value && text.is_none()).then(|| STANDARD.encode(&entry.value)),
    }
}
