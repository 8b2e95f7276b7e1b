//! The format of everything that is stored: one byte with its version, then the message.

use onrush_types::ClusterVersion;
use prost::Message;

use crate::{FormatError, StateMachine};

/// Encodes a message for storage. `version` is the lowest one that supports all of its content, so that older builds
/// can read it for as long as possible.
pub(crate) fn encode_stored(version: ClusterVersion, message: &impl Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_stored(&mut bytes, version, message);
    bytes
}

/// Appends what [`encode_stored`] returns.
pub(crate) fn append_stored(bytes: &mut Vec<u8>, version: ClusterVersion, message: &impl Message) {
    bytes.reserve_exact(message.encoded_len() + 1);
    bytes.push(version.0);
    message.encode_raw(bytes);
}

/// Reads what [`encode_stored`] has written. `what` names the message in errors.
///
/// Old builds marked all records with their own newest version, Raft's included, so all versions of the state machine
/// are valid here.
pub(crate) fn decode_stored<S: StateMachine, M: Message + Default>(
    what: &'static str,
    bytes: &[u8],
) -> Result<M, FormatError> {
    let malformed = |why: String| FormatError::Malformed { what, why };
    match bytes.split_first() {
        None => Err(malformed("it is empty".to_owned())),
        Some((0, _)) => Err(malformed("no format has version 0".to_owned())),
        Some((&found, _)) if found > S::NEWEST_VERSION.0 => {
            Err(FormatError::Newer { what, found: u32::from(found), known: u32::from(S::NEWEST_VERSION.0) })
        }
        Some((_, message)) => M::decode(message).map_err(|error| malformed(error.to_string())),
    }
}
