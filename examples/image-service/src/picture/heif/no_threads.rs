//! rav1d refers to `std::thread::spawn`, although it starts no thread here. That needs these functions to link, and
//! Debian's wasi-libc lacks them. Like those of newer versions, they refuse to start a thread.

use std::ffi::{c_int, c_void};

/// `ENOTSUP` of WASI.
const NOT_SUPPORTED: c_int = 58;

#[unsafe(no_mangle)]
extern "C" fn pthread_attr_init(_attributes: *mut c_void) -> c_int {
    0
}

#[unsafe(no_mangle)]
extern "C" fn pthread_attr_setstacksize(_attributes: *mut c_void, _bytes: usize) -> c_int {
    0
}

#[unsafe(no_mangle)]
extern "C" fn pthread_attr_destroy(_attributes: *mut c_void) -> c_int {
    0
}

#[unsafe(no_mangle)]
extern "C" fn pthread_create(_: *mut c_void, _: *const c_void, _: *const c_void, _: *mut c_void) -> c_int {
    NOT_SUPPORTED
}

#[unsafe(no_mangle)]
extern "C" fn pthread_detach(_thread: *mut c_void) -> c_int {
    NOT_SUPPORTED
}
