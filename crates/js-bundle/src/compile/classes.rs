//! Corrects oxc's lowering of class fields and decorators where its result differs from TypeScript's.

use std::collections::HashSet;

use oxc_allocator::{Allocator, ArenaVec, CloneIn};
use oxc_ast::{
    ast::{
        Argument, AssignmentTarget, Class, ClassElement, Expression, FormalParameter, Function, IdentifierReference,
        PropertyDefinition, PropertyDefinitionType, PropertyKey, Statement,
    },
    builder::AstBuilder,
};
use oxc_ast_visit::{Visit, VisitMut, walk_mut};
use oxc_semantic::Scoping;
use oxc_span::{SPAN, Span};

use super::options::FieldSemantics;
use crate::scan::UnsupportedSyntax;

/// A field that exists only while the transformer runs. No source can contain this identifier.
const HOISTING_FIELD: &str = "onrush:hoist";

const DECORATED_EXPRESSION: &str = "decorators do not work in a class expression; declare the class";
const DECORATED_KEY: &str = "the computed name of a decorated field must be a constant; put it into a `const`";

/// Runs before the transformer.
pub(super) struct ClassPreparer<'a, 's> {
    pub(super) allocator: &'a Allocator,
    pub(super) builder: AstBuilder<'a>,
    pub(super) scoping: &'s mut Scoping,
    pub(super) fields: FieldSemantics,
    /// Whether a symbol has another name in `scoping` than in the syntax tree.
    pub(super) has_renamed: bool,
    pub(super) unsupported: Option<UnsupportedSyntax>,
}

impl<'a> VisitMut<'a> for ClassPreparer<'a, '_> {
    fn visit_class(&mut self, class: &mut Class<'a>) {
        walk_mut::walk_class(self, class);
        if class.is_expression() && class.body.body.iter().any(ClassElement::has_decorator) {
            self.refuse(class.span, DECORATED_EXPRESSION);
        }
        if self.fields == FieldSemantics::Assign {
            self.rename_shadowing_variables(class);
            self.separate_decorators(class);
            self.hoist_private_fields(class);
        }
    }

    /// oxc removes an abstract field with its decorators, but applies the decorators of a declared one.
    fn visit_property_definition(&mut self, field: &mut PropertyDefinition<'a>) {
        walk_mut::walk_property_definition(self, field);
        if field.r#type == PropertyDefinitionType::TSAbstractPropertyDefinition && !field.decorators.is_empty() {
            field.r#type = PropertyDefinitionType::PropertyDefinition;
            field.declare = true;
        }
    }
}

impl<'a> ClassPreparer<'a, '_> {
    fn refuse(&mut self, span: Span, message: &'static str) {
        self.unsupported.get_or_insert(UnsupportedSyntax { offset: span.start, message });
    }

    /// Initializers move into the constructor, whose variables must not capture the names that they use.
    fn rename_shadowing_variables(&mut self, class: &Class<'a>) {
        let Some(scope) = find_constructor(class).and_then(|constructor| constructor.scope_id.get()) else { return };
        let mut used = UsedNames::default();
        for field in initialized_fields(class) {
            used.visit_property_definition(field);
        }

        let variables: Vec<_> = self.scoping.iter_bindings_in(scope).collect();
        for variable in variables {
            let name = self.scoping.symbol_name(variable);
            if used.0.contains(name) {
                let renamed = format!("__onrush_{name}");
                self.scoping.set_symbol_name(variable, renamed.as_str().into());
                self.has_renamed = true;
            }
        }
    }

    /// oxc takes a field apart before it reads the decorators, so they move to a copy without value and span.
    fn separate_decorators(&mut self, class: &mut Class<'a>) {
        let elements: Vec<_> = class.body.body.drain(..).collect();
        for mut element in elements {
            if let ClassElement::PropertyDefinition(field) = &mut element
                && !field.decorators.is_empty()
            {
                if !self.is_constant(&field.key) {
                    self.refuse(field.span, DECORATED_KEY);
                }
                let mut decorated = field.clone_in_with_semantic_ids(self.allocator);
                decorated.value = None;
                decorated.span = SPAN;
                decorated.declare = false;
                field.decorators.clear();
                class.body.body.push(ClassElement::PropertyDefinition(decorated));
            }
            class.body.body.push(element);
        }
    }

    fn is_constant(&self, key: &PropertyKey<'a>) -> bool {
        match key.as_expression() {
            Some(Expression::Identifier(name)) => {
                let symbol = name.reference_id.get().and_then(|id| self.scoping.get_reference(id).symbol_id());
                symbol.is_some_and(|symbol| !self.scoping.symbol_is_mutated(symbol))
            }
            Some(expression) => expression.is_literal(),
            None => true,
        }
    }

    /// Private fields must see the parameter properties too. oxc moves them behind those only with a public field.
    fn hoist_private_fields(&self, class: &mut Class<'a>) {
        let has_properties =
            find_constructor(class).is_some_and(|it| it.params.items.iter().any(FormalParameter::has_modifier));
        if !has_properties || !initialized_fields(class).any(|field| field.key.is_private_identifier()) {
            return;
        }

        let builder = &self.builder;
        let key = PropertyKey::new_static_identifier(SPAN, HOISTING_FIELD, builder);
        let value = Some(Expression::new_null_literal(SPAN, builder));
        let kind = PropertyDefinitionType::PropertyDefinition;
        #[rustfmt::skip]
        let field = ClassElement::new_property_definition(
            SPAN, kind, [], key, None, value, false, false, false, false, false, false, None, builder,
        );
        class.body.body.push(field);
    }
}

fn find_constructor<'c, 'a>(class: &'c Class<'a>) -> Option<&'c Function<'a>> {
    class.body.body.iter().find_map(|element| match element {
        ClassElement::MethodDefinition(method) if method.kind.is_constructor() && method.value.body.is_some() => {
            Some(&*method.value)
        }
        _ => None,
    })
}

/// The instance fields that have a value.
fn initialized_fields<'c, 'a>(class: &'c Class<'a>) -> impl Iterator<Item = &'c PropertyDefinition<'a>> {
    class.body.body.iter().filter_map(|element| match element {
        ClassElement::PropertyDefinition(field) if !field.r#static && field.value.is_some() => Some(&**field),
        _ => None,
    })
}

#[derive(Default)]
struct UsedNames<'a>(HashSet<&'a str>);

impl<'a> Visit<'a> for UsedNames<'a> {
    fn visit_identifier_reference(&mut self, identifier: &IdentifierReference<'a>) {
        self.0.insert(identifier.name.as_str());
    }
}

/// Runs after the transformer: removes [`HOISTING_FIELD`], and decorates instance members before static ones.
pub(super) struct ClassFinisher<'a> {
    pub(super) allocator: &'a Allocator,
    pub(super) builder: AstBuilder<'a>,
}

impl<'a> VisitMut<'a> for ClassFinisher<'a> {
    /// oxc keeps a decorated field for the sake of its name, `[_name = name];`, which would also define the field.
    fn visit_class_element(&mut self, element: &mut ClassElement<'a>) {
        walk_mut::walk_class_element(self, element);
        if let ClassElement::PropertyDefinition(field) = element
            && field.span == SPAN
            && let Some(key) = field.key.as_expression()
        {
            let key = key.clone_in_with_semantic_ids(self.allocator);
            let statement = Statement::new_expression_statement(SPAN, key, &self.builder);
            *element = ClassElement::new_static_block(SPAN, [statement], &self.builder);
        }
    }

    fn visit_statements(&mut self, statements: &mut ArenaVec<'a, Statement<'a>>) {
        walk_mut::walk_statements(self, statements);
        statements.retain(|statement| !assigns_hoisting_field(statement));
        for members in statements.chunk_by_mut(|a, b| decorated_object(a).is_some() && decorated_object(b).is_some()) {
            members.sort_by_key(|member| matches!(decorated_object(member), Some(Argument::Identifier(_))));
        }
    }
}

fn assigns_hoisting_field(statement: &Statement<'_>) -> bool {
    let Some(Expression::AssignmentExpression(assignment)) = generated_expression(statement) else { return false };
    matches!(&assignment.left, AssignmentTarget::StaticMemberExpression(it) if it.property.name == HOISTING_FIELD)
}

/// The class or its prototype, if the statement is `decorate([...], object, key, descriptor)`.
fn decorated_object<'s, 'a>(statement: &'s Statement<'a>) -> Option<&'s Argument<'a>> {
    let Some(Expression::CallExpression(call)) = generated_expression(statement) else { return None };
    if let [Argument::ArrayExpression(_), object, _, _] = &call.arguments[..] { Some(object) } else { None }
}

fn generated_expression<'s, 'a>(statement: &'s Statement<'a>) -> Option<&'s Expression<'a>> {
    match statement {
        Statement::ExpressionStatement(statement) if statement.span == SPAN => Some(&statement.expression),
        _ => None,
    }
}
