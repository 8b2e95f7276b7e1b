//! The table of error codes, from [`Code`] and the doc comments of its variants.

use std::collections::BTreeMap;

use onrush_reference::{assert_blocks, table};
use onrush_types::Code;
use syn::Item;

use crate::sources::{first_paragraph, parse_sources};

#[test]
fn the_page_has_every_error_code() {
    let sources = parse_sources(&["pub enum Code "]);
    let mut items = sources.iter().filter(|file| file.module[0] == "types").flat_map(|file| &file.syntax.items);
    let variants = items.find_map(|item| match item {
        Item::Enum(definition) if definition.ident == "Code" => Some(&definition.variants),
        _ => None,
    });
    let variants = variants.expect("onrush-types defines Code");
    assert_eq!(variants.len(), Code::ALL.len(), "Code::ALL lacks a code");

    let mut codes: Vec<_> = Code::ALL.into_iter().zip(variants).collect();
    codes.sort_by_key(|(code, _)| code.properties().http);
    let rows = codes.into_iter().map(|(code, variant)| {
        assert_eq!(variant.ident.to_string(), format!("{code:?}"), "Code::ALL is not in declaration order");
        let meaning = first_paragraph(&variant.attrs);
        assert!(!meaning.is_empty(), "{code:?} has no doc comment");

        let properties = code.properties();
        let retry = if properties.retryable { "after `Retry-After`" } else { "no" };
        let grpc = format!("`{}`", grpc_name(properties.grpc));
        [format!("`{code}`"), properties.http.to_string(), grpc, meaning, retry.to_owned()]
    });
    let codes = table(["code", "HTTP", "gRPC", "meaning", "retry"], rows);
    assert_blocks("errors.md", BTreeMap::from([("codes".to_owned(), codes)]));
}

/// The name of a status in gRPC's specification, such as `NOT_FOUND`.
fn grpc_name(status: i32) -> String {
    let mut name = String::new();
    for letter in format!("{:?}", tonic::Code::from_i32(status)).chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}
