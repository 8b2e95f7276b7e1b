//! Reports what the code expects and the engine lacks, so that the deploy finds it and not the first caller.

use std::collections::HashSet;

use crate::{
    graph::{ENTRY, Module, ModuleId, Target},
    link::is_service_worker,
    problems::{NODE_ADVICE, Problems},
    resolve::{NATIVE_PACKAGES, SERVER_MODULES},
    scan::{Features, Request},
    unresolved::describe_importers,
};

/// A global of other runtimes.
pub(crate) struct MissingGlobal {
    pub(crate) name: &'static str,
    advice: &'static str,
    /// Packages for browsers mention many globals in code that a server never runs.
    is_reported_in_packages: bool,
}

const fn anywhere(name: &'static str, advice: &'static str) -> MissingGlobal {
    MissingGlobal { name, advice, is_reported_in_packages: true }
}

const fn in_own_code(name: &'static str, advice: &'static str) -> MissingGlobal {
    MissingGlobal { name, advice, is_reported_in_packages: false }
}

const CHANNEL_ADVICE: &str = "hand clients to a channel, with `channels` in the manifest";
const HANDLER_ADVICE: &str = "export an object with `fetch`, whose second argument has the variables";
const BROWSER_ADVICE: &str = "it belongs in code for the browser";

static MISSING_GLOBALS: &[MissingGlobal] = &[
    anywhere("Intl.DisplayNames", NODE_ADVICE),
    anywhere("Intl.DurationFormat", NODE_ADVICE),
    anywhere("Intl.Locale", NODE_ADVICE),
    anywhere("Intl.Segmenter", NODE_ADVICE),
    anywhere("WebAssembly", NODE_ADVICE),
    anywhere("URLPattern", "use a router, or the package urlpattern-polyfill"),
    anywhere("WebSocketPair", CHANNEL_ADVICE),
    in_own_code("WebSocket", CHANNEL_ADVICE),
    in_own_code("EventSource", "read the body of a response to `fetch`"),
    in_own_code("XMLHttpRequest", "use `fetch`"),
    in_own_code("MessageChannel", NODE_ADVICE),
    in_own_code("BroadcastChannel", NODE_ADVICE),
    in_own_code("Atomics", NODE_ADVICE),
    in_own_code("addEventListener", HANDLER_ADVICE),
    in_own_code("FetchEvent", "listeners get a plain object; test its `type`"),
    in_own_code("Deno", HANDLER_ADVICE),
    in_own_code("Bun", HANDLER_ADVICE),
    in_own_code("Netlify", HANDLER_ADVICE),
    in_own_code("document", BROWSER_ADVICE),
    in_own_code("localStorage", BROWSER_ADVICE),
];

/// Handlers of Workers for which Onrush has no events.
const UNCALLED_HANDLERS: [&str; 4] = ["email", "tail", "tailStream", "trace"];

/// Must match the engine's `node/crypto.js`.
const CRYPTO_EXPORTS: &str = "argon2, argon2Sync, createHash, createHmac, getHashes, getRandomValues, hash, pbkdf2, \
                              pbkdf2Sync, randomBytes, randomFillSync, randomInt, randomUUID, scrypt, scryptSync, \
                              subtle, timingSafeEqual, webcrypto";

/// Must match the engine's `node/async_hooks.js`.
const ASYNC_HOOKS_EXPORTS: &str = "AsyncLocalStorage, AsyncResource";

/// Must match the engine's `runtime/workers-module.js`.
const WORKERS_EXPORTS: &str = "env, waitUntil";

/// Must match the engine's `node/http.js` and `runtime/node-server-module.js`.
const HTTP_EXPORTS: &str = "createServer, IncomingMessage, Server, ServerResponse";
const NODE_SERVER_EXPORTS: &str = "handleAsNodeRequest, httpServerHandler";

pub(crate) fn find_missing_global(name: &str) -> Option<&'static MissingGlobal> {
    MISSING_GLOBALS.iter().find(|global| global.name == name)
}

pub(crate) fn report_missing(modules: &[Module], problems: &mut Problems) {
    report_handlers(&modules[ENTRY], problems);
    report_globals(modules, problems);
    report_platform_data(modules, problems);
    let has_server = engine_requests(modules).any(|(_, request)| request.specifier == "cloudflare:node");
    for (id, request) in engine_requests(modules) {
        if has_server || !SERVER_MODULES.contains(&request.specifier.as_str()) {
            report_exports(modules, id, request, problems);
        } else {
            let message = format!(
                "cannot import {:?}: scripts have only its server, for httpServerHandler of cloudflare:node; \
                 {NODE_ADVICE}",
                request.specifier
            );
            let describe = || modules[id].file().describe(request.offset, &message) + &describe_importers(modules, id);
            problems.add_error(describe);
        }
    }
    report_native_packages(modules, problems);
}

/// The imports of the engine's modules, each with its importer.
fn engine_requests(modules: &[Module]) -> impl Iterator<Item = (ModuleId, &Request)> {
    modules.iter().enumerate().flat_map(|(id, module)| {
        module.requests().filter(|(_, target)| *target == Target::Engine).map(move |(request, _)| (id, request))
    })
}

/// Reports the first import of each package that the engine replaces.
fn report_native_packages(modules: &[Module], problems: &mut Problems) {
    let mut reported = HashSet::new();
    for (id, request) in engine_requests(modules) {
        let name = request.specifier.as_str();
        if NATIVE_PACKAGES.contains(&name) && reported.insert(name) {
            let message = format!("Onrush's native code replaces the package {name}; the hashes are the same");
            let describe = || modules[id].file().describe(request.offset, &message) + &describe_importers(modules, id);
            problems.add_warning(describe);
        }
    }
}

fn report_handlers(entry: &Module, problems: &mut Problems) {
    let members = &entry.compiled.scan.features.default_members;
    for member in members.iter().filter(|member| UNCALLED_HANDLERS.contains(&member.name.as_str())) {
        let message = format!("the handler `{}` is never called; only fetch, scheduled and queue are", member.name);
        problems.add_warning(|| entry.file().describe(member.offset, &message));
    }
}

/// Reports what other platforms add to the arguments of a handler.
fn report_platform_data(modules: &[Module], problems: &mut Problems) {
    let entry = &modules[ENTRY];
    let features = &entry.compiled.scan.features;
    if let Some(member) = features.context_member.as_ref().filter(|_| features.takes_context) {
        let message = format!(
            "context.{} is not available: the second argument is `env`, and the third has waitUntil",
            member.name
        );
        problems.add_warning(|| entry.file().describe(member.offset, &message));
    }

    let mut report_first = |find: fn(&Features) -> Option<u32>, message: &str| {
        let mut own_code = modules.iter().filter(|module| !module.is_package);
        if let Some((module, offset)) = own_code.find_map(|it| Some((it, find(&it.compiled.scan.features)?))) {
            problems.add_warning(|| module.file().describe(offset, message));
        }
    };
    report_first(|it| it.key_metadata, "keys have no metadata, and `put` throws for it; store it in the value");
    report_first(
        |it| it.request_cf,
        "request.cf has none of Cloudflare's data; the client's address is in x-forwarded-for",
    );
}

/// Reports the first use of each global, in the user's code if there is one.
fn report_globals(modules: &[Module], problems: &mut Problems) {
    let polyfills = modules.iter().flat_map(|module| &module.compiled.scan.features.assigned_globals);
    let mut settled: HashSet<&str> = polyfills.copied().collect();
    settled.extend(is_service_worker(modules).then_some("addEventListener"));
    let mut ids: Vec<ModuleId> = (0..modules.len()).collect();
    ids.sort_by_key(|id| modules[*id].is_package);

    for id in ids {
        let module = &modules[id];
        let features = &module.compiled.scan.features;
        for &(global, offset) in &features.used_globals {
            let is_relevant = global.is_reported_in_packages || !module.is_package;
            if is_relevant && !features.tested_globals.contains(global.name) && settled.insert(global.name) {
                let message = format!("this throws if it runs: {} is not available; {}", global.name, global.advice);
                problems.add_warning(|| module.file().describe(offset, &message) + &describe_importers(modules, id));
            }
        }
    }
}

/// Checks the names that are imported from a module of which the engine has only a part.
fn report_exports(modules: &[Module], importer: ModuleId, request: &Request, problems: &mut Problems) {
    let exports = match request.specifier.as_str() {
        "async_hooks" | "node:async_hooks" => ASYNC_HOOKS_EXPORTS,
        "crypto" | "node:crypto" => CRYPTO_EXPORTS,
        "cloudflare:workers" => WORKERS_EXPORTS,
        "cloudflare:node" => NODE_SERVER_EXPORTS,
        "http" | "node:http" => HTTP_EXPORTS,
        _ => return,
    };
    let is_missing = |name: &str| name != "default" && !exports.split(", ").any(|export| export == name);
    let describe = |lead: &str, name: &str, offset: u32| {
        let message = format!("{lead}{} has no {name} here, only {exports}", request.specifier);
        let advice =
            if exports == CRYPTO_EXPORTS { format!("; use Web Crypto, or {NODE_ADVICE}") } else { String::new() };
        modules[importer].file().describe(offset, &(message + &advice)) + &describe_importers(modules, importer)
    };

    for imported in request.names.iter().filter(|imported| is_missing(&imported.name)) {
        problems.add_error(|| describe("", &imported.name, imported.offset));
    }
    for member in request.members.iter().flatten().filter(|member| is_missing(member)) {
        problems.add_warning(|| describe("this throws if it runs: ", member, request.offset));
    }
}
