//! The locales that a module names, and the members of `Intl` that it asks for.

use oxc_ast::ast::{Argument, CallExpression, Expression, MemberExpression};
use oxc_span::GetSpan;

use super::{
    ImportedName,
    static_names::property_name,
    visitor::{Scanner, string_value},
};
use crate::missing::find_missing_global;

/// A locale that is written out in the code.
pub(crate) struct NamedLocale {
    pub(crate) tag: String,
    pub(crate) purpose: LocaleUse,
    pub(crate) offset: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LocaleUse {
    Format,
    Order,
    Case,
}

impl Scanner<'_> {
    /// The full name of a member of `Intl`.
    pub(super) fn intl_member(&self, member: &MemberExpression<'_>) -> Option<String> {
        let name = property_name(member).filter(|_| self.is_global(member.object(), "Intl"))?;
        Some(format!("Intl.{name}"))
    }

    /// Notes that the module goes on without this member of `Intl`.
    pub(super) fn note_intl_probe(&mut self, name: &str, offset: u32) {
        let features = &mut self.scan.features;
        features.note_test(name);
        if find_missing_global(name).is_some() && features.intl_probes.iter().all(|probe| probe.name != name) {
            features.intl_probes.push(ImportedName { name: name.to_owned(), offset });
        }
    }

    /// Notes `Object.defineProperty(Intl, "Locale", ...)`, and methods that the engine's formatters lack.
    pub(super) fn scan_intl_call(&mut self, call: &CallExpression<'_>) {
        let argument = |index: usize| call.arguments.get(index).and_then(Argument::as_expression);
        match call.callee_name() {
            Some("defineProperty") if argument(0).is_some_and(|object| self.is_global(object, "Intl")) => {
                let name = argument(1).and_then(string_value).unwrap_or_default();
                self.scan.features.note_assignment(&format!("Intl.{name}"));
            }
            Some(name @ ("formatRange" | "formatRangeToParts")) if call.callee.is_member_expression() => {
                self.note_use(&format!("{name}() of Intl"), call.span.start);
            }
            _ => self.scan_locale(&call.callee, &call.arguments),
        }
    }

    /// For a call, or `new`.
    pub(super) fn scan_locale(&mut self, callee: &Expression<'_>, arguments: &[Argument<'_>]) {
        let Some(member) = callee.as_member_expression() else { return };
        let is_intl = self.is_global(member.object(), "Intl");
        let (purpose, index) = match property_name(member) {
            Some("toLocaleString" | "toLocaleDateString" | "toLocaleTimeString") => (LocaleUse::Format, 0),
            Some("toLocaleLowerCase" | "toLocaleUpperCase") => (LocaleUse::Case, 0),
            Some("localeCompare") => (LocaleUse::Order, 1),
            Some("Collator") if is_intl => (LocaleUse::Order, 0),
            Some("DateTimeFormat" | "ListFormat" | "NumberFormat" | "PluralRules" | "RelativeTimeFormat")
                if is_intl =>
            {
                (LocaleUse::Format, 0)
            }
            _ => return,
        };
        let Some(argument) = arguments.get(index).and_then(Argument::as_expression) else { return };
        let Some(tag) = self.find_preferred_locale(argument) else { return };
        let locales = &mut self.scan.features.locales;
        if locales.iter().all(|known| known.tag != tag || known.purpose != purpose) {
            locales.push(NamedLocale { tag, purpose, offset: argument.span().start });
        }
    }

    fn find_preferred_locale(&self, locales: &Expression<'_>) -> Option<String> {
        match locales {
            Expression::ArrayExpression(list) => self.find_preferred_locale(list.elements.first()?.as_expression()?),
            Expression::Identifier(name) => self.constants.get(&self.symbol(name)?).cloned(),
            other => string_value(other).map(str::to_owned),
        }
    }
}
