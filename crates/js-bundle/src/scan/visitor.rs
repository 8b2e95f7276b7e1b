//! Walks a module's code for `require`, `import()`, the members of namespaces, and syntax that the engine lacks.

use std::collections::{HashMap, HashSet};

use oxc_ast::ast::{
    AccessorProperty, ArrowFunctionExpression, AssignmentExpression, BinaryExpression, BinaryOperator, BindingPattern,
    CallExpression, ConditionalExpression, Decorator, Expression, Function, IdentifierReference, IfStatement,
    ImportExpression, LogicalExpression, MemberExpression, NewExpression, ObjectProperty, PropertyDefinition,
    SwitchCase, TemplateLiteral, TryStatement, UnaryExpression, UnaryOperator, VariableDeclarator,
};
use oxc_ast_visit::{Visit, walk};
use oxc_semantic::{ScopeFlags, Scoping, SymbolId};
use oxc_span::{GetSpan, Span};

use super::{
    ComputedRequest, DenoUse, Edit, Guard, NamespaceSyntax, Request, RequestKind, Scan, UnsupportedSyntax,
    static_names::{key_name, property_name},
};
use crate::{Engine, options::Build};

/// Longer strings are not remembered as constants, which only matter as locales.
const MAX_TAG_BYTES: usize = 48;

const DECORATORS: &str = "standard decorators are not supported; TypeScript's earlier ones work in a .ts file with \
                          \"experimentalDecorators\": true in tsconfig.json";

pub(super) struct Scanner<'s> {
    pub(super) scan: Scan,
    /// Variables that hold a module's namespace, with the index of its request.
    pub(super) namespaces: HashMap<SymbolId, usize>,
    /// The offsets of calls whose result is exported as a whole.
    pub(super) star_requires: HashSet<u32>,
    /// Variables that always hold the same short string.
    pub(super) constants: HashMap<SymbolId, String>,
    pub(super) build: Build<'s>,
    /// The index of the request of each `import()`, by its offset.
    dynamic_imports: HashMap<u32, usize>,
    scoping: &'s Scoping,
    guard: Guard,
    is_es_module: bool,
    is_package: bool,
}

impl<'s> Scanner<'s> {
    pub(super) fn new(scoping: &'s Scoping, is_es_module: bool, is_package: bool, build: Build<'s>) -> Self {
        Self {
            scan: Scan::default(),
            namespaces: HashMap::new(),
            star_requires: HashSet::new(),
            constants: HashMap::new(),
            build,
            dynamic_imports: HashMap::new(),
            scoping,
            guard: Guard::None,
            is_es_module,
            is_package,
        }
    }

    pub(super) fn finish(mut self) -> Scan {
        if !self.is_es_module {
            self.scan.exports.remove("__esModule");
        }
        self.scan
    }

    pub(super) fn refuse(&mut self, span: Span, message: &'static str) {
        self.scan.unsupported.push(UnsupportedSyntax { offset: span.start, message });
    }

    fn guarded(&mut self, guard: Guard, visit: impl FnOnce(&mut Self)) {
        let outer = self.guard;
        self.guard = outer.max(guard);
        visit(self);
        self.guard = outer;
    }

    /// Notes the use of a global, unless its failure is expected.
    pub(super) fn note_use(&mut self, name: &str, offset: u32) {
        if self.guard != Guard::Try {
            self.scan.features.note_use(name, offset, self.guard == Guard::None);
        }
    }

    /// `None` for a global, also if TypeScript declares it.
    pub(super) fn symbol(&self, identifier: &IdentifierReference<'_>) -> Option<SymbolId> {
        let symbol = self.scoping.get_reference(identifier.reference_id.get()?).symbol_id()?;
        (!self.scoping.symbol_flags(symbol).is_ambient()).then_some(symbol)
    }

    pub(super) fn is_global(&self, expression: &Expression<'_>, name: &str) -> bool {
        matches!(expression, Expression::Identifier(id) if id.name == name && self.symbol(id).is_none())
    }

    /// `X`, if the expression is `globalThis.X`.
    fn global_property<'a>(&self, member: &MemberExpression<'a>) -> Option<&'a str> {
        let is_global_object =
            ["globalThis", "self", "global"].iter().any(|name| self.is_global(member.object(), name));
        property_name(member).filter(|_| is_global_object)
    }

    fn add_call_request(&mut self, argument: &Expression<'_>, kind: RequestKind) -> Option<&mut Request> {
        let offset = argument.span().start;
        let Some(specifier) = string_value(argument) else {
            let parts = match argument {
                Expression::TemplateLiteral(template) => {
                    template.quasis.iter().map(|part| part.value.raw.to_string()).collect()
                }
                _ => Vec::new(),
            };
            self.scan.computed_requests.push(ComputedRequest { offset, kind, parts });
            return None;
        };
        Some(self.scan.requests.push_mut(Request::new(specifier, offset, kind)))
    }

    /// The index of the request whose namespace the expression is. The expression must have been visited.
    fn find_namespace(&self, expression: &Expression<'_>) -> Option<usize> {
        match expression {
            Expression::Identifier(identifier) => self.namespaces.get(&self.symbol(identifier)?).copied(),
            Expression::AwaitExpression(awaited) => self.dynamic_imports.get(&awaited.argument.span().start).copied(),
            _ => None,
        }
    }

    fn add_members(&mut self, request: usize, names: impl IntoIterator<Item = String>) {
        self.scan.requests[request].members.get_or_insert_default().extend(names);
    }

    /// Whether the call is `fetch(event.request)`, or `fetch(request)` with a parameter that is never assigned.
    fn is_origin_fetch(&self, call: &CallExpression<'_>) -> bool {
        let [argument, ..] = &call.arguments[..] else { return false };
        let is_incoming = match argument.as_expression() {
            Some(Expression::Identifier(id)) if id.name == "request" => self.symbol(id).is_some_and(|symbol| {
                self.scoping.symbol_flags(symbol).is_function_scoped_declaration()
                    && !self.scoping.symbol_is_mutated(symbol)
            }),
            Some(other) => object_of(other, "request").is_some_and(|event| event.is_specific_id("event")),
            None => false,
        };
        is_incoming && self.is_global(&call.callee, "fetch")
    }

    fn scan_file_url(&mut self, new: &NewExpression<'_>) {
        let [url, base] = &new.arguments[..] else { return };
        let (Some(url), Some(base)) = (url.as_expression(), base.as_expression()) else { return };
        let Some(path) = string_value(url).and_then(|text| text.split(['?', '#']).next()) else { return };
        let is_relative = !path.is_empty() && !path.starts_with('/') && !path.contains(':');
        let is_own_url = matches!(object_of(base, "url"), Some(Expression::ImportMeta(_)));
        if is_relative && is_own_url && self.is_global(&new.callee, "URL") {
            self.scan.file_urls.push((path.to_owned(), url.span()));
        }
    }

    fn scan_deno_member(&mut self, member: &MemberExpression<'_>) {
        let Some(name) = property_name(member) else { return };
        let name = match object_of(member.object(), "env") {
            Some(object) if self.is_global(object, "Deno") => format!("env.{name}"),
            _ if self.is_global(member.object(), "Deno") => name.to_string(),
            _ => return,
        };
        let is_in_try = self.guard == Guard::Try;
        let found = DenoUse { member: name, offset: member.span().start, is_in_try, has_literal_path: false };
        self.scan.features.deno_uses.push(found);
    }

    /// The call must have been visited.
    fn scan_deno_call(&mut self, call: &CallExpression<'_>) {
        let first = call.arguments.first().and_then(|argument| argument.as_expression());
        if matches!(first, Some(Expression::StringLiteral(_) | Expression::TemplateLiteral(_)))
            && call.callee.as_member_expression().is_some_and(|member| self.is_global(member.object(), "Deno"))
            && let Some(found) = self.scan.features.deno_uses.iter_mut().rfind(|it| it.offset == call.span.start)
        {
            found.has_literal_path = true;
        }
    }

    fn is_node_env(&self, expression: &Expression<'_>) -> bool {
        let process = object_of(expression, "NODE_ENV").and_then(|env| object_of(env, "env"));
        self.is_package
            && process.is_some_and(|process| self.is_global(process, "process"))
            && self.find_definition(expression).is_none()
    }

    /// The value of a comparison of `process.env.NODE_ENV` with a string.
    fn evaluate(&self, test: &Expression<'_>) -> Option<bool> {
        let Expression::BinaryExpression(comparison) = test else { return None };
        let sides = [(&comparison.left, &comparison.right), (&comparison.right, &comparison.left)];
        let (_, other) = sides.into_iter().find(|(side, _)| self.is_node_env(side))?;
        let is_equal = string_value(other)? == "production";
        match comparison.operator {
            BinaryOperator::Equality | BinaryOperator::StrictEquality => Some(is_equal),
            BinaryOperator::Inequality | BinaryOperator::StrictInequality => Some(!is_equal),
            _ => None,
        }
    }

    /// Visits the branch that is taken when `test` has the value `taken_if`, unless it is dead.
    fn visit_branch(&mut self, test: &Expression<'_>, taken_if: bool, visit: impl FnOnce(&mut Self)) {
        match self.evaluate(test) {
            Some(value) if value == taken_if => visit(self),
            Some(_) => {}
            None => self.guarded(Guard::Condition, visit),
        }
    }
}

impl<'a> Visit<'a> for Scanner<'_> {
    fn visit_expression(&mut self, expression: &Expression<'a>) {
        if let Some(value) = self.find_definition(expression) {
            return self.scan.edits.push(Edit::new(expression.span(), value));
        }
        if self.is_node_env(expression) {
            self.scan.edits.push(Edit::new(expression.span(), "\"production\""));
        } else if matches!(object_of(expression, "url"), Some(Expression::ImportMeta(_)))
            && self.build.engine == Engine::Snapshot
        {
            self.scan.edits.push(Edit::new(expression.span(), "\"file:///index\""));
        }
        walk::walk_expression(self, expression);
    }

    fn visit_object_property(&mut self, property: &ObjectProperty<'a>) {
        if property.shorthand
            && let (Some(name), Some(value)) = (key_name(&property.key), self.find_definition(&property.value))
        {
            return self.scan.edits.push(Edit::new(property.span, format!("{name}: {value}")));
        }
        walk::walk_object_property(self, property);
    }

    fn visit_identifier_reference(&mut self, identifier: &IdentifierReference<'a>) {
        if self.symbol(identifier).is_some() {
            return;
        }
        self.scan.uses_commonjs_exports |= matches!(identifier.name.as_str(), "module" | "exports");
        self.scan.features.note_global(identifier.name.as_str());
        let is_provided = !self.is_es_module && matches!(identifier.name.as_str(), "__dirname" | "__filename");
        // Lowered decorators mention types, without a position.
        if !is_provided && !identifier.span.is_empty() {
            self.note_use(identifier.name.as_str(), identifier.span.start);
        }
    }

    fn visit_unary_expression(&mut self, unary: &UnaryExpression<'a>) {
        if let Expression::Identifier(operand) = &unary.argument
            && unary.operator == UnaryOperator::Typeof
        {
            self.scan.features.note_test(operand.name.as_str());
        }
        walk::walk_unary_expression(self, unary);
    }

    fn visit_binary_expression(&mut self, binary: &BinaryExpression<'a>) {
        if let Some(name) = string_value(&binary.left).filter(|_| binary.operator == BinaryOperator::In) {
            if self.is_global(&binary.right, "Intl") {
                self.note_intl_probe(&format!("Intl.{name}"), binary.span.start);
            } else {
                self.scan.features.note_test(name);
            }
        }
        walk::walk_binary_expression(self, binary);
    }

    /// A member of `Intl` is used by `new`. Any other mention tests for it.
    fn visit_new_expression(&mut self, new: &NewExpression<'a>) {
        self.scan_file_url(new);
        self.scan_locale(&new.callee, &new.arguments);
        let Some(name) = new.callee.as_member_expression().and_then(|member| self.intl_member(member)) else {
            return walk::walk_new_expression(self, new);
        };
        if self.guard == Guard::Try {
            self.note_intl_probe(&name, new.span.start);
        }
        self.note_use(&name, new.span.start);
        self.visit_arguments(&new.arguments);
    }

    fn visit_call_expression(&mut self, call: &CallExpression<'a>) {
        if let [argument] = &call.arguments[..]
            && let Some(argument) = argument.as_expression()
            && self.is_global(&call.callee, "require")
        {
            let is_star_export = self.star_requires.contains(&call.span.start);
            if let Some(request) = self.add_call_request(argument, RequestKind::Require(self.guard)) {
                request.is_star_export = is_star_export;
            }
        } else if !self.is_es_module {
            self.scan_export_call(call);
        }
        if self.is_origin_fetch(call) {
            self.scan.features.origin_fetch.get_or_insert(call.span.start);
        }
        // Builds copy it into a variable, which bundlers number.
        if !call.optional && call.callee_name().is_some_and(|name| name.starts_with("getBuiltinModule")) {
            self.note_use("process.getBuiltinModule", call.span.start);
        }
        self.scan.features.note_call(call);
        self.scan_intl_call(call);
        walk::walk_call_expression(self, call);
        self.scan_deno_call(call);
    }

    fn visit_template_literal(&mut self, template: &TemplateLiteral<'a>) {
        self.scan.features.note_template(template);
        walk::walk_template_literal(self, template);
    }

    fn visit_import_expression(&mut self, import: &ImportExpression<'a>) {
        if let Some(request) = self.add_call_request(&import.source, RequestKind::DynamicImport) {
            request.namespace =
                Some((NamespaceSyntax::Call { end: Span::empty(import.span.end) }, import.source.span()));
            self.dynamic_imports.insert(import.span.start, self.scan.requests.len() - 1);
        }
        if let Some(options) = import.options.as_ref().filter(|_| self.build.engine == Engine::V8) {
            self.scan.edits.push(Edit::new(options.span(), "{}"));
        }
        walk::walk_import_expression(self, import);
    }

    fn visit_assignment_expression(&mut self, assignment: &AssignmentExpression<'a>) {
        if !self.is_es_module {
            self.scan_export_assignment(assignment);
        }
        if let Some(name) = assignment.left.as_member_expression().and_then(|member| self.global_property(member)) {
            self.scan.features.note_assignment(name);
        }
        if let Some(name) = assignment.left.as_member_expression().and_then(|member| self.intl_member(member)) {
            self.scan.features.note_assignment(&name);
        }
        walk::walk_assignment_expression(self, assignment);
    }

    fn visit_member_expression(&mut self, member: &MemberExpression<'a>) {
        walk::walk_member_expression(self, member);
        self.scan.features.note_member(member);
        self.scan_deno_member(member);
        if let Some(name) = self.global_property(member) {
            self.scan.features.note_test(name);
        }
        if let Some(name) = self.intl_member(member) {
            self.note_intl_probe(&name, member.span().start);
        }
        if let Some(request) = self.find_namespace(member.object()) {
            self.add_members(request, property_name(member).map(|name| name.to_string()));
        }
    }

    fn visit_variable_declarator(&mut self, variable: &VariableDeclarator<'a>) {
        walk::walk_variable_declarator(self, variable);
        if let (BindingPattern::ObjectPattern(pattern), Some(value)) = (&variable.id, &variable.init) {
            for name in pattern.properties.iter().filter_map(|property| key_name(&property.key)) {
                self.scan.features.note_variable(value, &name);
            }
        }
        if let BindingPattern::BindingIdentifier(id) = &variable.id
            && let Some(symbol) = id.symbol_id.get().filter(|symbol| !self.scoping.symbol_is_mutated(*symbol))
            && let Some(text) = variable.init.as_ref().and_then(string_value).filter(|it| it.len() <= MAX_TAG_BYTES)
        {
            self.constants.insert(symbol, text.to_owned());
        }
        let Some(request) = variable.init.as_ref().and_then(|value| self.find_namespace(value)) else { return };
        match &variable.id {
            BindingPattern::BindingIdentifier(id) => self.namespaces.extend(id.symbol_id.get().zip(Some(request))),
            BindingPattern::ObjectPattern(pattern) => {
                let names = pattern.properties.iter().filter_map(|property| key_name(&property.key));
                self.add_members(request, names.map(String::from));
            }
            _ => {}
        }
    }

    fn visit_if_statement(&mut self, statement: &IfStatement<'a>) {
        self.visit_expression(&statement.test);
        self.visit_branch(&statement.test, true, |this| this.visit_statement(&statement.consequent));
        if let Some(alternate) = &statement.alternate {
            self.visit_branch(&statement.test, false, |this| this.visit_statement(alternate));
        }
    }

    fn visit_conditional_expression(&mut self, choice: &ConditionalExpression<'a>) {
        self.visit_expression(&choice.test);
        self.visit_branch(&choice.test, true, |this| this.visit_expression(&choice.consequent));
        self.visit_branch(&choice.test, false, |this| this.visit_expression(&choice.alternate));
    }

    fn visit_logical_expression(&mut self, logical: &LogicalExpression<'a>) {
        self.visit_expression(&logical.left);
        self.visit_branch(&logical.left, logical.operator.is_and(), |this| this.visit_expression(&logical.right));
    }

    fn visit_try_statement(&mut self, statement: &TryStatement<'a>) {
        self.guarded(Guard::Try, |this| this.visit_block_statement(&statement.block));
        if let Some(handler) = &statement.handler {
            self.guarded(Guard::Condition, |this| this.visit_catch_clause(handler));
        }
        if let Some(finalizer) = &statement.finalizer {
            self.visit_block_statement(finalizer);
        }
    }

    fn visit_switch_case(&mut self, case: &SwitchCase<'a>) {
        self.guarded(Guard::Condition, |this| walk::walk_switch_case(this, case));
    }

    fn visit_function(&mut self, function: &Function<'a>, flags: ScopeFlags) {
        self.guarded(Guard::Condition, |this| walk::walk_function(this, function, flags));
    }

    fn visit_arrow_function_expression(&mut self, function: &ArrowFunctionExpression<'a>) {
        self.guarded(Guard::Condition, |this| walk::walk_arrow_function_expression(this, function));
    }

    fn visit_property_definition(&mut self, property: &PropertyDefinition<'a>) {
        let guard = if property.r#static { Guard::None } else { Guard::Condition };
        self.guarded(guard, |this| walk::walk_property_definition(this, property));
    }

    fn visit_decorator(&mut self, decorator: &Decorator<'a>) {
        self.refuse(decorator.span, DECORATORS);
    }

    fn visit_accessor_property(&mut self, property: &AccessorProperty<'a>) {
        self.refuse(property.span, "`accessor` fields are not supported; write a getter and a setter");
    }
}

pub(super) fn string_value<'a>(expression: &Expression<'a>) -> Option<&'a str> {
    match expression {
        Expression::StringLiteral(literal) => literal.value.as_str(),
        Expression::TemplateLiteral(template) => template.single_quasi()?.as_str(),
        _ => None,
    }
}

/// `x`, if the expression is `x.property`.
fn object_of<'e, 'a>(expression: &'e Expression<'a>, property: &str) -> Option<&'e Expression<'a>> {
    let Expression::StaticMemberExpression(member) = expression else { return None };
    (member.property.name == property).then_some(&member.object)
}
