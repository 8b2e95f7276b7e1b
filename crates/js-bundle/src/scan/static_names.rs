//! The names of properties as text. A name with a lone surrogate is not text, and counts as computed.

use std::borrow::Cow;

use oxc_ast::ast::{MemberExpression, PropertyKey};

/// `b`, for `a.b` and `a["b"]`.
pub(super) fn property_name<'a>(member: &MemberExpression<'a>) -> Option<&'a str> {
    member.static_property_name()?.as_str()
}

/// `b`, for the keys of `{ b: 1 }` and `{ "b": 1 }`.
pub(super) fn key_name<'a>(key: &PropertyKey<'a>) -> Option<Cow<'a, str>> {
    key.static_name()?.into_cow_str()
}
