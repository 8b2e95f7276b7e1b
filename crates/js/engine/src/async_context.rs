//! The value that follows `await` and promise callbacks. `quickjs/async-context.patch` passes it on.

use rquickjs::{Ctx, Object, Result, Value, qjs};

use crate::convert::define;

unsafe extern "C" {
    fn JS_GetAsyncContext(ctx: *mut qjs::JSContext) -> qjs::JSValue;
    fn JS_SwapAsyncContext(ctx: *mut qjs::JSContext, value: qjs::JSValue) -> qjs::JSValue;
}

pub(crate) fn install(host: &Object<'_>) -> Result<()> {
    define(host, "asyncContext", current)?;
    define(host, "swapAsyncContext", swap)
}

/// Ends a context that was entered outside a job, so that it does not reach another call.
pub(crate) fn clear(ctx: &Ctx<'_>) {
    swap(Value::new_undefined(ctx.clone()));
}

fn current(ctx: Ctx<'_>) -> Value<'_> {
    // SAFETY: the context is alive, and the result is an owned reference.
    unsafe { Value::from_raw(ctx.clone(), JS_GetAsyncContext(ctx.as_raw().as_ptr())) }
}

fn swap(value: Value<'_>) -> Value<'_> {
    let ctx = value.ctx().as_raw().as_ptr();
    // SAFETY: the context is alive. The function takes an owned reference, and returns one.
    unsafe { Value::from_raw(value.ctx().clone(), JS_SwapAsyncContext(ctx, qjs::JS_DupValue(ctx, value.as_raw()))) }
}
