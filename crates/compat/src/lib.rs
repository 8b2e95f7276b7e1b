//! The APIs of AWS Lambda and OpenFaaS on top of Onrush's own operations.
//!
//! Knows: the paths and documents of these APIs, and the operations that they stand for. Does not know: how deploys
//! and calls work, and who may do what; that is the task of `onrush-api`. `onrush-lambda` has Lambda's wire format.
mod egress; // which hosts their functions reach
mod frontends; // what `onrush-api` has to know about both APIs
mod lambda;
mod openfaas;
#[cfg(test)]
mod testing;

pub use self::{frontends::build_frontends, lambda::LAMBDA_VARIABLES};
