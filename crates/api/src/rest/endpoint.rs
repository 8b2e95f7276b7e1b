//! A REST endpoint: its handler, the handler's `#[utoipa::path]`, and its row in the table of permissions.

use std::sync::Arc;

use axum::routing::MethodRouter;
use utoipa::openapi::{RefOr, Schema, path::Paths};
use utoipa_axum::router::UtoipaMethodRouter;

use crate::{Api, Operation};

/// A method on a path.
pub(crate) struct Endpoint {
    pub(crate) operation: Operation,
    /// In axum's syntax, in which `{*key}` may contain `/`.
    pub(crate) path: String,
    pub(crate) handler: MethodRouter<Arc<Api>>,
    /// The OpenAPI description: one path with one method.
    pub(crate) description: Paths,
    /// The schemas that the description refers to, by name.
    pub(crate) schemas: Vec<(String, RefOr<Schema>)>,
}

impl Endpoint {
    pub(super) fn new(operation: Operation, (schemas, description, handler): UtoipaMethodRouter<Arc<Api>>) -> Self {
        let path = description.paths.keys().next().expect("`routes!` adds the path of its handler").clone();
        Self { operation, path, handler, description, schemas }
    }
}

/// Defines the function `endpoints` of a module, from its handlers and the operation that each belongs to. A handler
/// that is not listed is dead code, which the compiler reports.
macro_rules! endpoints {
    ($($handler:ident => $operation:ident,)*) => {
        pub(super) fn endpoints() -> Vec<$crate::rest::endpoint::Endpoint> {
            vec![$($crate::rest::endpoint::Endpoint::new(
                $crate::Operation::$operation,
                utoipa_axum::routes!($handler),
            )),*]
        }
    };
}

pub(super) use endpoints;
