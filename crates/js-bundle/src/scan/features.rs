//! What a module expects of its runtime: globals, options of `toLocaleString`, and handlers.

use std::collections::BTreeSet;

use oxc_ast::ast::{
    CallExpression, Declaration, Expression, ObjectExpression, Program, Statement, VariableDeclaration,
};
use oxc_span::GetSpan;

use super::ImportedName;
use crate::missing::{MissingGlobal, find_missing_global};

/// The globals are only those that the engine lacks.
#[derive(Default)]
pub(crate) struct Features {
    /// Each with the offset of its first use.
    pub(crate) used_globals: Vec<(&'static MissingGlobal, u32)>,
    /// The module asks whether they exist.
    pub(crate) tested_globals: BTreeSet<&'static str>,
    pub(crate) assigned_globals: BTreeSet<&'static str>,
    /// The offset of the first options that are passed to `toLocaleString` or a related method.
    pub(crate) locale_options: Option<u32>,
    /// The properties of the default export, if it is an object literal.
    pub(crate) default_members: Vec<ImportedName>,
}

impl Features {
    pub(super) fn note_use(&mut self, name: &str, offset: u32) {
        if let Some(global) = find_missing_global(name)
            && self.used_globals.iter().all(|(known, _)| known.name != name)
        {
            self.used_globals.push((global, offset));
        }
    }

    pub(super) fn note_test(&mut self, name: &str) {
        self.tested_globals.extend(find_missing_global(name).map(|global| global.name));
    }

    pub(super) fn note_assignment(&mut self, name: &str) {
        self.assigned_globals.extend(find_missing_global(name).map(|global| global.name));
    }

    pub(super) fn note_call(&mut self, call: &CallExpression<'_>) {
        let Expression::StaticMemberExpression(callee) = &call.callee else { return };
        let method = callee.property.name.as_str();
        if matches!(method, "toLocaleString" | "toLocaleDateString" | "toLocaleTimeString")
            && let Some(options) = call.arguments.get(1)
        {
            self.locale_options.get_or_insert(options.span().start);
        }
    }
}

pub(super) fn find_default_members(program: &Program<'_>) -> Vec<ImportedName> {
    let properties = find_default_object(program).into_iter().flat_map(|object| &object.properties);
    let members = properties.filter_map(|property| {
        let key = &property.as_property()?.key;
        Some(ImportedName { name: key.static_name()?.into_owned(), offset: key.span().start })
    });
    members.collect()
}

/// Finds `export default {}`, also through a variable.
fn find_default_object<'p, 'a>(program: &'p Program<'a>) -> Option<&'p ObjectExpression<'a>> {
    let mut exported = program.body.iter().find_map(|statement| match statement {
        Statement::ExportDefaultDeclaration(export) => export.declaration.as_expression(),
        _ => None,
    })?;
    if let Expression::Identifier(name) = exported {
        let mut variables = program.body.iter().filter_map(as_variables).flat_map(|list| &list.declarations);
        let variable = variables.find(|it| it.id.get_binding_identifier().is_some_and(|id| id.name == name.name))?;
        exported = variable.init.as_ref()?;
    }
    if let Expression::ObjectExpression(object) = exported { Some(object) } else { None }
}

fn as_variables<'p, 'a>(statement: &'p Statement<'a>) -> Option<&'p VariableDeclaration<'a>> {
    match statement {
        Statement::VariableDeclaration(variables) => Some(variables),
        Statement::ExportDeclaration(export) => match &export.declaration {
            Declaration::VariableDeclaration(variables) => Some(variables),
            _ => None,
        },
        _ => None,
    }
}
