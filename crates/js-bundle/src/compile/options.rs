//! What the `compilerOptions` of tsconfig.json mean for the output. Defaults are esbuild's.

use oxc_ast::ast::Program;
use oxc_semantic::Scoping;
use oxc_span::GetSpan;
use oxc_transformer::{JsxRuntime, TransformOptions};

use super::{Script, decorators::HELPER_PACKAGE};
use crate::{file_kind::is_typescript, resolve::TsConfig};

/// The targets without class fields.
const OLD_TARGETS: [&str; 10] =
    ["es3", "es5", "es6", "es2015", "es2016", "es2017", "es2018", "es2019", "es2020", "es2021"];

/// How a class initializes its public fields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldSemantics {
    /// As in JavaScript.
    Define,
    /// The constructor assigns them after the parameter properties. A field without a value has no effect.
    Assign,
}

impl FieldSemantics {
    pub(super) fn of(config: &TsConfig) -> Self {
        let has_old_target = config.is_one_of("target", &OLD_TARGETS);
        if config.flag("useDefineForClassFields").unwrap_or(!has_old_target) { Self::Define } else { Self::Assign }
    }
}

/// Whether an import or a re-export that names no value still evaluates its module.
pub(super) fn keeps_unused_statements(config: &TsConfig) -> bool {
    config.is_set("verbatimModuleSyntax") || config.is_one_of("importsNotUsedAsValues", &["preserve", "error"])
}

/// Whether an imported name stays although no expression uses it.
pub(super) fn keeps_unused_names(config: &TsConfig) -> bool {
    config.is_set("verbatimModuleSyntax") || config.is_set("preserveValueImports")
}

/// An option that defaults to `strict`.
pub(super) fn is_strict_about(config: &TsConfig, key: &str) -> bool {
    config.flag(key).unwrap_or_else(|| config.is_set("strict"))
}

pub(super) fn transform_options(script: Script<'_>, program: &Program<'_>, scoping: &Scoping) -> TransformOptions {
    let config = script.tsconfig;
    let mut options = TransformOptions::default();
    options.helper_loader.module_name = HELPER_PACKAGE.into();
    options.decorator.legacy = is_typescript(script.path) && config.is_set("experimentalDecorators");
    options.decorator.emit_decorator_metadata = options.decorator.legacy && config.is_set("emitDecoratorMetadata");
    options.decorator.strict_null_checks = is_strict_about(config, "strictNullChecks");
    options.typescript.only_remove_type_imports = keeps_unused_names(config);

    let assigns_fields = FieldSemantics::of(config) == FieldSemantics::Assign;
    options.assumptions.set_public_class_fields = assigns_fields;
    options.typescript.remove_class_fields_without_initializer = assigns_fields;

    options.jsx.throw_if_namespace = false;
    options.jsx.display_name_plugin = false;
    options.jsx.runtime = choose_jsx_runtime(config, program, scoping);
    if options.jsx.runtime == JsxRuntime::Classic {
        options.jsx.pragma = config.string("jsxFactory").map(str::to_owned);
        options.jsx.pragma_frag = config.string("jsxFragmentFactory").map(str::to_owned);
        // These keep the factory's import, which looks unused until the JSX is lowered.
        let typescript = &mut options.typescript;
        typescript.jsx_pragma = options.jsx.pragma.clone().map_or(typescript.jsx_pragma.clone(), Into::into);
        typescript.jsx_pragma_frag =
            options.jsx.pragma_frag.clone().map_or(typescript.jsx_pragma_frag.clone(), Into::into);
    } else {
        options.jsx.import_source = config.string("jsxImportSource").map(str::to_owned);
    }
    options
}

/// `react-jsxdev` gets the production runtime, because React's other one is empty in a production build.
///
/// If nothing chooses a runtime, esbuild calls a factory. So does this, unless the file has none to call.
fn choose_jsx_runtime(config: &TsConfig, program: &Program<'_>, scoping: &Scoping) -> JsxRuntime {
    match find_pragma(program, "@jsxRuntime") {
        Some("classic") => return JsxRuntime::Classic,
        Some("automatic") => return JsxRuntime::Automatic,
        Some(_) | None => {}
    }
    if find_pragma(program, "@jsxImportSource").is_some() || config.is_one_of("jsx", &["react-jsx", "react-jsxdev"]) {
        return JsxRuntime::Automatic;
    }
    if config.is_one_of("jsx", &["react"]) || find_pragma(program, "@jsx").is_some() {
        return JsxRuntime::Classic;
    }

    let react = scoping.get_root_binding("React".into());
    let has_react = react.is_some_and(|symbol| !scoping.symbol_flags(symbol).is_type_import());
    let has_factory = has_react || config.string("jsxFactory").is_some();
    if has_factory && config.string("jsxImportSource").is_none() { JsxRuntime::Classic } else { JsxRuntime::Automatic }
}

/// The word after `name` in the comments before the first statement.
fn find_pragma<'a>(program: &Program<'a>, name: &str) -> Option<&'a str> {
    let end = program.body.first().map_or(0, |first| first.span().start);
    let comments = program.comments.iter().take_while(|comment| comment.span.start < end);
    let words = comments.flat_map(|comment| comment.content_span().source_text(program.source_text).split_whitespace());
    words.skip_while(|word| word.trim_start_matches('*') != name).nth(1)
}
