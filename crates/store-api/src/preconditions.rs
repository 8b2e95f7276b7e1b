//! The conditions of a request (RFC 9110, section 13), for keys and objects alike.

use std::time::SystemTime;

use http::{
    HeaderMap, HeaderName,
    header::{IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE},
};
use onrush_invoke::entity_tags::{Comparison, EntityTag, TagList, single_field};
use onrush_kv::{Change, Condition, Conflict, Consistency, Entry, Key, KeyValueStore, StoreError, Write, Written};
use onrush_types::{Code, StoreName};

use crate::{query::bad_request, timestamp::from_seconds};

/// How often a write evaluates its conditions again, because another write came between its read and itself.
const MAX_ATTEMPTS: usize = 32;

/// The state of a key or an object that conditions are compared with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Validators {
    /// The entity tag without its quotes. Lists have none.
    pub(crate) tag: Option<String>,
    /// In whole seconds, as in `last-modified`. Only objects have it.
    pub(crate) modified: Option<SystemTime>,
}

impl Validators {
    /// An entity tag without its quotes, and the time of the last change.
    pub fn new(tag: impl ToString, modified_ms: Option<u64>) -> Self {
        Self { tag: Some(tag.to_string()), modified: modified_ms.map(|ms| from_seconds(ms / 1_000)) }
    }

    /// The value of `etag`.
    pub(crate) fn entity_tag(&self) -> Option<String> {
        self.tag.as_ref().map(|tag| format!("\"{tag}\""))
    }

    /// The value of `last-modified`.
    pub(crate) fn last_modified(&self) -> Option<String> {
        self.modified.map(httpdate::fmt_http_date)
    }
}

/// What must hold for a request to take effect. The default always holds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Preconditions {
    if_match: Option<TagList>,
    if_none_match: Option<TagList>,
    unmodified_since: Option<SystemTime>,
    modified_since: Option<SystemTime>,
}

/// The result of evaluating conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evaluation {
    Proceed,
    /// 304 for reads, 412 for writes.
    NotModified,
    Failed,
}

impl Preconditions {
    /// Nothing may exist under the name: `if-none-match: *`.
    pub fn absent() -> Self {
        Self { if_none_match: Some(TagList::Any), ..Self::default() }
    }

    /// The current entity tag must be this one, which is given without quotes.
    pub fn matching(tag: impl ToString) -> Self {
        let tag = EntityTag { is_weak: false, opaque: tag.to_string() };
        Self { if_match: Some(TagList::Tags(vec![tag])), ..Self::default() }
    }

    /// The conditions of `GET` or `HEAD`. A malformed `if-none-match` matches nothing: the whole response is never
    /// wrong.
    pub(crate) fn for_read(headers: &HeaderMap) -> Result<Self, StoreError> {
        let if_none_match = read_tags(headers, &IF_NONE_MATCH).unwrap_or(Some(TagList::Tags(Vec::new())));
        let modified_since = read_date(headers, &IF_MODIFIED_SINCE).filter(|_| if_none_match.is_none());
        Ok(Self { if_none_match, modified_since, ..Self::for_any_method(headers)? })
    }

    /// The conditions of the other methods.
    pub(crate) fn for_write(headers: &HeaderMap) -> Result<Self, StoreError> {
        Ok(Self { if_none_match: read_tags(headers, &IF_NONE_MATCH)?, ..Self::for_any_method(headers)? })
    }

    fn for_any_method(headers: &HeaderMap) -> Result<Self, StoreError> {
        let if_match = read_tags(headers, &IF_MATCH)?;
        let unmodified_since = read_date(headers, &IF_UNMODIFIED_SINCE).filter(|_| if_match.is_none());
        Ok(Self { if_match, unmodified_since, ..Self::default() })
    }

    /// Whether a write may replace or delete `current`, which is `None` if nothing exists.
    pub fn permit_write(&self, current: Option<&Validators>) -> bool {
        self.evaluate(current) == Evaluation::Proceed
    }

    /// In the order of section 13.2.2. Dates that a tag overrides were dropped when the headers were read.
    pub(crate) fn evaluate(&self, current: Option<&Validators>) -> Evaluation {
        let modified = current.and_then(|current| current.modified);
        let is_modified_after = |since: Option<SystemTime>| Some(modified? > since?);
        let matches =
            |tags: &TagList, comparison| current.is_some_and(|it| tags.matches(it.tag.as_deref(), comparison));
        if self.if_match.as_ref().is_some_and(|tags| !matches(tags, Comparison::Strong))
            || is_modified_after(self.unmodified_since) == Some(true)
        {
            return Evaluation::Failed;
        }
        if self.if_none_match.as_ref().is_some_and(|tags| matches(tags, Comparison::Weak))
            || is_modified_after(self.modified_since) == Some(false)
        {
            return Evaluation::NotModified;
        }
        Evaluation::Proceed
    }

    /// Whether a write depends on the time of the last change.
    pub(crate) const fn has_date(&self) -> bool {
        self.unmodified_since.is_some()
    }

    /// The revision, if the only condition is `if-match` with the tag of one.
    pub(crate) fn only_revision(&self) -> Option<u64> {
        let Some(TagList::Tags(tags)) = &self.if_match else { return None };
        let revision: u64 = tags.first()?.opaque.parse().ok()?;
        (*self == Self::matching(revision)).then_some(revision)
    }

    /// Changes a key if the conditions hold, atomically. `validators_of` describes its current entry.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if they do not hold; `overloaded` if other writes keep changing the key.
    pub async fn write(
        &self,
        keys: &dyn KeyValueStore,
        store: &StoreName,
        key: &Key,
        change: Change,
        validators_of: fn(&Entry) -> Result<Validators, StoreError>,
    ) -> Result<Written, StoreError> {
        let write = |condition| keys.write(store, vec![Write { key: key.clone(), condition, change: change.clone() }]);
        if *self == Self::default() {
            return write(Condition::None).await;
        }
        if *self == Self::absent() {
            return write(Condition::Absent).await;
        }

        for _ in 0..MAX_ATTEMPTS {
            let entry = keys.get(store, std::slice::from_ref(key), Consistency::Fresh).await?.pop().flatten();
            let revision = entry.as_ref().map(|entry| entry.revision);
            if !self.permit_write(entry.as_ref().map(validators_of).transpose()?.as_ref()) {
                return Err(Conflict { key: key.clone(), revision }.into());
            }
            match write(revision.map_or(Condition::Absent, Condition::Revision)).await {
                Err(StoreError::Conflict(_)) => {}
                written => return written,
            }
        }
        let message = format!("too many concurrent writes to {key:?}; nothing was written, try again");
        Err(StoreError::new(Code::Overloaded, message))
    }
}

fn read_tags(headers: &HeaderMap, name: &HeaderName) -> Result<Option<TagList>, StoreError> {
    TagList::read(headers, name)
        .map_err(|text| bad_request(format!("invalid {name} {text:?}: expected the etag of an earlier response, or *")))
}

/// Anything but one valid date is ignored, as sections 13.1.3 and 13.1.4 require.
fn read_date(headers: &HeaderMap, name: &HeaderName) -> Option<SystemTime> {
    httpdate::parse_http_date(single_field(headers, name)?).ok()
}

#[cfg(test)]
mod tests;
