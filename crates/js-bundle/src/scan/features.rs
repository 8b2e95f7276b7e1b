//! What a module expects of its runtime: globals and handlers.

use std::collections::BTreeSet;

use oxc_ast::ast::{
    Argument, CallExpression, Declaration, ExportDefaultDeclarationKind, Expression, MemberExpression,
    ObjectExpression, Program, Statement, TemplateLiteral, VariableDeclaration,
};
use oxc_span::GetSpan;

use super::{
    ImportedName, NamedLocale,
    static_names::{key_name, property_name},
};
use crate::missing::{MissingGlobal, find_missing_global};

/// The globals are only those that an engine lacks.
#[derive(Default)]
pub(crate) struct Features {
    /// Each with the offset of its first use.
    pub(crate) used_globals: Vec<(&'static MissingGlobal, u32)>,
    /// Those that it uses whenever it is evaluated.
    pub(crate) eager_globals: Vec<(&'static MissingGlobal, u32)>,
    /// The members of `Intl` that it can do without.
    pub(crate) intl_probes: Vec<ImportedName>,
    pub(crate) locales: Vec<NamedLocale>,
    /// The module asks whether they exist.
    pub(crate) tested_globals: BTreeSet<&'static str>,
    pub(crate) assigned_globals: BTreeSet<&'static str>,
    /// The properties of the default export, if it is an object literal.
    pub(crate) default_members: Vec<ImportedName>,
    /// The offset of the first `request.cf`.
    pub(crate) request_cf: Option<u32>,
    /// The offset of the first option `metadata` of a method `put`.
    pub(crate) key_metadata: Option<u32>,
    /// The first member of a variable `context` that is not named like a binding.
    pub(crate) context_member: Option<ImportedName>,
    /// The default export is a function whose second parameter is called `context`, as on Netlify and Vercel.
    pub(crate) takes_context: bool,
    /// The names in upper case that are read from `env`.
    pub(crate) variables: BTreeSet<String>,
    /// The undeclared names in upper case, which are the variables of a service worker.
    pub(crate) global_constants: BTreeSet<String>,
    /// Whether the module has `env[name]`.
    pub(crate) computes_variable: bool,
    /// The beginnings of templates such as `` `LINK_${name}` ``.
    pub(crate) constant_prefixes: BTreeSet<String>,
    /// The offset of the first `fetch(request)` whose argument is the incoming request.
    pub(crate) origin_fetch: Option<u32>,
    pub(crate) deno_uses: Vec<DenoUse>,
}

/// A member of the global `Deno` in the code.
pub(crate) struct DenoUse {
    /// Such as `readFile` or `env.get`.
    pub(crate) member: String,
    pub(crate) offset: u32,
    pub(crate) is_in_try: bool,
    /// It is called with a string as its first argument.
    pub(crate) has_literal_path: bool,
}

impl Features {
    pub(crate) fn mentions(&self, name: &str) -> bool {
        self.tested_globals.contains(name) || self.used_globals.iter().any(|(global, _)| global.name == name)
    }

    pub(super) fn note_global(&mut self, name: &str) {
        if is_constant(name) && !matches!(name, "JSON" | "URL") {
            self.global_constants.insert(name.to_owned());
        }
    }

    pub(super) fn note_template(&mut self, template: &TemplateLiteral<'_>) {
        if let [first, _, ..] = &template.quasis[..] {
            let prefix = first.value.raw.as_str();
            if is_constant(prefix) && prefix.ends_with('_') {
                self.constant_prefixes.insert(prefix.to_owned());
            }
        }
    }

    pub(super) fn note_call(&mut self, call: &CallExpression<'_>) {
        let method = call.callee.as_member_expression().and_then(property_name);
        if let (Some("put"), [_, _, Argument::ObjectExpression(options)]) = (method, &call.arguments[..]) {
            let mut properties = options.properties.iter().filter_map(|property| property.as_property());
            let metadata = properties.find(|property| property.key.is_specific_static_name("metadata"));
            self.key_metadata = self.key_metadata.or(metadata.map(|property| property.span.start));
        }
    }

    pub(super) fn note_use(&mut self, name: &str, offset: u32, is_eager: bool) {
        let Some(global) = find_missing_global(name) else { return };
        for uses in [Some(&mut self.used_globals), is_eager.then_some(&mut self.eager_globals)].into_iter().flatten() {
            if uses.iter().all(|(known, _)| known.name != name) {
                uses.push((global, offset));
            }
        }
    }

    pub(super) fn note_test(&mut self, name: &str) {
        self.tested_globals.extend(find_missing_global(name).map(|global| global.name));
    }

    pub(super) fn note_assignment(&mut self, name: &str) {
        self.assigned_globals.extend(find_missing_global(name).map(|global| global.name));
    }

    /// Notes `env.NAME`, `c.env.NAME` and `env(c).NAME`.
    pub(super) fn note_variable(&mut self, object: &Expression<'_>, name: &str) {
        if is_env(object) && is_constant(name) {
            self.variables.insert(name.to_owned());
        }
    }

    pub(super) fn note_member(&mut self, member: &MemberExpression<'_>) {
        let Some(name) = property_name(member) else {
            self.computes_variable |= is_env(member.object());
            return;
        };
        self.note_variable(member.object(), name);
        let object = match member.object().without_parentheses() {
            Expression::Identifier(object) => object.name.as_str(),
            Expression::StaticMemberExpression(object) if name == "cf" => object.property.name.as_str(),
            _ => return,
        };
        let offset = member.span().start;
        if name == "cf" && matches!(object, "request" | "req" | "raw") {
            self.request_cf.get_or_insert(offset);
        } else if object == "context" && name.starts_with(char::is_lowercase) {
            self.context_member.get_or_insert_with(|| ImportedName { name: name.to_string(), offset });
        }
    }
}

fn is_env(expression: &Expression<'_>) -> bool {
    match expression.without_parentheses() {
        Expression::Identifier(object) => object.name == "env",
        Expression::StaticMemberExpression(object) => object.property.name == "env",
        Expression::CallExpression(call) => call.callee.is_specific_id("env"),
        _ => false,
    }
}

fn is_constant(name: &str) -> bool {
    name.starts_with(char::is_uppercase) && !name.contains(char::is_lowercase)
}

pub(super) fn find_default_members(program: &Program<'_>) -> Vec<ImportedName> {
    let properties = find_default_object(program).into_iter().flat_map(|object| &object.properties);
    let members = properties.filter_map(|property| {
        let key = property.key()?;
        Some(ImportedName { name: key_name(key)?.into_owned(), offset: key.span().start })
    });
    members.collect()
}

pub(super) fn takes_context(program: &Program<'_>) -> bool {
    program.body.iter().any(|statement| {
        let Statement::ExportDefaultDeclaration(export) = statement else { return false };
        let parameters = match &export.declaration {
            ExportDefaultDeclarationKind::FunctionDeclaration(function) => &function.params,
            ExportDefaultDeclarationKind::ArrowFunctionExpression(function) => &function.params,
            _ => return false,
        };
        let second = parameters.items.get(1).and_then(|parameter| parameter.pattern.get_binding_identifier());
        second.is_some_and(|second| second.name == "context")
    })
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
