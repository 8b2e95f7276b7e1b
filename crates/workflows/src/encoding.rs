//! The stored form of runs and definitions: a format version byte, then JSON. Fields may be added with a default, but
//! their names never change.

use bytes::Bytes;
use onrush_kv::StoreError;
use onrush_types::{Code, StoredWorkflow, WorkflowSpec};
use serde::{Serialize, de::DeserializeOwned};

const VERSION: u8 = 1;

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    let mut bytes = vec![VERSION];
    serde_json::to_writer(&mut bytes, value).expect("the records have no keys that JSON refuses");
    bytes.into()
}

/// # Errors
/// As for [`decode`].
pub(crate) fn decode_spec(bytes: &[u8]) -> Result<WorkflowSpec, StoreError> {
    decode::<StoredWorkflow>(bytes).map(Into::into)
}

/// # Errors
/// The bytes are corrupt, or were written by a newer build.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, StoreError> {
    let unreadable = |why: &str| {
        let why = format!("this node cannot read a stored workflow, which is damaged or of a newer build: {why}");
        StoreError::new(Code::Internal, why)
    };
    let (version, document) = bytes.split_first().ok_or_else(|| unreadable("it is empty"))?;
    if *version != VERSION {
        return Err(unreadable(&format!("version {version}")));
    }
    serde_json::from_slice(document).map_err(|error| unreadable(&error.to_string()))
}
