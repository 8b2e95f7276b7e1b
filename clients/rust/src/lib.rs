//! A client of the public API of Onrush: functions, calls, keys and objects. The command line uses it too.
//!
//! Knows: addresses, tokens and authorities, the messages of `onrush.v1`, the REST paths of stores.
//! Does not know: flags, manifests, how results are printed. It repeats no request, because a call may have run.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use onrush_client::{ApiClient, ClientOptions, post, v1::FunctionSpec};
//!
//! let client = ApiClient::connect(&ClientOptions::new("127.0.0.1:7070")).await?;
//! client.deploy("echo", std::fs::read("echo.wasm")?, FunctionSpec::default()).await?;
//! assert_eq!(client.invoke(post("echo", "hello")).await?.body, "hello");
//! # Ok(())
//! # }
//! ```
mod api_client; // the connection, and the gRPC services on it
mod cache;
mod calls; // synchronous and asynchronous
mod channels; // events for subscribers
mod error; // why a request failed
mod functions; // deploy, list, describe, remove
mod keys; // key-value stores
mod objects; // object stores
mod options; // address, token and authority
mod rest; // bodies of any size

pub use onrush_proto::v1;
pub use onrush_types::{Code, Digest};
pub use reqwest::{Body, Response};

pub use self::{
    api_client::{ApiClient, AuthenticatedChannel, TokenInterceptor},
    cache::{PurgeOutcome, PurgeSelection},
    calls::post,
    channels::EventOptions,
    error::ClientError,
    keys::{KeyOptions, KeysClient},
    objects::{ListedObject, ObjectOptions, ObjectsClient, SignOptions, SignedParameters, SignedUrl},
    options::ClientOptions,
};
