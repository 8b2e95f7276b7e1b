//! The interface for frontends: APIs of other products on this listener, over the same operations.
//!
//! A frontend calls the methods of [`Api`](crate::Api) with the requests in [`operations`](crate::operations). These
//! methods check the caller's permissions and record changes in the audit log, except where their documentation says
//! otherwise.

pub use onrush_store_api::verify_body;

pub use crate::{
    api::{Frontends, SignedApi},
    audit::set_principal,
    error::retry_after_seconds,
    operations::fingerprint,
    parse::{field as parse_field, namespace as parse_namespace, request_id as parse_request_id},
    rest::{
        calls::{request_body, run_call},
        input::{PathParams, QueryParams, parse_document},
    },
};
