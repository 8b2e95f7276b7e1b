//! Interrupts guests whose code does not check the epoch.
//!
//! Checking the epoch in each loop costs a compute-heavy function up to a tenth of its time. Code without these
//! checks (see `tiering.rs`) cannot be asked to stop, but a signal can interrupt its thread: the signal handler sets
//! the program counter to an instruction that traps, and from there on wasmtime unwinds as from any other trap. A
//! thread is interrupted only inside of the guest's own functions, which hold no lock and own nothing of the host's.
//!
//! Such a guest cannot yield at a tick either. If it computes for long without a pause, it loses its compute slot:
//! other guests start beside it, and the operating system's scheduler divides the cores.
#![allow(
    unsafe_code,
    reason = "a signal handler and the registers that it changes; each block has its safety argument"
)]

use std::{
    cell::Cell,
    ops::Range,
    pin::Pin,
    ptr,
    sync::{
        Arc, Once,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use onrush_invoke::InvokeError;
use onrush_runtime::{CallLife, CallPriority, Permit};
use parking_lot::Mutex;
use tokio::{task::block_in_place, time::Instant};
use wasmtime::{Engine, Instance, Module, Store, unix::StoreExt as _};

/// Ignored by default, so one that arrives late is harmless.
const SIGNAL: libc::c_int = libc::SIGURG;

/// `(module (func (export "") unreachable))`, in binary because wasmtime is built without its text parser.
const TRAP_MODULE: &[u8] =
    b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x07\x04\x01\0\0\0\x0a\x05\x01\x03\0\0\x0b";

thread_local! {
    /// The guest that computes on this thread, for the signal handler.
    static CURRENT_TARGET: Cell<*const InterruptTarget> = const { Cell::new(ptr::null()) };
}

/// What the signal handler needs to know about a guest.
struct InterruptTarget {
    /// The address range of its functions.
    functions: Range<usize>,
    /// The address of an instruction that traps.
    trap_address: usize,
    stop: AtomicBool,
}

/// Watches all guests of a runtime that compute on code without epoch checks.
pub(crate) struct Interrupter {
    trap_address: usize,
    /// Keeps the code at `trap_address` mapped.
    _trap_module: Module,
    max_uninterrupted: Duration,
    calls: AtomicU64,
    running: Mutex<Vec<RunningGuest>>,
}

/// A guest that computes at this moment.
struct RunningGuest {
    call: Arc<InterruptibleCall>,
    thread: libc::pthread_t,
    since: Instant,
}

/// A call on code without epoch checks.
pub(crate) struct InterruptibleCall {
    interrupter: Arc<Interrupter>,
    target: InterruptTarget,
    deadline: Instant,
    life: Arc<CallLife>,
    permit: SharedPermit,
    lost_slot: AtomicBool,
}

impl Interrupter {
    /// A guest that computes for longer than `max_uninterrupted` without a pause loses its compute slot.
    ///
    /// # Errors
    /// The engine cannot run the trap module, or this processor architecture is not supported.
    pub(crate) fn new(engine: &Engine, max_uninterrupted: Duration) -> wasmtime::Result<Arc<Self>> {
        let trap_module = Module::new(engine, TRAP_MODULE)?;
        let trap_address = find_trap_address(engine, &trap_module)?;
        install_signal_handler()?;
        Ok(Arc::new(Self {
            trap_address,
            _trap_module: trap_module,
            max_uninterrupted,
            calls: AtomicU64::new(0),
            running: Mutex::default(),
        }))
    }

    /// Starts a call whose functions are at `functions`. It is interrupted at `deadline`, or when it is stopped.
    pub(crate) fn begin_call(
        self: &Arc<Self>,
        functions: Range<usize>,
        deadline: Instant,
        life: Arc<CallLife>,
        permit: SharedPermit,
    ) -> Arc<InterruptibleCall> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let target = InterruptTarget { functions, trap_address: self.trap_address, stop: AtomicBool::new(false) };
        let interrupter = Arc::clone(self);
        Arc::new(InterruptibleCall { interrupter, target, deadline, life, permit, lost_slot: AtomicBool::new(false) })
    }

    /// The number of calls that were started.
    pub(crate) fn call_count(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }

    /// Interrupts guests that are over their deadline or whose call is stopped, and takes the compute slots of those
    /// that compute for too long. Called at each tick.
    pub(crate) fn interrupt_overdue(&self) {
        let now = Instant::now();
        let mut without_slot = Vec::new();
        for RunningGuest { call, thread, since } in &*self.running.lock() {
            if now >= call.deadline || call.life.is_stopped() {
                call.target.stop.store(true, Ordering::Relaxed);
                // SAFETY: the thread is alive: before it does anything else it leaves this list, whose lock is held.
                // The result only says whether there is such a thread.
                let _sent = unsafe { libc::pthread_kill(*thread, SIGNAL) };
            } else if now.saturating_duration_since(*since) > self.max_uninterrupted
                && !call.lost_slot.swap(true, Ordering::Relaxed)
            {
                without_slot.push(Arc::clone(call));
            }
        }
        // After the lock is released, because this wakes the next calls.
        without_slot.iter().for_each(|call| call.permit.clone().pause());
    }
}

impl InterruptibleCall {
    /// Whether the guest was interrupted.
    pub(crate) fn was_stopped(&self) -> bool {
        self.target.stop.load(Ordering::Relaxed)
    }

    /// Whether the guest computed for too long without a pause.
    pub(crate) fn has_lost_slot(&self) -> bool {
        self.lost_slot.load(Ordering::Relaxed)
    }

    /// Runs the guest on this thread, where it can be interrupted.
    fn compute<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        let _registration = ThreadRegistration::new(self);
        work()
    }
}

/// Registers this thread as the one that computes for a guest, until it is dropped.
struct ThreadRegistration<'a>(&'a Arc<InterruptibleCall>);

impl<'a> ThreadRegistration<'a> {
    fn new(call: &'a Arc<InterruptibleCall>) -> Self {
        CURRENT_TARGET.set(&raw const call.target);
        // SAFETY: always succeeds.
        let thread = unsafe { libc::pthread_self() };
        let running = RunningGuest { call: Arc::clone(call), thread, since: Instant::now() };
        call.interrupter.running.lock().push(running);
        Self(call)
    }
}

impl Drop for ThreadRegistration<'_> {
    fn drop(&mut self) {
        self.0.interrupter.running.lock().retain(|running| !Arc::ptr_eq(&running.call, self.0));
        CURRENT_TARGET.set(ptr::null());
    }
}

pin_project_lite::pin_project! {
    /// A guest that can be interrupted while it computes.
    pub(crate) struct InterruptibleGuest<F> {
        #[pin]
        guest: F,
        call: Option<Arc<InterruptibleCall>>,
    }
}

impl<F> InterruptibleGuest<F> {
    /// `call` is `None` for code that checks the epoch itself.
    pub(crate) const fn new(guest: F, call: Option<Arc<InterruptibleCall>>) -> Self {
        Self { guest, call }
    }
}

impl<F: Future> Future for InterruptibleGuest<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        match this.call {
            None => this.guest.poll(cx),
            // Other tasks of this thread move to another one meanwhile.
            Some(call) => block_in_place(|| call.compute(|| this.guest.poll(cx))),
        }
    }
}

/// A permit that the ticker can pause while the guest computes.
#[derive(Clone)]
pub(crate) struct SharedPermit(Arc<Mutex<Box<dyn Permit>>>);

impl SharedPermit {
    pub(crate) fn new(permit: Box<dyn Permit>) -> Self {
        Self(Arc::new(Mutex::new(permit)))
    }
}

impl Permit for SharedPermit {
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<CallPriority> {
        self.0.lock().poll_turn(cx)
    }

    fn poll_compute(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), InvokeError>> {
        self.0.lock().poll_compute(cx)
    }

    fn pause(&mut self) {
        self.0.lock().pause();
    }
}

/// The address of the module's instruction that traps. To find it, the module runs once, and the handler of the trap's
/// signal reads the program counter.
fn find_trap_address(engine: &Engine, trap_module: &Module) -> wasmtime::Result<usize> {
    let mut store = Store::new(engine, ());
    let found = Arc::new(AtomicUsize::new(0));
    let seen_by_handler = Arc::clone(&found);
    // SAFETY: the handler reads a register, stores it in an atomic, and leaves the rest to wasmtime.
    unsafe {
        store.set_signal_handler(move |_, _, context| {
            let address = program_counter(context.cast_mut()).map_or(0, |counter| *counter);
            seen_by_handler.store(address, Ordering::Relaxed);
            false
        });
    }
    let instance = Instance::new(&mut store, trap_module, &[])?;
    let has_trapped = instance.get_typed_func::<(), ()>(&mut store, "")?.call(&mut store, ()).is_err();
    match found.load(Ordering::Relaxed) {
        0 => Err(wasmtime::Error::msg("the signal of the test trap was not seen")),
        _ if !has_trapped => Err(wasmtime::Error::msg("the test trap did not trap")),
        address => Ok(address),
    }
}

fn install_signal_handler() -> wasmtime::Result<()> {
    static INSTALLED: Once = Once::new();
    let mut result = Ok(());
    INSTALLED.call_once(|| {
        // SAFETY: all zeros is a valid `sigaction`, and all fields that matter are set.
        let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
        action.sa_sigaction = handle_signal as *const () as usize;
        // On its own stack, because a guest's is small. Interrupted system calls are restarted.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK | libc::SA_RESTART;
        // SAFETY: `handle_signal` does only what a signal handler may do.
        if unsafe { libc::sigaction(SIGNAL, &raw const action, ptr::null_mut()) } != 0 {
            result = Err(std::io::Error::last_os_error().into());
        }
    });
    result
}

/// Makes the guest on this thread trap, if it has to stop.
extern "C" fn handle_signal(_: libc::c_int, _: *mut libc::siginfo_t, context: *mut libc::c_void) {
    let target = CURRENT_TARGET.get();
    if target.is_null() {
        return;
    }
    // SAFETY: it is set while the thread computes for this guest, whose `InterruptibleCall` lives longer.
    let target = unsafe { &*target };
    if !target.stop.load(Ordering::Relaxed) {
        return;
    }
    // SAFETY: the operating system made this context for this call of the handler.
    if let Some(counter) = unsafe { program_counter(context) }
        && target.functions.contains(counter)
    {
        *counter = target.trap_address;
    }
}

/// The saved program counter of the interrupted thread.
///
/// # Safety
/// `context` is what the operating system passed to a signal handler, and the handler has not returned.
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
unsafe fn program_counter<'a>(context: *mut libc::c_void) -> Option<&'a mut usize> {
    // SAFETY: see above.
    let context = unsafe { &mut *context.cast::<libc::ucontext_t>() };
    let register = &raw mut context.uc_mcontext.gregs[libc::REG_RIP as usize];
    // SAFETY: a register has the size of an address.
    Some(unsafe { &mut *register.cast() })
}

/// The saved program counter of the interrupted thread.
///
/// # Safety
/// `context` is what the operating system passed to a signal handler, and the handler has not returned.
#[cfg(all(target_os = "linux", target_arch = "aarch64"))]
unsafe fn program_counter<'a>(context: *mut libc::c_void) -> Option<&'a mut usize> {
    // SAFETY: see above.
    let context = unsafe { &mut *context.cast::<libc::ucontext_t>() };
    // SAFETY: a register has the size of an address.
    Some(unsafe { &mut *(&raw mut context.uc_mcontext.pc).cast() })
}

/// Not supported on this architecture.
///
/// # Safety
/// Does nothing.
#[cfg(not(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))))]
unsafe fn program_counter<'a>(_: *mut libc::c_void) -> Option<&'a mut usize> {
    None
}
