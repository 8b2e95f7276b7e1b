//! Name resolution in the static binary of `./x release`.
//!
//! glibc loads the modules that `/etc/nsswitch.conf` lists, such as `mdns4_minimal`, at run time. They belong to the
//! machine's glibc, and can crash a binary that contains another version. So only the built-in ones are used.
#![allow(unsafe_code, reason = "calls one function of glibc; the only block explains why this is sound")]

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    /// Replaces a line of `/etc/nsswitch.conf` for this process. Declared in `nss.h`.
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
}

/// Limits lookups to `/etc/hosts` and DNS. Must be called before a second thread starts.
pub(crate) fn use_built_in_services() {
    // SAFETY: Both strings end with a zero and are never freed. No lookup runs at the same time.
    unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
}
