//! The wire format of AWS Lambda's API, so that its clients work with Onrush unchanged.
//!
//! Knows: operations and their paths, names of functions and aliases, errors, event streams, signatures (SigV4).
//! Does not know: functions, the cluster, sockets. `onrush-compat` carries out the operations.
mod access_key;
mod error;
mod event_stream;
mod name;
mod operation;
mod signature;
mod timestamp;
mod unsupported; // features that Onrush lacks

pub use self::{
    access_key::{AccessKey, KeyRing, MIN_KEY_BYTES},
    error::{ErrorKind, LambdaError},
    event_stream::{invoke_complete, payload_chunk},
    name::{ACCOUNT, ClientRegion, QualifiedName, alias_label, function_label},
    operation::{LambdaOperation, ResourcePath, is_for_lambda},
    signature::{SignedRequest, is_signed, presign, verify, verify_head},
    timestamp::{format_request_time, format_timestamp},
    unsupported::UnsupportedOperation,
};
