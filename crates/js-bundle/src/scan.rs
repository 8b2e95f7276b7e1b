//! Finds what a module imports and exports. It sees JavaScript: types are gone, but offsets are the source's.

mod commonjs; // the names that CommonJS assigns
mod declarations; // `import` and `export`
mod define; // constants of the project
mod features; // what a module expects of its runtime
mod intl; // locales, and members of `Intl`
mod static_names; // the names of properties as text
mod visitor; // `require`, `import()` and namespaces

use std::collections::BTreeSet;

use oxc_ast::ast::Program;
use oxc_ast_visit::Visit;
use oxc_semantic::Scoping;
use oxc_span::Span;

use self::visitor::Scanner;
pub(crate) use self::{
    define::check_definitions,
    features::{DenoUse, Features},
    intl::{LocaleUse, NamedLocale},
};
use crate::options::Build;

#[derive(Default)]
pub(crate) struct Scan {
    /// Static imports come first, in their order.
    pub(crate) requests: Vec<Request>,
    /// Without the names that come through [`Request::is_star_export`].
    pub(crate) exports: BTreeSet<String>,
    /// Exported by the TypeScript file, but not by its JavaScript.
    pub(crate) type_exports: BTreeSet<String>,
    /// Whether the code mentions CommonJS's `module` or `exports`.
    pub(crate) uses_commonjs_exports: bool,
    pub(crate) computed_requests: Vec<ComputedRequest>,
    /// The relative paths in `new URL(PATH, import.meta.url)`.
    pub(crate) file_urls: Vec<(String, Span)>,
    pub(crate) features: Features,
    pub(crate) unsupported: Vec<UnsupportedSyntax>,
    pub(crate) edits: Vec<Edit>,
}

/// An `import()` or `require()` whose argument is not a literal.
pub(crate) struct ComputedRequest {
    pub(crate) offset: u32,
    pub(crate) kind: RequestKind,
    /// The texts around the expressions of a template. Empty for any other argument.
    pub(crate) parts: Vec<String>,
}

/// One place where a module asks for another.
pub(crate) struct Request {
    pub(crate) specifier: String,
    pub(crate) offset: u32,
    pub(crate) kind: RequestKind,
    /// Imported or re-exported by name, so the target must have them.
    pub(crate) names: Vec<ImportedName>,
    /// The members that are read from the target's namespace. `None` if the namespace is not used.
    pub(crate) members: Option<BTreeSet<String>>,
    /// `export * from`, or one of its CommonJS forms.
    pub(crate) is_star_export: bool,
    /// How the module takes the target's namespace as a value, and where the specifier is.
    pub(crate) namespace: Option<(NamespaceSyntax, Span)>,
}

/// A way to get a namespace.
pub(crate) enum NamespaceSyntax {
    /// The span is that of `* as name`.
    Import { span: Span, name: String },
    /// The span is that of `export * as name from`.
    Export { span: Span, name: String },
    /// The empty span after `import()`.
    Call { end: Span },
}

impl Request {
    pub(crate) fn new(specifier: &str, offset: u32, kind: RequestKind) -> Self {
        let members = (kind == RequestKind::DynamicImport).then(BTreeSet::new);
        Self {
            specifier: specifier.to_owned(),
            offset,
            kind,
            names: Vec::new(),
            members,
            is_star_export: false,
            namespace: None,
        }
    }

    /// A `require` in code that the bundler provides.
    pub(crate) fn required(specifier: &str) -> Self {
        Self::new(specifier, 0, RequestKind::Require(Guard::None))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Import,
    DynamicImport,
    Require(Guard),
}

/// What stands between the start of a module and a `require`.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Guard {
    #[default]
    None,
    /// A function or a condition, so it may never run.
    Condition,
    /// A `try` block, so its failure is expected.
    Try,
}

pub(crate) struct ImportedName {
    pub(crate) name: String,
    pub(crate) offset: u32,
}

/// Valid syntax that the engine lacks and that is not lowered.
pub(crate) struct UnsupportedSyntax {
    pub(crate) offset: u32,
    pub(crate) message: &'static str,
}

/// A replacement of one line. A shorter one is padded, so that only a longer one moves columns, and none moves lines.
pub(crate) struct Edit {
    pub(crate) span: Span,
    pub(crate) text: String,
}

impl Edit {
    pub(crate) fn new(span: Span, text: impl Into<String>) -> Self {
        Self { span, text: text.into() }
    }
}

/// The names in a module's `export` declarations. Before types are removed, theirs are among them.
pub(crate) fn declared_exports(program: &Program<'_>, scoping: &Scoping, build: Build<'_>) -> BTreeSet<String> {
    scan_declarations(program, scoping, false, build).finish().exports
}

/// In a package, `process.env.NODE_ENV` is `"production"`, which keeps development builds out of the bundle.
pub(crate) fn scan(program: &Program<'_>, scoping: &Scoping, is_package: bool, build: Build<'_>) -> Scan {
    let mut scanner = scan_declarations(program, scoping, is_package, build);
    scanner.visit_program(program);
    scanner.scan.features.default_members = features::find_default_members(program);
    scanner.scan.features.takes_context = features::takes_context(program);
    scanner.finish()
}

fn scan_declarations<'s>(
    program: &Program<'_>,
    scoping: &'s Scoping,
    is_package: bool,
    build: Build<'s>,
) -> Scanner<'s> {
    let mut scanner = Scanner::new(scoping, program.source_type.is_module(), is_package, build);
    for declaration in program.body.iter().filter_map(|statement| statement.as_module_declaration()) {
        scanner.scan_declaration(declaration);
    }
    scanner
}
