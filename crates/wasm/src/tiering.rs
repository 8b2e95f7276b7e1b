//! Tier-up: functions that compute much are compiled a second time, to code without epoch checks, which is a tenth
//! faster.
//!
//! It benefits functions such as thumbnails, whose calls take longer than a quick one but still end soon. A function
//! whose call computes for too long without a pause returns to the code with epochs, each time for twice as many
//! calls.
//!
//! Measured in turns with and without it and `interrupt.rs`, a thumbnail of the benchmark row `image` needs 8.2 % less
//! processor time.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use object::{Object as _, ObjectSection as _, ObjectSymbol as _, SymbolKind};
use onrush_runtime::PrepareError;
use onrush_types::Digest;
use wasmtime::component::{Component, Linker};
use wasmtime_wasi_http::p2::bindings::ProxyPre;

use crate::{
    aot_compiler::AotCompiler, code_cache::LoadedCode, host::Host, instance::LinkedGuest, interrupt::Interrupter,
};

/// How many calls run on the code with epochs after the first one that computed for too long.
const FIRST_PROBATION: u32 = 64;

/// A version's code without epoch checks.
pub(crate) struct OptimizedCode {
    pub(crate) linked: LinkedGuest,
    /// The address range of its own functions.
    pub(crate) functions: Range<usize>,
}

/// Compiles versions to [`OptimizedCode`].
pub(crate) struct TierCompiler {
    pub(crate) compiler: Arc<AotCompiler>,
    pub(crate) linker: Linker<Host>,
}

/// What a version needs for its tier-up.
pub(crate) struct TierUp {
    pub(crate) compiler: Arc<TierCompiler>,
    pub(crate) interrupter: Arc<Interrupter>,
    pub(crate) artifact_path: PathBuf,
    pub(crate) digest: Digest,
}

impl TierCompiler {
    /// Compiles an artifact that is already in use, or loads the result of an earlier compilation.
    pub(crate) async fn compile(&self, path: &Path, digest: Digest) -> Result<OptimizedCode, PrepareError> {
        let failed = |reason: &str| PrepareError::Failed(reason.to_owned());
        let LoadedCode::Component(component) = self.compiler.load_optimized(path, digest).await? else {
            return Err(failed("the compiled code is not a component"));
        };
        let functions =
            function_range(&component).ok_or_else(|| failed("the compiled functions are not contiguous in memory"))?;
        let pre = self.linker.instantiate_pre(&component).and_then(ProxyPre::new);
        let pre = pre.map_err(|error| failed(&format!("{error:#}")))?;
        Ok(OptimizedCode { linked: LinkedGuest::P2(pre), functions })
    }
}

/// The optimized code of one version, and whether calls may use it.
#[derive(Default)]
pub(crate) struct TierState {
    is_requested: AtomicBool,
    code: OnceLock<Arc<OptimizedCode>>,
    /// Calls that still run on the code with epochs.
    probation: AtomicU32,
    next_probation: AtomicU32,
}

impl TierState {
    /// Whether the version is to be compiled now, because its calls have computed for `threshold` in total. Returns
    /// true only once. A `threshold` of zero disables the tier-up.
    pub(crate) fn is_due(&self, compute_time: Duration, threshold: Duration) -> bool {
        !threshold.is_zero()
            && compute_time >= threshold
            && !self.is_requested.load(Ordering::Relaxed)
            && !self.is_requested.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn install(&self, code: OptimizedCode) {
        // There is only one request, so the lock is still empty.
        self.code.get_or_init(|| Arc::new(code));
    }

    /// The optimized code for the next call, unless the version is on probation.
    pub(crate) fn code_for_call(&self) -> Option<Arc<OptimizedCode>> {
        let code = self.code.get()?;
        let count_down = |left: u32| left.checked_sub(1);
        let on_probation = self.probation.try_update(Ordering::Relaxed, Ordering::Relaxed, count_down).is_ok();
        (!on_probation).then(|| Arc::clone(code))
    }

    /// Returns to the code with epochs for a while, because a call computed for too long without a pause.
    pub(crate) fn start_probation(&self) {
        let calls = self.next_probation.load(Ordering::Relaxed).max(FIRST_PROBATION);
        self.next_probation.store(calls.saturating_mul(2), Ordering::Relaxed);
        self.probation.store(calls, Ordering::Relaxed);
    }
}

/// The address range of a component's own functions, without the trampolines between guest and host. `None` if they
/// are not contiguous.
#[allow(unsafe_code, reason = "reads the compiled code in place")]
fn function_range(component: &Component) -> Option<Range<usize>> {
    let image = component.image_range();
    let length = (image.end as usize).checked_sub(image.start as usize)?;
    // SAFETY: the image is mapped as long as the component lives, and it never changes.
    let bytes = unsafe { std::slice::from_raw_parts(image.start, length) };
    let file = object::File::parse(bytes).ok()?;
    let text = file.section_by_name(".text")?;
    let base = image.start as u64 + text.file_range()?.0 - text.address();
    let mut start = u64::MAX;
    let mut end = 0_u64;
    let mut trampolines = Vec::new();
    for symbol in file.symbols().filter(|symbol| symbol.kind() == SymbolKind::Text) {
        if symbol.name().is_ok_and(|name| name.contains("]::function[")) {
            start = start.min(symbol.address());
            end = end.max(symbol.address() + symbol.size());
        } else {
            trampolines.push(symbol.address());
        }
    }
    if start >= end || trampolines.iter().any(|address| (start..end).contains(address)) {
        return None;
    }
    Some(usize::try_from(base + start).ok()?..usize::try_from(base + end).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engines::{InterruptMethod, World, compiler_engine};

    #[test]
    fn the_tier_up_is_due_once_and_only_after_much_computing() {
        let state = TierState::default();
        let threshold = Duration::from_secs(2);
        assert!(!state.is_due(Duration::from_secs(1), threshold));
        let compute_time = Duration::from_secs(3);
        assert!(!state.is_due(compute_time, Duration::ZERO), "switched off");
        assert!(state.is_due(compute_time, threshold));
        assert!(!state.is_due(compute_time, threshold));
    }

    #[test]
    fn a_component_without_functions_has_no_range() {
        let engine = compiler_engine(World::P2, InterruptMethod::Signals).unwrap();
        let component = Component::new(&engine, wat::parse_str("(component)").unwrap()).unwrap();
        assert_eq!(function_range(&component), None);
    }

    #[test]
    fn each_probation_is_twice_as_long_as_the_one_before() {
        let state = TierState::default();
        assert!(state.code_for_call().is_none(), "there is no code yet");
        for calls in [FIRST_PROBATION, FIRST_PROBATION * 2] {
            state.start_probation();
            assert_eq!(state.probation.load(Ordering::Relaxed), calls);
        }
    }
}
