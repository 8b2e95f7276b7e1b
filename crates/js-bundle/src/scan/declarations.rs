//! The `import` and `export` declarations of an ES module.

use oxc_ast::ast::{
    Declaration, ImportDeclaration, ImportDeclarationSpecifier, ModuleDeclaration, ModuleExportName, StringLiteral,
    WithClause, WithClauseKeyword,
};
use oxc_span::{GetSpan, Span};

use super::{Edit, ImportedName, NamespaceSyntax, Request, RequestKind, visitor::Scanner};
use crate::Engine;

impl Scanner<'_> {
    pub(super) fn scan_declaration(&mut self, declaration: &ModuleDeclaration<'_>) {
        match declaration {
            ModuleDeclaration::ImportDeclaration(import) => self.scan_import(import),
            ModuleDeclaration::ExportAllDeclaration(export) => {
                let request = self.add_import(&export.source, export.with_clause.as_deref());
                request.members = Some(Default::default());
                request.is_star_export = export.exported.is_none();
                request.namespace = export.exported.as_ref().map(|name| {
                    let span = Span::new(export.span.start, export.source.span.start);
                    (NamespaceSyntax::Export { span, name: name.name().to_string() }, export.source.span)
                });
                self.scan.exports.extend(export.exported.iter().map(|name| name.name().to_string()));
            }
            ModuleDeclaration::ExportFromDeclaration(export) => {
                let request = self.add_import(&export.source, export.with_clause.as_deref());
                request.names.extend(export.specifiers.iter().map(|specifier| imported_name(&specifier.local)));
                self.scan.exports.extend(export.specifiers.iter().map(|item| item.exported.name().to_string()));
            }
            ModuleDeclaration::ExportNamedDeclaration(export) => {
                self.scan.exports.extend(export.specifiers.iter().map(|item| item.exported.name().to_string()));
            }
            ModuleDeclaration::ExportDeclaration(export) => self.scan.exports.extend(bound_names(&export.declaration)),
            ModuleDeclaration::ExportDefaultDeclaration(_) => self.scan.exports.extend(["default".to_owned()]),
            ModuleDeclaration::TSExportAssignment(_) | ModuleDeclaration::TSNamespaceExportDeclaration(_) => {}
        }
    }

    fn scan_import(&mut self, import: &ImportDeclaration<'_>) {
        if import.phase.is_some() {
            self.refuse(import.span, "`import defer` and `import source` are not supported; use a plain import");
        }
        let index = self.scan.requests.len();
        self.add_import(&import.source, import.with_clause.as_deref());

        let request = &mut self.scan.requests[index];
        for specifier in import.specifiers.iter().flatten() {
            match specifier {
                ImportDeclarationSpecifier::ImportSpecifier(named) => {
                    request.names.push(imported_name(&named.imported));
                }
                ImportDeclarationSpecifier::ImportDefaultSpecifier(default) => {
                    request.names.push(ImportedName { name: "default".into(), offset: default.span.start });
                    // The engine has only some of its members, so they are checked like a namespace's members.
                    if matches!(request.specifier.as_str(), "crypto" | "node:crypto") {
                        self.namespaces.extend(default.local.symbol_id.get().map(|symbol| (symbol, index)));
                    }
                }
                ImportDeclarationSpecifier::ImportNamespaceSpecifier(namespace) => {
                    request.members = Some(Default::default());
                    let syntax =
                        NamespaceSyntax::Import { span: namespace.span, name: namespace.local.name.to_string() };
                    request.namespace = Some((syntax, import.source.span));
                    self.namespaces.extend(namespace.local.symbol_id.get().map(|symbol| (symbol, index)));
                }
            }
        }
    }

    fn add_import(&mut self, source: &StringLiteral<'_>, attributes: Option<&WithClause<'_>>) -> &mut Request {
        // QuickJS does not know the older keyword, and V8 would expect a file of that type. The extension decides.
        let is_v8 = self.build.engine == Engine::V8;
        if let Some(clause) = attributes.filter(|clause| is_v8 || clause.keyword == WithClauseKeyword::Assert) {
            self.scan.edits.push(Edit::new(Span::new(source.span.end, clause.span.end), ";"));
        }
        self.scan.requests.push_mut(Request::new(
            &source.value.display().to_string(),
            source.span.start,
            RequestKind::Import,
        ))
    }
}

fn imported_name(name: &ModuleExportName<'_>) -> ImportedName {
    ImportedName { name: name.name().to_string(), offset: name.span().start }
}

fn bound_names(declaration: &Declaration<'_>) -> Vec<String> {
    let Declaration::VariableDeclaration(variables) = declaration else {
        return declaration.id().iter().map(|id| id.name.to_string()).collect();
    };
    let bindings = variables.declarations.iter().flat_map(|variable| variable.id.get_binding_identifiers());
    bindings.map(|id| id.name.to_string()).collect()
}
