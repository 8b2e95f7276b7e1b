//! The modules that are built into Node, and which of them the snapshot engine has.

/// Must match `NODE_MODULES` in the engine's `runtime/modules.js`.
pub(crate) const ENGINE_MODULES: [&str; 7] = ["async_hooks", "buffer", "crypto", "events", "path", "process", "util"];

/// A server of Node as a handler. Only `import` declarations get these. Must match `SERVER_MODULES` in the same file.
pub(crate) const SERVER_MODULES: [&str; 3] = ["cloudflare:node", "http", "node:http"];

/// Packages that the engine replaces with native code. Must match `NATIVE_PACKAGES` in the same file.
pub(crate) const NATIVE_PACKAGES: [&str; 3] = ["@node-rs/argon2", "bcrypt", "bcryptjs"];

/// The names that Node accepts without `node:`.
const NODE_MODULES: &str = "assert async_hooks buffer child_process cluster console constants crypto dgram \
    diagnostics_channel dns domain events fs http http2 https inspector module net os path perf_hooks process punycode \
    querystring readline repl stream string_decoder sys timers tls trace_events tty url util v8 vm wasi worker_threads \
    zlib";

/// What Node also accepts without `node:`, although a package may have the first part as its name.
const NODE_SUBPATHS: &str = "assert/strict dns/promises fs/promises inspector/promises path/posix path/win32 \
    readline/promises stream/consumers stream/promises stream/web timers/promises util/types";

/// Whether the engine `v8` has the module.
pub(crate) fn is_v8_module(specifier: &str) -> bool {
    let name = specifier.trim_prefix("node:");
    matches!(specifier, "cloudflare:node" | "cloudflare:workers" | "node:sqlite")
        || is_node_module(name)
        || NODE_SUBPATHS.split(' ').any(|subpath| subpath == name)
}

pub(crate) fn is_engine_module(specifier: &str) -> bool {
    specifier == "cloudflare:workers" || ENGINE_MODULES.contains(&specifier.trim_prefix("node:"))
}

pub(super) fn is_node_module(name: &str) -> bool {
    NODE_MODULES.split(' ').any(|module| module == name)
}
