//! Lowers TypeScript and JSX to JavaScript. Everything else stays as it is written.

use oxc_allocator::Allocator;
use oxc_ast::{
    ast::{Directive, Program, Statement},
    builder::AstBuilder,
};
use oxc_ast_visit::VisitMut;
use oxc_codegen::{Codegen, CodegenOptions, CommentOptions};
use oxc_semantic::Scoping;
use oxc_span::GetSpan;
use oxc_transformer::Transformer;

use super::{
    Script, check_diagnostics,
    classes::{ClassFinisher, ClassPreparer},
    imports,
    options::{FieldSemantics, is_strict_about, transform_options},
};
use crate::{file_kind::is_typescript, lines::LineMap};

/// The symbols of a program.
pub(super) struct Symbols {
    pub(super) scoping: Scoping,
    /// Whether a symbol has another name in `scoping` than in the syntax tree.
    pub(super) has_renamed: bool,
}

pub(super) fn lower<'a>(
    allocator: &'a Allocator,
    program: &mut Program<'a>,
    mut scoping: Scoping,
    script: Script<'_>,
) -> Result<Symbols, Vec<String>> {
    let options = transform_options(script, program, &scoping);
    let mut has_renamed = false;
    if is_typescript(script.path) {
        let fields = FieldSemantics::of(script.tsconfig);
        let builder = AstBuilder::from_program(allocator, program);
        let mut classes =
            ClassPreparer { allocator, builder, scoping: &mut scoping, fields, has_renamed, unsupported: None };
        classes.visit_program(program);
        if let Some(syntax) = classes.unsupported {
            return Err(vec![script.file.describe(syntax.offset, syntax.message)]);
        }
        has_renamed = classes.has_renamed;
        imports::mark_unused(allocator, program, script.tsconfig);
    }

    let lowered = Transformer::new(allocator, script.path, &options).build_with_scoping(scoping, program);
    check_diagnostics(script.file, lowered.diagnostics.errors())?;
    // oxc only warns, but exports a copy that later assignments do not reach.
    if let Some(warning) = lowered.diagnostics.warnings().find(|it| it.message.contains("exporting non-const")) {
        let message = "a namespace cannot export `let` or `var`; export a `const`, such as an object that holds it";
        return Err(vec![script.file.describe(warning.labels.first().map_or(0, |label| label.offset()), message)]);
    }
    ClassFinisher { allocator, builder: AstBuilder::from_program(allocator, program) }.visit_program(program);
    if !program.source_type.is_module() {
        finish_commonjs(allocator, program, script)?;
    }
    Ok(Symbols { scoping: lowered.scoping, has_renamed })
}

fn finish_commonjs<'a>(
    allocator: &'a Allocator,
    program: &mut Program<'a>,
    script: Script<'_>,
) -> Result<(), Vec<String>> {
    if is_strict_about(script.tsconfig, "alwaysStrict") && !program.has_use_strict_directive() {
        let builder = AstBuilder::from_program(allocator, program);
        program.directives.insert(0, Directive::new_use_strict(&builder));
    }

    // The transformer leaves `export {}` where it has removed the last import of types.
    program.body.retain(|item| !matches!(item, Statement::ExportNamedDeclaration(list) if list.specifiers.is_empty()));
    match program.body.iter().find(|statement| statement.is_module_declaration()) {
        Some(declaration) => {
            let message = "a file with `export =` cannot use `import` or `export` for values; write `export default`";
            Err(vec![script.file.describe(declaration.span().start, message)])
        }
        None => Ok(()),
    }
}

pub(super) fn generate(program: &Program<'_>, symbols: Symbols, name: &str) -> (String, Option<LineMap>) {
    let options = CodegenOptions {
        comments: CommentOptions::disabled(),
        source_map_path: Some(name.into()),
        ..CodegenOptions::default()
    };
    let names = symbols.has_renamed.then_some(symbols.scoping);
    let generated = Codegen::new().with_options(options).with_scoping(names).build(program);
    let lines = generated.map.map(|map| LineMap::new(&map, &generated.code, vec![name.to_owned()]).with_gaps_filled());
    (generated.code, lines)
}
