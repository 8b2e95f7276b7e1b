//! Decides whether an import without a target refuses the bundle, and says what to do about it.
//!
//! A request that is left out throws when it runs. Packages rely on that to detect their environment.

use crate::{
    graph::{Module, ModuleId},
    paths::{directory_of, relative, with_slashes},
    problems::{Problems, V8_ADVICE},
    resolve::{ENGINE_MODULES, ResolveError, find_other_case, is_v8_module},
    scan::{ComputedRequest, Guard, Request, RequestKind},
};

/// Importers shown from each end of a chain.
const CHAIN_ENDS: usize = 4;

/// How certain it is that a module is evaluated.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    #[default]
    Always,
    /// The user's code loads it on demand.
    OnDemand,
    /// A package loads it under a condition, often "if this is Node".
    PackageCondition,
}

impl Reach {
    pub(crate) fn through(self, request: &Request, importer: &Module) -> Self {
        match request.kind {
            RequestKind::Import | RequestKind::Require(Guard::None) => self,
            _ if importer.is_package => Self::PackageCondition,
            _ => self.max(Self::OnDemand),
        }
    }
}

enum Severity {
    Error,
    Warning,
    Silent,
}

pub(crate) struct Failure<'a> {
    pub(crate) modules: &'a [Module],
    pub(crate) importer: ModuleId,
    pub(crate) request: &'a Request,
    pub(crate) error: ResolveError,
}

impl Failure<'_> {
    pub(crate) fn report(&self, reach: Reach, problems: &mut Problems) {
        if let ResolveError::Config(description) = &self.error {
            return problems.add_error(|| description.clone());
        }
        match self.severity(reach) {
            Severity::Error => {
                let Request { specifier, offset, .. } = self.request;
                if self.works_on_v8() {
                    problems.note_lack(self.modules[self.importer].file(), *offset, &format!("imports {specifier}"));
                }
                problems.add_error(|| self.describe("cannot import"));
            }
            Severity::Warning => problems.add_warning(|| self.describe("this throws if it runs: cannot import")),
            Severity::Silent => {}
        }
    }

    fn works_on_v8(&self) -> bool {
        match self.error {
            ResolveError::Builtin => is_v8_module(&self.request.specifier),
            ResolveError::WebAssembly => true,
            _ => false,
        }
    }

    fn severity(&self, reach: Reach) -> Severity {
        let is_missing = matches!(self.error, ResolveError::MissingFile(_) | ResolveError::MissingPackage(_));
        let is_package = self.modules[self.importer].is_package;
        let is_authored = self.modules[self.importer].is_authored();
        match (self.request.kind, is_package) {
            // The engine links every ES module at the deploy, whether or not it is evaluated.
            (RequestKind::Import, _) | (RequestKind::Require(Guard::None), false) => Severity::Error,
            (RequestKind::Require(Guard::Condition), false) if is_missing && is_authored => Severity::Error,
            (RequestKind::Require(Guard::Try), false) if is_missing => Severity::Silent,
            (_, false) => Severity::Warning,
            (_, true) if reach == Reach::PackageCondition => Severity::Silent,
            (RequestKind::Require(Guard::None), true) if reach == Reach::Always => Severity::Error,
            (RequestKind::Require(Guard::None), true) => Severity::Warning,
            (RequestKind::Require(Guard::Condition), true) if is_missing => Severity::Warning,
            (_, true) => Severity::Silent,
        }
    }

    fn describe(&self, lead: &str) -> String {
        let message = format!("{lead} {:?}: {}", self.request.specifier, self.explain());
        self.modules[self.importer].file().describe(self.request.offset, &message)
            + &describe_importers(self.modules, self.importer)
    }

    fn explain(&self) -> String {
        let specifier = self.request.specifier.as_str();
        match &self.error {
            ResolveError::MissingFile(path) => match find_other_case(path) {
                Some(other) => {
                    let way = relative(directory_of(&self.modules[self.importer].path), &other);
                    format!("there is no such file, but there is {}; correct the name", with_slashes(&way))
                }
                None if path.is_dir() => "the directory has no index file, and no main file that exists".into(),
                None => "there is no such file; check the path".into(),
            },
            ResolveError::MissingPackage(name) if specifier == "react/jsx-runtime" => format!(
                "JSX needs a library; set \"jsxImportSource\" in tsconfig.json (such as \"hono/jsx\"), or run `npm \
                 install {name}`"
            ),
            ResolveError::MissingPackage(name) => format!("the package is not installed; run `npm install {name}`"),
            ResolveError::Builtin if specifier.starts_with("cloudflare:") => {
                "of Cloudflare's modules, only parts of cloudflare:workers and cloudflare:node exist here".into()
            }
            ResolveError::Builtin if self.works_on_v8() => {
                let available = ENGINE_MODULES.join(", ");
                format!("of Node's modules, the snapshot engine has only {available}; {V8_ADVICE}")
            }
            ResolveError::Builtin => "no engine has this module".into(),
            ResolveError::WebAssembly => format!("the snapshot engine cannot run WebAssembly; {V8_ADVICE}"),
            ResolveError::Url if specifier.starts_with("jsr:") => {
                let package: Vec<_> = specifier["jsr:".len()..].split('/').take(2).collect();
                format!("run `npx jsr add {}`, and import the package without jsr: and its version", package.join("/"))
            }
            ResolveError::Url => "URLs are not fetched; install the package with npm, and import its name".into(),
            ResolveError::Refused(reason) | ResolveError::Config(reason) => reason.clone(),
        }
    }
}

pub(crate) fn report_computed_requests(module: &Module, problems: &mut Problems) {
    let message = "this import is not followed, because its name is computed; write the name as a string";
    // Frameworks leave code for the browser in their builds, which imports by URL.
    let is_relevant =
        |request: &&ComputedRequest| module.is_authored() || (!module.is_package && !request.parts.is_empty());
    for request in module.compiled.scan.computed_requests.iter().filter(is_relevant) {
        problems.add_warning(|| module.file().describe(request.offset, message));
    }
}

/// The way from a package's module back to the user's code, one line for each importer.
pub(crate) fn describe_importers(modules: &[Module], id: ModuleId) -> String {
    let importer_of = |id: ModuleId| modules[id].importer.filter(|_| modules[id].is_package);
    let sites = std::iter::successors(importer_of(id), |site| importer_of(site.module));
    let mut lines: Vec<String> =
        sites.map(|site| format!("\n    imported by {}", modules[site.module].file().locate(site.offset))).collect();
    if lines.len() > 2 * CHAIN_ENDS {
        lines.splice(CHAIN_ENDS..lines.len() - CHAIN_ENDS, ["\n    ...".to_owned()]);
    }
    lines.concat()
}
