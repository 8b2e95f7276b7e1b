//! Boxes the futures on the path of a call.

use std::pin::Pin;

use crate::{InvokeError, Reply};

/// The future of [`Invoke::invoke`](crate::Invoke::invoke), for implementations that do not use `async_trait`.
pub type InvokeFuture<'a> = Pin<Box<dyn Future<Output = Result<Reply, InvokeError>> + Send + 'a>>;

/// The future of [`Invoke::join_execution`](crate::Invoke::join_execution).
pub type JoinFuture<'a> = Pin<Box<dyn Future<Output = Option<Reply>> + Send + 'a>>;

/// Like `Box::pin(create())`, but the box is allocated first. So the compiler creates the future in its box, and does
/// not copy all its kilobytes there from the stack.
#[inline]
pub fn box_future<F: Future>(create: impl FnOnce() -> F) -> Pin<Box<F>> {
    let place = Box::new_uninit();
    Box::into_pin(Box::write(place, create()))
}
