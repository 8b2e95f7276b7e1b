//! JSON, text and binary files as CommonJS modules.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Compiled, Format};
use crate::{problems::SourceFile, scan::Scan};

/// The keys of an object are its named exports.
pub(crate) fn compile_json(file: SourceFile<'_>) -> Result<Compiled, String> {
    serde_json::from_str::<IgnoredAny>(file.text).map_err(|error| file.describe_json_error(&error))?;
    let members: BTreeMap<String, IgnoredAny> = serde_json::from_str(file.text).unwrap_or_default();
    // As an object literal, a key `__proto__` would set the prototype.
    Ok(export_value(&format!("JSON.parse({})", Value::from(file.text)), members.into_keys().collect()))
}

pub(crate) fn compile_text(text: &str) -> Compiled {
    export_value(&Value::from(text).to_string(), BTreeSet::new())
}

pub(crate) fn compile_data(bytes: &[u8]) -> Compiled {
    export_value(&format!("{}.buffer", decode(bytes)), BTreeSet::new())
}

pub(crate) fn compile_wasm(name: &str, bytes: &[u8]) -> Result<Compiled, String> {
    if !bytes.starts_with(b"\0asm\x01\0\0\0") {
        return Err(format!("{name}: the file is not a module of WebAssembly; build it again"));
    }
    Ok(export_value(&format!("new WebAssembly.Module({})", decode(bytes)), BTreeSet::new()))
}

/// The expression for a `Uint8Array` with these bytes.
fn decode(bytes: &[u8]) -> String {
    format!("Uint8Array.fromBase64(\"{}\")", STANDARD.encode(bytes))
}

fn export_value(expression: &str, exports: BTreeSet<String>) -> Compiled {
    let scan = Scan { exports, ..Scan::default() };
    Compiled { format: Format::Data, code: format!("module.exports = {expression};"), scan, ..Compiled::default() }
}
