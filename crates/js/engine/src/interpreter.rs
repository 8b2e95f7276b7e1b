//! The QuickJS runtime of this instance, and the calls into the library's entry points, the exports of `main.js`.

use std::cell::OnceCell;

use rquickjs::{
    CatchResultExt, Context, Ctx, Function, Module, Object, Persistent, Promise, Result, Runtime, Value, convert::List,
    function::IntoArgs, promise::PromiseState, qjs,
};

use crate::{
    allocator, ambient, async_context, call, compression, convert::define, crypto, encoding, event_loop, html, http,
    initialize, intl, modules, url,
};

/// The part of the 1 MiB stack in linear memory that JavaScript may use. The native stack of the node
/// (`MAX_WASM_STACK` in `onrush-wasm`) must last longer, because only this limit throws an error that can be caught.
const STACK_BYTES: usize = 900 << 10;

/// What a call may allocate before the cycle collector runs. Most calls end before that.
const COLLECTION_DISTANCE_BYTES: usize = 4 << 20;

/// The largest block that QuickJS takes from its arenas, which have one size class for each multiple of 8 or more.
const MAX_ARENA_BLOCK_BYTES: usize = 504;

unsafe extern "C" {
    /// See `quickjs/sealed-heap.patch`.
    fn JS_SealHeap(runtime: *mut qjs::JSRuntime, address: usize);
}

thread_local! {
    static CONTEXT: OnceCell<Context> = const { OnceCell::new() };
    static HOOKS: OnceCell<Persistent<Object<'static>>> = const { OnceCell::new() };
}

/// Creates the runtime and evaluates the library. The error is a bug in the library.
pub(crate) fn start(bytecode: Vec<u8>) -> std::result::Result<(), String> {
    let runtime = Runtime::new().map_err(|error| error.to_string())?;
    runtime.set_max_stack_size(STACK_BYTES);
    modules::set_loader(&runtime, bytecode);
    let context = Context::full(&runtime).map_err(|error| error.to_string())?;
    ambient::clear_taint();

    context.with(|ctx| evaluate_library(&ctx).catch(&ctx).map_err(|error| error.to_string()))?;
    if ambient::is_tainted() {
        return Err("the library uses the time, randomness or I/O at its top level".to_owned());
    }

    runtime.set_interrupt_handler(Some(Box::new(initialize::is_stopping)));
    runtime.set_host_promise_rejection_tracker(Some(Box::new(|ctx, promise, reason, is_handled| {
        call_hook(&ctx, "trackRejection", (promise, reason, is_handled));
    })));
    runtime.run_gc();
    CONTEXT.with(|cell| cell.set(context)).map_err(|_| "the library is already loaded".to_owned())
}

fn evaluate_library(ctx: &Ctx<'_>) -> Result<()> {
    let host = Object::new(ctx.clone())?;
    ambient::install(&host)?;
    async_context::install(&host)?;
    call::install(&host)?;
    compression::install(&host)?;
    crypto::install(&host)?;
    encoding::install(&host)?;
    event_loop::install(&host)?;
    html::install(&host)?;
    http::install(&host)?;
    initialize::install(&host)?;
    intl::install(&host)?;
    modules::install(&host)?;
    url::install(&host)?;
    define(&host, "promiseState", promise_state)?;

    ctx.globals().set("onrushHost", host)?;
    let hooks: Object<'_> = Module::import(ctx, modules::LIBRARY_ENTRY)?.finish()?;
    ctx.globals().remove("onrushHost")?;
    HOOKS.with(|cell| {
        cell.get_or_init(|| Persistent::save(ctx, hooks));
    });
    Ok(())
}

fn promise_state<'js>(ctx: Ctx<'js>, promise: Promise<'js>) -> List<(&'static str, Value<'js>)> {
    let state = match promise.state() {
        PromiseState::Pending => "pending",
        PromiseState::Resolved => "fulfilled",
        PromiseState::Rejected => "rejected",
    };
    // SAFETY: the value is a promise of this context, and the result is an owned reference.
    let result =
        unsafe { Value::from_raw(ctx.clone(), qjs::JS_PromiseResult(ctx.as_raw().as_ptr(), promise.as_raw())) };
    List((state, result))
}

/// Prepares the heap for the snapshot.
pub(crate) fn seal() {
    let runtime = context().runtime().clone();
    runtime.set_interrupt_handler(None);
    with_context(|ctx| async_context::clear(&ctx));
    runtime.run_gc();
    runtime.set_gc_threshold(runtime.memory_usage().malloc_size as usize + COLLECTION_DISTANCE_BYTES);
    allocator::seal();
    with_context(|ctx| {
        fill_arenas(&ctx);
        // SAFETY: the context is alive, and the snapshot's arenas are full.
        unsafe { JS_SealHeap(qjs::JS_GetRuntime(ctx.as_raw().as_ptr()), allocator::sealed_below()) };
    });
}

/// Takes the free blocks that are scattered over the snapshot, until each size class has an arena in the new heap.
fn fill_arenas(ctx: &Ctx<'_>) {
    for size in (8..=MAX_ARENA_BLOCK_BYTES).step_by(8) {
        // SAFETY: the context is alive. The blocks are never used or freed.
        while allocator::is_sealed(unsafe { qjs::js_malloc(ctx.as_raw().as_ptr(), size as _) }.cast()) {}
    }
}

fn context() -> Context {
    CONTEXT.with(|cell| cell.get().cloned()).expect("the library is loaded before anything else")
}

pub(crate) fn with_context<T>(work: impl FnOnce(Ctx<'_>) -> T) -> T {
    context().with(work)
}

pub(crate) fn hook<'js>(ctx: &Ctx<'js>, name: &str) -> Result<Function<'js>> {
    let hooks = HOOKS.with(|cell| cell.get().cloned()).ok_or(rquickjs::Error::Unknown)?;
    hooks.restore(ctx)?.get(name)
}

/// Calls an entry point that is not expected to throw. If it does, the exception goes to the function's log.
pub(crate) fn call_hook<'js>(ctx: &Ctx<'js>, name: &str, arguments: impl IntoArgs<'js>) {
    if let Err(error) = hook(ctx, name).and_then(|hook| hook.call::<_, ()>(arguments)).catch(ctx) {
        ambient::print(&error.to_string(), true);
    }
}

/// Passes the exception of a callback to the library.
pub(crate) fn report_uncaught(ctx: &Ctx<'_>, called: Result<()>) {
    if called.is_err() {
        call_hook(ctx, "reportUncaught", (ctx.catch(),));
    }
}
