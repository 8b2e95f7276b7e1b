//! Writes a version as files. An import map links its modules, because Deno's hooks for loaders would double the time of
//! a start. Files are named by the numbers of their modules, so no name in an artifact becomes a path.
//!
//! | file | content |
//! |---|---|
//! | `N.mjs` | an ES module, or what a CommonJS module exports |
//! | `N.cjs` | a CommonJS module, as JSON for `library/v8/commonjs.js` |
//! | `N.eval.mjs` | evaluates it, if it has `import()`, which is then resolved as from this file |
//! | `N.map` | its name and source lines, for stack traces |
//! | `fileN.*` | a file that a module names by its URL |

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::bundle::{Bundle, BundledModule};
use crate::runtime::LIBRARY;

pub(super) const IMPORT_MAP: &str = "imports.json";
pub(super) const MAIN_MODULE: &str = "main.mjs";

/// The parts of the library that Deno needs.
const SHARED: [&str; 6] =
    ["runtime/", "v8/", "web/blob/bytes.js", "web/fetch/header-list.js", "web/fetch/wrong-length.js", "web/idl.js"];

/// Modules of the snapshot engine that the bindings import, and those that take their place.
const REPLACED: [(&str, &str); 9] = [
    ("host.js", "v8/host.js"),
    ("runtime/bundle.js", "v8/bundle.js"),
    ("runtime/transport.js", "v8/transport.js"),
    ("web/blob.js", "v8/web.js"),
    ("web/fetch.js", "v8/web.js"),
    ("web/fetch/body.js", "v8/web.js"),
    ("web/streams.js", "v8/web.js"),
    ("web/streams/internal.js", "v8/web.js"),
    ("web/url.js", "v8/web.js"),
];

const NODE_SERVER: &str = "cloudflare:node";

/// The modules that the platform provides.
const PROVIDED: [(&str, &str); 4] = [
    (NODE_SERVER, "v8/node-server-module.js"),
    ("cloudflare:workers", "v8/workers-module.js"),
    ("onrush:commonjs", "v8/commonjs.js"),
    ("onrush:main", "v8/main.js"),
];

/// The modules of Node that need no `node:`.
const NODE_MODULES: &str = "assert assert/strict async_hooks buffer child_process cluster console constants crypto \
    dgram diagnostics_channel dns dns/promises domain events fs fs/promises http http2 https inspector \
    inspector/promises module net os path path/posix path/win32 perf_hooks process punycode querystring readline \
    readline/promises repl stream stream/consumers stream/promises stream/web string_decoder sys timers \
    timers/promises tls trace_events tty url util util/types v8 vm wasi worker_threads zlib";

/// What other files resolve to. Unlike `null`, it lets `import.meta.resolve` succeed.
const NO_FILES: &str = "unavailable:///";

const MAX_DEPTH: usize = 64;
const SOURCE_MAP_COMMENT: &str = "//# sourceMappingURL=";

/// Returns the folder of the modules, relative to `root`. Blocks.
pub(super) fn write_program(root: &Path, bundle: &Bundle, settings: &str) -> io::Result<String> {
    let mut writer = FileWriter { root, folders: BTreeSet::new() };
    for (name, source) in shared_library() {
        writer.write(&format!("library/{name}"), source)?;
    }

    let program = ProgramFiles::new(bundle);
    let folder = vec!["m"; program.depth].join("/");
    let mut write = |name: &str, content: &str| writer.write(&format!("{folder}/{name}"), content);
    let mut importable: Vec<_> = bundle.files.keys().cloned().chain([MAIN_MODULE.to_owned()]).collect();
    for (number, module) in bundle.modules.iter().enumerate() {
        for (extension, content) in program.list_files(number, module) {
            let name = format!("{number}.{extension}");
            write(&name, &content)?;
            importable.extend(extension.ends_with("mjs").then_some(name));
        }
    }
    write(IMPORT_MAP, &program.import_map(&importable).to_string())?;
    write(MAIN_MODULE, &program.main_module(settings))?;
    for (name, content) in &bundle.files {
        writer.write(&format!("{folder}/{name}"), STANDARD.decode(content).map_err(io::Error::other)?)?;
    }
    Ok(folder)
}

/// The names and sources of the library's modules that Deno needs.
fn shared_library() -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut parts = LIBRARY.split('\0');
    let library = std::iter::from_fn(move || parts.next().zip(parts.next()));
    library.filter(|(name, _)| SHARED.iter().any(|shared| name.starts_with(shared)))
}

/// Writes files that the user of a sandbox can read, whatever the node's umask is.
struct FileWriter<'a> {
    root: &'a Path,
    folders: BTreeSet<PathBuf>,
}

impl FileWriter<'_> {
    fn write(&mut self, name: &str, content: impl AsRef<[u8]>) -> io::Result<()> {
        for (end, _) in name.match_indices('/') {
            let folder = self.root.join(&name[..end]);
            if self.folders.insert(folder.clone()) {
                fs::create_dir(&folder)?;
                fs::set_permissions(folder, fs::Permissions::from_mode(0o755))?;
            }
        }
        let path = self.root.join(name);
        fs::write(&path, content)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o644))
    }
}

struct ProgramFiles<'a> {
    bundle: &'a Bundle,
    /// How deep the modules lie. Relative specifiers are compared as URLs, so none may reach the root.
    depth: usize,
    /// The modules that are imported, each with whether a specifier of it ends with a slash.
    imported: BTreeMap<usize, bool>,
}

impl<'a> ProgramFiles<'a> {
    fn new(bundle: &'a Bundle) -> Self {
        let mut depth = 1;
        let mut imported = BTreeMap::from([(bundle.entry(), false)]);
        for (specifier, target) in bundle.resolve(bundle.modules.iter().flat_map(BundledModule::all_imports)) {
            depth = depth.max(specifier.matches("..").count() + 1).min(MAX_DEPTH);
            *imported.entry(target).or_default() |= ends_as_folder(specifier);
        }
        Self { bundle, depth, imported }
    }

    /// An import map needs a final slash in the target of a specifier that has one.
    fn url(&self, number: usize) -> String {
        let suffix = if self.imported.get(&number) == Some(&true) { "?/" } else { "" };
        format!("./{number}.mjs{suffix}")
    }

    /// The files of a module, by their extensions.
    fn list_files(&self, number: usize, module: &'a BundledModule) -> Vec<(&'static str, Cow<'a, str>)> {
        let BundledModule { name, format, sources, lines, .. } = module;
        let map = json!({ "name": name, "format": format, "sources": sources, "lines": lines });
        let mut files = vec![("map", Cow::from(map.to_string()))];
        let code = without_source_map(&module.code);
        if !module.is_commonjs() {
            files.push(("mjs", code.into()));
            return files;
        }

        let requires: BTreeMap<_, _> = self.bundle.resolve(&module.requires).collect();
        files.push(("cjs", json!({ "name": name, "code": code, "requires": requires }).to_string().into()));
        if self.imported.contains_key(&number) {
            files.push(("mjs", export_commonjs(number, &module.exports).into()));
        }
        if !module.dynamic_imports.is_empty() {
            files.push(("eval.mjs", "export default (source) => (0, eval)(source);".into()));
        }
        files
    }

    /// Deno's permissions do not apply to static imports, so the map leads to no file but the library and `own_files`.
    fn import_map(&self, own_files: &[String]) -> Value {
        let library = format!("{}library/", "../".repeat(self.depth));
        let own = own_files.iter().map(|name| format!("./{name}"));
        let own = own.chain(self.imported.keys().map(|number| self.url(*number)));
        let own = own.chain(shared_library().map(|(name, _)| format!("{library}{name}")));
        let mut files: BTreeMap<_, _> = own.map(|url| (url.clone(), url)).collect();
        files.insert("file:///".to_owned(), NO_FILES.to_owned());

        let replaced = REPLACED.map(|(name, other)| (format!("{library}{name}"), other));
        let provided = PROVIDED.map(|(name, file)| (name.to_owned(), file));
        let imports = replaced.into_iter().chain(provided).map(|(name, file)| (name, format!("{library}{file}")));
        let imports = imports.chain(NODE_MODULES.split(' ').map(|name| (name.to_owned(), format!("node:{name}"))));
        files.extend(imports);

        let mut scopes = BTreeMap::new();
        for (number, module) in self.bundle.modules.iter().enumerate() {
            let links = self.bundle.resolve(module.all_imports());
            let links: BTreeMap<_, _> = links.map(|(specifier, target)| (specifier, self.url(target))).collect();
            let importer = if module.is_commonjs() { format!("./{number}.eval.mjs") } else { self.url(number) };
            scopes.extend((!links.is_empty()).then_some((importer, links)));
        }
        json!({ "imports": files, "scopes": scopes })
    }

    /// Loads what `require` needs without waiting, and starts the script.
    fn main_module(&self, settings: &str) -> String {
        let modules = &self.bundle.modules;
        let mut lines = vec![r#"import { evaluators, namespaces, start } from "onrush:main";"#.to_owned()];
        if modules.iter().any(|module| module.code.contains(NODE_SERVER)) {
            lines.push(format!(r#"import "{NODE_SERVER}";"#));
        }
        let required = self.bundle.resolve(modules.iter().flat_map(|module| &module.requires));
        for number in required.map(|(_, number)| number).collect::<BTreeSet<_>>() {
            if !modules[number].is_commonjs() {
                let url = self.url(number);
                lines
                    .push(format!(r#"import defer * as m{number} from "{url}"; namespaces.set({number}, m{number});"#));
            }
        }
        for (number, module) in modules.iter().enumerate() {
            if module.is_commonjs() && !module.dynamic_imports.is_empty() {
                lines.push(format!(
                    r#"import e{number} from "./{number}.eval.mjs"; evaluators.set({number}, e{number});"#
                ));
            }
        }
        let entry = self.bundle.entry();
        let program = json!({
            "entry": modules[entry].name,
            "isServiceWorker": self.bundle.is_service_worker,
            "settings": settings,
        });
        lines.push(format!(r#"await start({program}, () => import("{}"));"#, self.url(entry)));
        lines.join("\n")
    }
}

/// Whether the URL of a specifier ends with a slash.
fn ends_as_folder(specifier: &str) -> bool {
    ["/", "/.", "/.."].iter().any(|end| specifier.ends_with(end))
}

/// The artifact has the lines of a source map already, and Deno would apply it once more.
fn without_source_map(code: &str) -> &str {
    match code.trim_end().rsplit_once('\n') {
        Some((before, last)) if last.starts_with(SOURCE_MAP_COMMENT) && !last.contains(['`', '"', '\'']) => before,
        Some(_) | None => code,
    }
}

/// An ES module that exports what `require` returns, as `takeModuleSource` of the snapshot engine does.
fn export_commonjs(number: usize, names: &[String]) -> String {
    let mut lines = vec![
        format!(r#"import {{ requireModule }} from "onrush:commonjs"; const all = requireModule({number});"#),
        r#"export default all?.__esModule && "default" in all ? all.default : all;"#.to_owned(),
    ];
    for (index, name) in names.iter().filter(|name| *name != "default").enumerate() {
        let name = json!(name);
        lines.push(format!("const value{index} = all?.[{name}]; export {{ value{index} as {name} }};"));
    }
    lines.concat()
}
