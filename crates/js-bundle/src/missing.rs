//! Reports what the code expects and the engine lacks, so that the deploy finds it and not the first caller.

use std::collections::HashSet;

use crate::{
    Engine,
    file_kind::extension,
    graph::{ENTRY, Module, ModuleId, Target},
    link::is_service_worker,
    problems::{Problems, V8_ADVICE},
    resolve::{NATIVE_PACKAGES, SERVER_MODULES, is_engine_module},
    scan::{Features, Request, RequestKind},
    unresolved::{Reach, describe_importers},
};

/// A global that at least one engine lacks.
pub(crate) struct MissingGlobal {
    pub(crate) name: &'static str,
    advice: &'static str,
    /// Packages for browsers mention many globals in code that a server never runs.
    is_reported_in_packages: bool,
    only_on: Option<Engine>,
}

const fn anywhere(name: &'static str, advice: &'static str) -> MissingGlobal {
    MissingGlobal { name, advice, is_reported_in_packages: true, only_on: None }
}

const fn in_own_code(name: &'static str, advice: &'static str) -> MissingGlobal {
    MissingGlobal { is_reported_in_packages: false, ..anywhere(name, advice) }
}

impl MissingGlobal {
    const fn but_on(self, engine: Engine) -> Self {
        Self { only_on: Some(engine), ..self }
    }
}

const CHANNEL_ADVICE: &str = "hand clients to a channel, with `channels` in the manifest";
const HANDLER_ADVICE: &str = "export an object with `fetch`, whose second argument has the variables";
const FILE_ADVICE: &str = "a script has no folder; import the file that it needs";
const BROWSER_ADVICE: &str = "it belongs in code for the browser";

static MISSING_GLOBALS: &[MissingGlobal] = &[
    anywhere("Intl.DisplayNames", V8_ADVICE).but_on(Engine::V8),
    anywhere("Intl.DurationFormat", V8_ADVICE).but_on(Engine::V8),
    anywhere("Intl.Locale", V8_ADVICE).but_on(Engine::V8),
    anywhere("Intl.Segmenter", V8_ADVICE).but_on(Engine::V8),
    anywhere("WebAssembly", V8_ADVICE).but_on(Engine::V8),
    anywhere("URLPattern", V8_ADVICE).but_on(Engine::V8),
    anywhere("HTMLRewriter", "only the snapshot engine has it; use a package such as parse5").but_on(Engine::Snapshot),
    anywhere("WebSocketPair", CHANNEL_ADVICE),
    in_own_code("formatRange() of Intl", V8_ADVICE).but_on(Engine::V8),
    in_own_code("formatRangeToParts() of Intl", V8_ADVICE).but_on(Engine::V8),
    in_own_code("process.getBuiltinModule", V8_ADVICE).but_on(Engine::V8),
    in_own_code("WebSocket", V8_ADVICE).but_on(Engine::V8),
    in_own_code("EventSource", V8_ADVICE).but_on(Engine::V8),
    in_own_code("MessageChannel", V8_ADVICE).but_on(Engine::V8),
    in_own_code("BroadcastChannel", V8_ADVICE).but_on(Engine::V8),
    in_own_code("Atomics", V8_ADVICE).but_on(Engine::V8),
    in_own_code("XMLHttpRequest", "use `fetch`"),
    in_own_code("addEventListener", HANDLER_ADVICE),
    in_own_code("FetchEvent", "listeners get a plain object; test its `type`"),
    in_own_code("Deno", V8_ADVICE).but_on(Engine::V8),
    in_own_code("Bun", HANDLER_ADVICE),
    in_own_code("Netlify", HANDLER_ADVICE),
    in_own_code("__dirname", FILE_ADVICE),
    in_own_code("__filename", FILE_ADVICE),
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

/// What the engine's other modules of Node export. A test of the engine imports each name that they have.
const BUFFER_EXPORTS: &str = "Blob, Buffer, File, INSPECT_MAX_BYTES, SlowBuffer, atob, btoa, constants, isAscii, \
                              isUtf8, kMaxLength, kStringMaxLength";
const EVENTS_EXPORTS: &str = "EventEmitter, captureRejectionSymbol, defaultMaxListeners, errorMonitor, \
                              getEventListeners, getMaxListeners, listenerCount, on, once, setMaxListeners";
const PATH_EXPORTS: &str = "basename, delimiter, dirname, extname, format, isAbsolute, join, normalize, parse, posix, \
                            relative, resolve, sep, toNamespacedPath";
const PROCESS_EXPORTS: &str = "arch, argv, cwd, emitWarning, env, execArgv, exit, hrtime, nextTick, pid, platform, \
                               stderr, stdout, title, uptime, version, versions";
const UTIL_EXPORTS: &str = "TextDecoder, TextEncoder, callbackify, debug, debuglog, deprecate, format, \
                            formatWithOptions, inherits, inspect, isArray, isDeepStrictEqual, promisify, \
                            stripVTControlCharacters, styleText, toUSVString, types";

/// Must match the engine's `runtime/workers-module.js`.
const WORKERS_EXPORTS: &str = "env, waitUntil, WorkerEntrypoint";

/// Must match the engine's `node/http.js` and `runtime/node-server-module.js`.
const HTTP_EXPORTS: &str = "createServer, IncomingMessage, Server, ServerResponse";
const NODE_SERVER_EXPORTS: &str = "handleAsNodeRequest, httpServerHandler";

pub(crate) fn find_missing_global(name: &str) -> Option<&'static MissingGlobal> {
    MISSING_GLOBALS.iter().find(|global| global.name == name)
}

pub(crate) fn report_missing(modules: &[Module], engine: Engine, problems: &mut Problems) {
    report_handlers(&modules[ENTRY], problems);
    report_globals(modules, engine, problems);
    report_platform_data(modules, problems);
    let has_server = engine_requests(modules).any(|(_, request)| request.specifier == "cloudflare:node");
    for (id, request) in engine_requests(modules) {
        let specifier = request.specifier.as_str();
        if engine == Engine::V8 && !specifier.starts_with("cloudflare:") {
            continue;
        }
        if has_server || !SERVER_MODULES.contains(&specifier) {
            report_exports(modules, id, request, problems);
        } else {
            let message = format!(
                "cannot import {specifier:?}: the snapshot engine has only its server, for httpServerHandler of \
                 cloudflare:node; {V8_ADVICE}"
            );
            let describe = || modules[id].file().describe(request.offset, &message) + &describe_importers(modules, id);
            problems.note_lack(modules[id].file(), request.offset, &format!("imports {specifier}"));
            problems.add_error(describe);
        }
    }
    report_native_packages(modules, problems);
}

/// Why the bundle would not even start on the other engine, if an import shows that.
pub(crate) fn find_exclusive_need(modules: &[Module], engine: Engine) -> Option<String> {
    modules.iter().find_map(|module| {
        let mut imports = module.requests().filter(|(request, _)| request.kind == RequestKind::Import);
        let (request, _) = imports.find(|(request, target)| {
            let specifier = request.specifier.as_str();
            match (engine, target) {
                (Engine::Snapshot, Target::Engine) => NATIVE_PACKAGES.contains(&specifier),
                (Engine::V8, Target::Engine) => !is_engine_module(specifier) && !SERVER_MODULES.contains(&specifier),
                (Engine::V8, Target::Module(id)) => extension(&modules[*id].path) == "wasm",
                _ => false,
            }
        })?;
        Some(format!("{} imports {}", module.file().locate(request.offset), request.specifier))
    })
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
        let mut own_code = modules.iter().filter(|module| module.is_authored());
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
fn report_globals(modules: &[Module], engine: Engine, problems: &mut Problems) {
    let polyfills = modules.iter().flat_map(|module| &module.compiled.scan.features.assigned_globals);
    let mut settled: HashSet<&str> = polyfills.copied().collect();
    settled.extend(is_service_worker(modules).then_some("addEventListener"));
    let mut ids: Vec<ModuleId> = (0..modules.len()).collect();
    ids.sort_by_key(|id| modules[*id].is_package);

    let is_missing = |module: &Module, global: &MissingGlobal| {
        global.only_on != Some(engine) && !module.compiled.scan.features.tested_globals.contains(global.name)
    };
    let describe = |id: ModuleId, offset: u32, lead: &str, global: &MissingGlobal| {
        let message = format!("{lead}{} is not available; {}", global.name, global.advice);
        modules[id].file().describe(offset, &message) + &describe_importers(modules, id)
    };

    // These would fail the deploy on the node. The global `WebSocket` exists, and only its constructor throws.
    for &id in ids.iter().filter(|id| modules[**id].reach == Reach::Always) {
        for &(global, offset) in &modules[id].compiled.scan.features.eager_globals {
            let is_on_v8 = global.only_on == Some(Engine::V8) && global.name != "WebSocket";
            if is_on_v8 && is_missing(&modules[id], global) && settled.insert(global.name) {
                problems.note_lack(modules[id].file(), offset, &format!("uses {}", global.name));
                problems.add_error(|| describe(id, offset, "", global));
            }
        }
    }
    for id in ids {
        let module = &modules[id];
        for &(global, offset) in &module.compiled.scan.features.used_globals {
            let is_relevant = global.is_reported_in_packages || module.is_authored();
            if !is_relevant || !is_missing(module, global) || !settled.insert(global.name) {
                continue;
            }
            if global.only_on == Some(Engine::Snapshot) && module.is_authored() {
                problems.add_error(|| describe(id, offset, "", global));
            } else {
                problems.add_warning(|| describe(id, offset, "this throws if it runs: ", global));
            }
        }
    }
}

/// Checks the names that are imported from a module of which the engine has only a part.
fn report_exports(modules: &[Module], importer: ModuleId, request: &Request, problems: &mut Problems) {
    let specifier = request.specifier.as_str();
    let is_evaluated = modules[importer].reach == Reach::Always;
    let exports = match specifier.trim_start_matches("node:") {
        "async_hooks" => ASYNC_HOOKS_EXPORTS,
        "crypto" => CRYPTO_EXPORTS,
        "cloudflare:workers" => WORKERS_EXPORTS,
        "cloudflare:node" => NODE_SERVER_EXPORTS,
        "http" => HTTP_EXPORTS,
        "buffer" if is_evaluated => BUFFER_EXPORTS,
        "events" if is_evaluated => EVENTS_EXPORTS,
        "path" if is_evaluated => PATH_EXPORTS,
        "process" if is_evaluated => PROCESS_EXPORTS,
        "util" if is_evaluated => UTIL_EXPORTS,
        _ => return,
    };
    let is_on_v8 = !specifier.starts_with("cloudflare:");
    let is_missing = |name: &str| name != "default" && !exports.split(", ").any(|export| export == name);
    let describe = |lead: &str, name: &str, offset: u32| {
        let message = format!("{lead}{specifier} has no {name} here, only {exports}");
        let advice = if is_on_v8 { format!("; {V8_ADVICE}") } else { String::new() };
        modules[importer].file().describe(offset, &(message + &advice)) + &describe_importers(modules, importer)
    };

    for imported in request.names.iter().filter(|imported| is_missing(&imported.name)) {
        if is_on_v8 {
            let need = format!("imports {} from {specifier}", imported.name);
            problems.note_lack(modules[importer].file(), imported.offset, &need);
        }
        problems.add_error(|| describe("", &imported.name, imported.offset));
    }
    for member in request.members.iter().flatten().filter(|member| is_missing(member)) {
        problems.add_warning(|| describe("this throws if it runs: ", member, request.offset));
    }
}
