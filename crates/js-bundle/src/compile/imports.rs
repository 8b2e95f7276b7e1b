//! Decides which imports without a used value evaluate their module. oxc alone keeps `import {}`, drops
//! `export { type T } from`, and lacks `importsNotUsedAsValues`.

use oxc_allocator::{Allocator, CloneIn};
use oxc_ast::ast::{ImportDeclarationSpecifier, ImportOrExportKind, Program, Statement};

use super::options::{keeps_unused_names, keeps_unused_statements};
use crate::resolve::TsConfig;

/// Runs before the transformer, which keeps a declaration without names and drops one of types.
pub(super) fn mark_unused<'a>(allocator: &'a Allocator, program: &mut Program<'a>, config: &TsConfig) {
    let keeps_statements = keeps_unused_statements(config);
    let keeps_names = keeps_unused_names(config);
    let statements: Vec<_> = program.body.drain(..).collect();
    for mut statement in statements {
        match &mut statement {
            Statement::ImportDeclaration(import) if import.import_kind.is_value() && import.specifiers.is_some() => {
                if keeps_statements && !keeps_names {
                    let mut for_effects = import.clone_in(allocator);
                    for_effects.specifiers = None;
                    program.body.push(Statement::ImportDeclaration(for_effects));
                } else if !keeps_statements && import.specifiers.iter().flatten().all(is_type) {
                    import.import_kind = ImportOrExportKind::Type;
                }
            }
            Statement::ExportFromDeclaration(export)
                if export.specifiers.iter().all(|specifier| specifier.export_kind.is_type()) =>
            {
                if keeps_statements {
                    export.specifiers.clear();
                } else {
                    export.export_kind = ImportOrExportKind::Type;
                }
            }
            _ => {}
        }
        program.body.push(statement);
    }
}

fn is_type(specifier: &ImportDeclarationSpecifier<'_>) -> bool {
    matches!(specifier, ImportDeclarationSpecifier::ImportSpecifier(named) if named.import_kind.is_type())
}
