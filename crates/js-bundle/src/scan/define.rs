//! Replaces the globals that a project defines as constants.

use std::collections::BTreeMap;

use oxc_allocator::Allocator;
use oxc_ast::ast::Expression;
use oxc_parser::Parser;
use oxc_span::{GetSpan, SourceType};

use super::{static_names::property_name, visitor::Scanner};

/// Refuses a key that is not a name, and a value that is not an expression.
pub(crate) fn check_definitions(define: &BTreeMap<String, String>) -> Result<(), String> {
    let is_identifier = |word: &str| {
        let is_letter = |letter: char| letter.is_alphabetic() || "_$".contains(letter);
        word.starts_with(is_letter) && word.chars().all(|letter| is_letter(letter) || letter.is_numeric())
    };
    for (name, value) in define {
        if !name.split('.').all(is_identifier) {
            return Err(format!("define: {name:?} is not a name such as DEBUG or process.env.MODE"));
        }
        let allocator = Allocator::default();
        let parsed = Parser::new(&allocator, value, SourceType::mjs()).parse_expression();
        let is_constant = serde_json::from_str::<serde::de::IgnoredAny>(value).is_ok()
            || value.split('.').all(is_identifier)
            || parsed.is_ok_and(|parsed| parsed.is_literal() && parsed.span().size() as usize == value.len());
        if !is_constant {
            return Err(format!("define: the value of {name} is neither JSON nor a name; put a text in quotes"));
        }
    }
    Ok(())
}

impl Scanner<'_> {
    /// The code that takes the place of the expression, if the project defines it.
    pub(super) fn find_definition(&self, expression: &Expression<'_>) -> Option<String> {
        let define = &self.build.options.rules.define;
        if define.is_empty() {
            return None;
        }
        let value = define.get(&self.global_path(expression)?)?.trim().replace(['\n', '\r'], " ");
        // The space lets a member follow a number. Brackets everywhere would join a line to the one before it.
        Some(if value.starts_with(['{', '-']) { format!("({value})") } else { format!("{value} ") })
    }

    /// `a.b.c`, if `a` is a global.
    fn global_path(&self, expression: &Expression<'_>) -> Option<String> {
        match expression {
            Expression::Identifier(name) => self.symbol(name).is_none().then(|| name.name.to_string()),
            Expression::ImportMeta(_) => Some("import.meta".to_owned()),
            other => {
                let member = other.as_member_expression()?;
                let property = property_name(member)?;
                Some(format!("{}.{property}", self.global_path(member.object())?))
            }
        }
    }
}
