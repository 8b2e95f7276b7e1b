//! The names that a CommonJS module exports, as far as its syntax shows them. They only matter for `export *` and for
//! namespaces that are enumerated: a name that is imported or read is exported in any case.

use oxc_ast::ast::{AssignmentExpression, CallExpression, Expression, ObjectPropertyKind};

use super::{
    static_names::{key_name, property_name},
    visitor::{Scanner, string_value},
};

impl Scanner<'_> {
    /// `exports.name = ...` and `module.exports = ...`.
    pub(super) fn scan_export_assignment(&mut self, assignment: &AssignmentExpression<'_>) {
        let Some(member) = assignment.left.as_member_expression() else { return };
        if member.is_specific_member_access("module", "exports") {
            self.scan_exported_value(&assignment.right);
        } else if is_exports(member.object()) {
            self.scan.exports.extend(property_name(member).map(|name| name.to_string()));
        }
    }

    /// `Object.defineProperty`, `Object.assign`, and the helpers that TypeScript and esbuild generate.
    pub(super) fn scan_export_call(&mut self, call: &CallExpression<'_>) {
        let argument = |index: usize| call.arguments.get(index).and_then(|argument| argument.as_expression());
        let (Some(first), Some(callee)) = (argument(0), call.callee_name()) else { return };
        match (callee, argument(1)) {
            ("defineProperty", Some(name)) if is_exports(first) => {
                self.scan.exports.extend(string_value(name).map(str::to_owned));
            }
            ("assign", Some(value)) if is_exports(first) => self.scan_exported_value(value),
            ("__exportStar", _) | ("__export", None) => self.scan_exported_value(first),
            ("__export", Some(getters)) => self.scan_exported_value(getters),
            _ => {}
        }
    }

    fn scan_exported_value(&mut self, value: &Expression<'_>) {
        match value {
            Expression::CallExpression(call) if call.callee.is_specific_member_access("Object", "assign") => {
                for argument in call.arguments.iter().filter_map(|argument| argument.as_expression()) {
                    self.scan_exported_value(argument);
                }
            }
            Expression::CallExpression(call) => self.star_requires.extend([call.span.start]),
            Expression::AssignmentExpression(assignment) => self.scan_exported_value(&assignment.right),
            Expression::ObjectExpression(object) => {
                for property in &object.properties {
                    match property {
                        ObjectPropertyKind::SpreadProperty(spread) => self.scan_exported_value(&spread.argument),
                        ObjectPropertyKind::ObjectProperty(_) | ObjectPropertyKind::MethodProperty(_) => {
                            self.scan.exports.extend(property.key().and_then(key_name).map(String::from));
                        }
                    }
                }
            }
            _ => {}
        }
    }
}

fn is_exports(expression: &Expression<'_>) -> bool {
    expression.is_specific_id("exports") || expression.is_specific_member_access("module", "exports")
}
